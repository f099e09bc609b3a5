package plan_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/fixture"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// heavySeries returns the names of series that take 128 KiB of a range each.
func heavySeries(n int) (names []string) {
	var noise strings.Builder
	for noise.Len() < 128<<10 {
		noise.WriteString(rand.Text())
	}
	for i := range n {
		names = append(names, fmt.Sprint("m", i, noise.String()))
	}
	return names
}

func newRegroupingSession(t *testing.T) *session {
	s := newSession(t)
	s.deps.Repeats.Profile = profile.New(profile.Declared{AcceptsRepeats: profile.Yes})
	return s
}

func (s *session) scrape(names []string) {
	for _, name := range names {
		s.Write(group, time.Now(), name)
	}
	time.Sleep(15 * time.Second)
}

func seriesOf(requests []*payload.Request) (n int) {
	for _, r := range requests {
		n += int(r.Counts().Series)
	}
	return n
}

func TestRegroupedRangeFollowsTheMemory(t *testing.T) {
	expect.Slow(t)
	names := heavySeries(400)
	for memory, isEnough := range map[int64]bool{0: false, 256 << 20: true} {
		synctest.Test(t, func(t *testing.T) {
			s := newRegroupingSession(t)
			s.deps.Budget.Set(memory)
			s.scrape(names)
			s.scrape(names[:10])
			close(s.released)
			s.start(t)
			expect.Equal(t, "each series is sent once", seriesOf(s.after(time.Minute)) == len(names), isEnough)
			expect.Equal(t, "a lack of memory is reported", s.deps.Budget.ExhaustedAt() > 0, !isEnough)
			expect.Equal(t, "delivered", s.Registered().Delivered, 410)
			time.Sleep(10 * time.Minute)
			expect.Equal(t, "reported ten minutes later", s.deps.Budget.ExhaustedAt(), 0)
		})
	}
}

func TestSmallRequestsDoNotEndARegroupedRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRegroupingSession(t)
		for range 17_000 {
			s.Write(group, time.Now(), "a")
			time.Sleep(time.Millisecond)
		}
		close(s.released)
		s.start(t)
		expect.Equal(t, "requests", len(s.after(time.Minute)), 1)
	})
}

// watchedLog notes how far it was read.
type watchedLog struct {
	fsm.Log
	fsm.LogReader
	reached atomic.Uint64
}

func (l *watchedLog) Reader(from uint64) fsm.LogReader {
	l.LogReader = l.Log.Reader(from)
	return l
}

func (l *watchedLog) Next(limit uint64) (index uint64, entry []byte, err error) {
	if index, entry, err = l.LogReader.Next(limit); err == nil {
		l.reached.Store(index)
	}
	return index, entry, err
}

func TestNextRegroupedRangeGrowsWhileTheLastOneIsSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, names := newRegroupingSession(t), heavySeries(70)
		log := &watchedLog{Log: s.Log}
		s.deps.Log.Entries = log
		s.deps.Health.RecordAccepted(&payload.Request{}, 0, false)
		s.scrape(names)
		s.start(t)
		time.Sleep(time.Second)
		for range 3 {
			s.scrape([]string{"a", "b"})
		}
		expect.Equal(t, "the log is read up to", log.reached.Load(), s.State.Applied())
		expect.Equal(t, "series in flight", seriesOf(s.after(0)), 70)
		close(s.released)
		expect.Equal(t, "series in all requests", seriesOf(s.after(time.Minute)), 72)
		expect.Equal(t, "delivered", s.Registered().Delivered, 76)
	})
}

func TestRegroupedRangeOfAnySizeIsRecorded(t *testing.T) {
	expect.Slow(t)
	for _, series := range []int{70, 800} {
		synctest.Test(t, func(t *testing.T) {
			s := newRegroupingSession(t)
			s.deps.Budget.Set(1 << 30)
			var offers atomic.Int32
			s.deps.Offer = func(ctx context.Context, r *payload.Request) (uint64, error) {
				if offers.Add(1) == 1 {
					return r.Counts().Samples(), nil
				}
				return s.offer(ctx, r)
			}
			s.scrape(heavySeries(series))
			s.start(t)
			time.Sleep(time.Minute)
			expect.Equal(t, "recorded ranges", len(s.State.Windows(fixture.Destination, fsm.Lane{})), 1)
		})
	}
}

func TestResumedRegroupedRangeEndsAtTheMemoryOfThisLeader(t *testing.T) {
	expect.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		s := newRegroupingSession(t)
		s.scrape(heavySeries(600))
		record := fsm.WindowProgress{Destination: fixture.Destination, Window: fsm.Window{After: s.Registered().Cursor, To: s.State.Applied()}}
		expect.Equal(t, "response to the record", expect.Value(s.Propose(t.Context(), expect.Value(fsm.Encode(&record)))), nil)
		s.start(t)
		if n := seriesOf(s.after(time.Minute)); n < 500 || n >= 600 {
			t.Errorf("the range has %d of 600 series, want those of 72 MiB", n)
		}
		close(s.released)
		time.Sleep(time.Minute)
		expect.Equal(t, "delivered", s.Registered().Delivered, 600)
	})
}
