package merge_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/test/expect"
)

// newPair returns a leader whose source a has written a sample, and whose group has a table because b has buffered one.
func newPair(t *testing.T) (l *fixture.Leader, now int64) {
	l, now = fixture.NewLeader(t), time.Now().UnixMilli()
	l.SwitchOver(fixture.Group, "a")
	expect.Value(l.Write(t.Context(), fixture.Series("m", now-10_000)))
	expect.NoError(t, l.Merger.Buffer(t.Context(), l.Request("b", fixture.Series("m", now-9000))))
	l.Merger.TidyBuffer()
	synctest.Wait()
	expect.Equal(t, "tables", len(l.Merger.Fills()), 1)
	return l, now
}

// The table has seen a's last request, which the log has not taken. A cutoff from that sample would drop b's.
func TestSampleThatOnlyTheTableKnowsSetsNoCutoff(t *testing.T) {
	for name, givesUp := range map[string]bool{"the proposal fails": false, "the outcome comes too late": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, now := newPair(t)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				lost := errors.New("lost")
				l.Fail = func([]byte) error {
					if givesUp {
						time.Sleep(2 * time.Second)
					}
					return lost
				}
				_, err := l.Write(ctx, fixture.Series("m", now-2000))
				l.Fail = nil
				expect.Error(t, err, lost, "")
				l.SwitchOver(fixture.Group, "b")
				written := expect.Value(l.Write(t.Context(), fixture.Series("m", now-4000)))
				expect.Equal(t, "deduplicated live samples", written.Unwritten.Deduplicated, 0)
				expect.Equal(t, "batches of a, of the backfill and of b", len(l.Batches()), 3)
			})
		})
	}
}

// Only one of a's two shards has delivered its last scrape. So b continues `up` one scrape earlier than m, and the `up` that shows
// m's first sample to be of a scrape is the first sample of no series.
func TestGapIsCountedWhenItsUpComesAfterAllFirstSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, now := fixture.NewLeader(t), time.Now().UnixMilli()
		largestGapAfter := func(name string, at int64) int64 {
			return expect.Value(l.Write(t.Context(), fixture.Series(name, at))).Unwritten.Switchover.LargestGap
		}
		l.SwitchOver(fixture.Group, "a")
		expect.Value(l.Write(t.Context(), fixture.Series("up", now-31_000), fixture.Series("m", now-15_500)))
		l.SwitchOver(fixture.Group, "b")
		expect.Equal(t, "gap of up", largestGapAfter("up", now-15_200), 15_800)
		largestGapAfter("m", now+500)
		expect.Equal(t, "gap of m", largestGapAfter("up", now+500), 16_000)
	})
}

// SWO-5.
func TestRequestThatWaitsForItsTableHoldsNoDecodedBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, now := fixture.NewLeader(t), time.Now().UnixMilli()
		l.SwitchOver(fixture.Group, "a")
		var isHealed atomic.Bool
		l.Fail = func([]byte) error { return expect.ErrorUnless(isHealed.Load(), "lost") } // so no table can be built
		expect.NoError(t, l.Merger.Buffer(t.Context(), l.Request("b", fixture.Series("m", now))))
		l.Merger.TidyBuffer()
		done := make(chan error)
		go func() {
			_, err := l.Write(t.Context(), fixture.Series("m", now))
			done <- err
		}()
		time.Sleep(time.Second)
		synctest.Wait()
		expect.Equal(t, "reserved bytes", l.Options.Decode.Budget.Used(), 0)
		isHealed.Store(true)
		expect.NoError(t, <-done)
		expect.Equal(t, "batches", len(l.Batches()), 1)
	})
}

func TestNoRequestIsBufferedBehindAFinishedBackfill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, now := newPair(t)
		l.SwitchOver(fixture.Group, "b")
		expect.Value(l.Write(t.Context(), fixture.Series("m", now)))
		rq := l.Request("b", fixture.Series("m", now+1))
		expect.Error(t, l.Merger.BufferBehindBackfill(t.Context(), rq), commit.ErrCurrentChanged, "")
		expect.Error(t, l.Merger.Buffer(t.Context(), rq), commit.ErrCurrentChanged, "")
	})
}
