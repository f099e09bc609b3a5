package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
)

// newTerms makes a store in a new directory. The node has voted in term 7.
func newTerms(t *testing.T) (s *TermStore, path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), TermFile)
	s, err := createTermStore(path, "c", 0)
	expect.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	expect.NoError(t, errors.Join(s.SetUint64(keyTerm, 7), s.SetUint64(keyVoteTerm, 7), s.Set(keyVoteCandidate, []byte("n2"))))
	return s, path
}

// voteOf describes the content of a store: the term, and for whom the node voted in which term.
func voteOf(s *TermStore) string {
	term, err := s.GetUint64(keyTerm)
	vote, err2 := s.GetUint64(keyVoteTerm)
	candidate, err3 := s.Get(keyVoteCandidate)
	if err := errors.Join(err, err2, err3); err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d, %d for %q", term, vote, candidate)
}

func TestTermAndVoteAreKept(t *testing.T) {
	s, path := newTerms(t)
	if _, err := s.Get([]byte("unknown")); err == nil || err.Error() != "not found" {
		t.Errorf("Raft compares the text: %v", err)
	}
	expect.NoError(t, s.Close())
	s, err := openTermStore(path)
	expect.NoError(t, err)
	defer s.Close()
	if cluster, err := s.Get(keyCluster); err != nil || string(cluster) != "c" || voteOf(s) != `7, 7 for "n2"` {
		t.Errorf("%s in cluster %q, %v", voteOf(s), cluster, err)
	}
}

// A bit of the file is flipped, or a page is replaced by another one. Then term and vote are unchanged, or the store refuses the file.
// There is one known exception: damage to bolt's newest meta page alone brings the value before it back.
func TestDamagedTermAndVote(t *testing.T) {
	s, path := newTerms(t)
	expect.NoError(t, s.Close())
	whole, err := os.ReadFile(path)
	expect.NoError(t, err)
	refused, kept, before := 0, 0, 0
	try := func(at int, damaged []byte) {
		t.Helper()
		copied := filepath.Join(t.TempDir(), TermFile)
		expect.NoError(t, os.WriteFile(copied, damaged, 0o600))
		s, err := openTermStore(copied)
		if errors.Is(err, ErrDamaged) && strings.Contains(err.Error(), copied) {
			refused++
			return
		}
		expect.NoError(t, err)
		switch vote := voteOf(s); {
		case vote == `7, 7 for "n2"`:
			kept++
		case at < 2*pageBytes && vote == `7, 7 for ""`:
			before++
		default:
			t.Errorf("byte %d: %s", at, vote)
		}
		expect.NoError(t, s.Close())
	}
	used := bytes.TrimRight(whole, "\x00")
	for at := range used {
		if whole[at] == 0 && at%64 != 0 && at%pageBytes > 16 {
			continue // most of a page is empty
		}
		damaged := bytes.Clone(whole)
		damaged[at] ^= 1 << (at % 8)
		try(at, damaged)
	}
	for at := 0; at < len(used); at += pageBytes {
		for from := 0; from < termFileBytes; from += 2 * pageBytes {
			damaged := bytes.Clone(whole)
			copy(damaged[at:], whole[from:from+pageBytes]) // another page, or an empty one
			try(at, damaged)
		}
	}
	for name, data := range map[string][]byte{
		"empty": nil, "cut": whole[:len(whole)/2], "zeros": make([]byte, len(whole)), "noise": bytes.Repeat([]byte{0xa5}, len(whole)),
		"no pages behind the meta pages": append(bytes.Clone(whole[:2*pageBytes]), make([]byte, len(whole)-2*pageBytes)...),
	} {
		already := refused
		if try(0, data); refused == already {
			t.Errorf("%s: accepted", name)
		}
	}
	if refused == 0 || kept == 0 {
		t.Errorf("%d refused, %d unharmed, %d with the vote before", refused, kept, before)
	}
}

// The disk cannot read a page of the file, which causes a memory fault in bolt. The store returns an error, and no later call waits for
// bolt's locks.
func TestUnreadablePageIsAnError(t *testing.T) {
	s, path := newTerms(t)
	expect.NoError(t, os.Truncate(path, 0))
	if err := s.SetUint64(keyTerm, 8); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), path) {
		t.Errorf("error %v", err)
	}
	if err := s.SetUint64(keyTerm, 9); !errors.Is(err, ErrDamaged) {
		t.Errorf("after a failed change: %v", err)
	}
	expect.NoError(t, s.Close())
}

// New terms and votes need no more space than the file got when it was made.
func TestVotesNeedNoSpace(t *testing.T) {
	s, path := newTerms(t)
	stat := func() (s unix.Stat_t) {
		t.Helper()
		expect.NoError(t, unix.Stat(path, &s))
		return s
	}
	before := stat()
	if before.Size != termFileBytes || before.Blocks*512 < termFileBytes {
		t.Fatalf("%d bytes in %d blocks", before.Size, before.Blocks)
	}
	for term := range uint64(300) {
		expect.NoError(t, errors.Join(s.SetUint64(keyTerm, term), s.SetUint64(keyVoteTerm, term), s.Set(keyVoteCandidate, bytes.Repeat([]byte("n"), 200))))
		if now := stat(); now.Size != before.Size || now.Blocks != before.Blocks {
			t.Fatalf("term %d: %d bytes in %d blocks, before %d in %d", term, now.Size, now.Blocks, before.Size, before.Blocks)
		}
	}
}

// A node ends when a write of its term or vote hangs, since Raft would wait for ever. A slow write does not end it.
func TestHangingWriteOfTermAndVoteIsFatal(t *testing.T) {
	for takes, want := range map[time.Duration]int{4 * time.Second: 0, 6 * time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			written, fatal := make(chan struct{}), make(chan error, 2)
			go watchWrite(written, func(err error) { fatal <- err })
			time.Sleep(takes)
			close(written)
			synctest.Wait()
			if len(fatal) != want {
				t.Errorf("a write of %s: %d calls of Fatal, want %d", takes, len(fatal), want)
			}
		})
	}
}
