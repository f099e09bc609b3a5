package ingest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
)

// readRecentBatches calls use for each accepted or postponed batch in the part of the log that is kept for switchovers.
func (l *leadership) readRecentBatches(ctx context.Context, use func(*fsm.Batch)) error {
	limit, from := l.state.Applied(), max(l.state.MarginStart(), l.entries.First())
	reader := l.entries.Reader(from)
	defer reader.Close()
	for ctx.Err() == nil {
		index, entry, err := reader.Next(limit)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the log from index %d on: %w", from, err)
		}
		if kind, err := fsm.PeekKind(entry); err != nil || kind != fsm.KindBatch {
			continue
		}
		batch, err := fsm.DecodeBatch(entry)
		if err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		if batch.Flags&fsm.FlagPostponed != 0 || !l.state.NotAccepted(index) {
			use(&batch)
		}
	}
	return context.Cause(ctx)
}

// learningTime is how long a new leader takes to learn the intervals of the sources from their requests.
const learningTime = 2 * time.Minute

// learnIntervals tells the tracker how often the current sources have sent under earlier leaders. It reads the log once,
// for all groups. If that fails, the tracker learns it from their next requests.
func (l *leadership) learnIntervals(ctx context.Context) error {
	select {
	case l.learning <- struct{}{}:
		defer func() { <-l.learning }()
	case <-ctx.Done():
		return errLate
	}
	if l.hasLearned {
		return nil
	}
	const sameRequestMax = 100_000 // microseconds; closer batches say nothing about the interval
	arrivals := make(map[standby.Source][]int64)
	err := l.readRecentBatches(ctx, func(b *fsm.Batch) {
		s, at := standby.Source{Group: b.Group, Name: b.Source}, b.Time*1000
		if list := arrivals[s]; b.Flags == 0 && (len(list) == 0 || at-list[len(list)-1] > sameRequestMax) {
			arrivals[s] = append(list, at)
		}
	})
	for s, list := range arrivals {
		if current, _, _ := l.state.Current(s.Group); current == s.Name {
			l.tracker.LearnInterval(s.Group, s.Name, list)
		}
	}
	if l.hasLearned = true; err != nil {
		l.log.Debug("cannot read the intervals of the sources from the log", "err", err)
	}
	return nil
}
