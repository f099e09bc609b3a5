package elect

import (
	"context"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
)

// learningTime is how long a new leader takes to learn the intervals of the sources from their requests.
const learningTime = 2 * time.Minute

// learnIntervals tells the tracker how often the current sources sent under earlier leaders. It reads the log once per
// leadership, for all groups. If reading fails, the tracker learns the intervals from the next requests instead.
// Without the intervals, a new leader could mistake the usual pause of a slow source for silence. Only batches of live
// requests count, because the times of fills and backfills do not show when a source sends.
func (e *Elector) learnIntervals(ctx context.Context) error {
	select {
	case e.learning <- struct{}{}:
		defer func() { <-e.learning }()
	case <-ctx.Done():
		return commit.ErrLate
	}
	if e.hasLearned {
		return nil
	}
	const sameRequestMax = 100_000 // microseconds; closer batches say nothing about the interval
	arrivals := make(map[standby.Source][]int64)
	err := e.deps.Recent.Each(ctx, e.deps.State.MarginStart(), func(b *logscan.Entry) {
		s, at := standby.Source{Group: b.Group, Name: b.Source}, b.Time*1000
		if list := arrivals[s]; b.Flags&^fsm.FlagAhead == 0 && (len(list) == 0 || at-list[len(list)-1] > sameRequestMax) {
			arrivals[s] = append(list, at)
		}
	})
	for s, list := range arrivals {
		if current, _, _ := e.deps.State.Current(s.Group); current == s.Name {
			e.deps.Tracker.LearnInterval(s.Group, s.Name, list)
		}
	}
	if e.hasLearned = true; err != nil {
		e.deps.Logger.Debug("cannot read the intervals of the sources from the log", "err", err)
	}
	return nil
}
