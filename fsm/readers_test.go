package fsm_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// Readers may run at any time and change what they get. Entries give the same state one by one and in batches.
func TestReadersRunBesideApply(t *testing.T) {
	f := fsm.New(fsm.Options{})
	w := newWalker(3, f)
	var logs []*raft.Log
	var want []any
	shadow := fsm.New(fsm.Options{})
	w.f = shadow
	for range 600 {
		entry, err := fsm.Encode(w.command())
		expect.NoError(t, err)
		log := &raft.Log{Index: w.index, Type: raft.LogCommand, Data: entry}
		logs, want = append(logs, log), append(want, shadow.Apply(log))
	}
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-f.Changed():
				}
				read(f)
			}
		})
	}
	for len(logs) > 0 {
		n := min(7, len(logs))
		if got := f.ApplyBatch(logs[:n]); fmt.Sprint(got) != fmt.Sprint(want[:n]) {
			t.Errorf("entry %d: %v, want %v", logs[0].Index, got, want[:n])
		}
		logs, want = logs[n:], want[n:]
	}
	close(done)
	readers.Wait()
	if hashOf(f) != hashOf(shadow) {
		t.Fatal("reading changed the state")
	}
}

// read calls each method that reads the state, and changes the returned values.
func read(f *fsm.FSM) {
	for _, g := range f.Groups() {
		clear(g.Samples.Rejected)
		clear(g.Sources)
		clear(g.History)
		f.Current(g.ID)
		f.Group(g.ID)
		f.PredictVerdict(fsm.Batch{Group: g.ID, Source: g.Current, Epoch: g.Epoch})
	}
	for _, d := range f.Destinations() {
		clear(d.Dropped)
		f.Destination(d.Name)
		f.DeadLettersToRetry(d.Name)
	}
	f.DeadLetters()
	f.DeadLetterBytes()
	f.NotAccepted(f.Floor())
	f.HoldsBatches()
	f.FeatureLevel()
	hashOf(f)
	f.Applied()
}
