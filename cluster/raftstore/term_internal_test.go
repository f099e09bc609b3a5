package raftstore

import (
	"testing"
	"testing/synctest"
	"time"
)

// A node ends when a write of its term or vote hangs, since Raft would wait for ever. A slow write does not end it.
func TestHangingWriteOfTermAndVoteIsFatal(t *testing.T) {
	for takes, want := range map[time.Duration]int{4 * time.Second: 0, 6 * time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			written, fatal := make(chan struct{}), make(chan error, 2)
			go failIfWriteHangs(written, nil, func(err error) { fatal <- err })
			time.Sleep(takes)
			close(written)
			synctest.Wait()
			if len(fatal) != want {
				t.Errorf("a write of %s: %d calls of Fatal, want %d", takes, len(fatal), want)
			}
		})
	}
}

func TestHangingWriteOfTermAndVoteIsWaitedForWhileNobodyCanTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		failIfWriteHangs(nil, func() bool { return time.Since(began) < time.Minute }, func(error) {})
		if waited := time.Since(began); waited != time.Minute {
			t.Errorf("it has waited for %s, want a minute", waited)
		}
	})
}
