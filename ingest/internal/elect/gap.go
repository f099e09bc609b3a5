package elect

import (
	"cmp"
	"context"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/commit"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/merge"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// CheckGap returns nil if a decoded live request may be written. If the request begins long after the group's newest
// sample, a standby with the missing samples becomes current first: behind this request they would be out of order.
// Another server goes before another path, because it also has the time in which this one did not scrape.
func (e *Elector) CheckGap(ctx context.Context, rq *decode.Request, seen *tracker.Source, epoch uint64) error {
	if err := e.checkSilence(ctx, rq, seen, epoch); err != nil {
		return err
	}
	return e.checkSkip(ctx, rq, epoch)
}

func (e *Elector) checkSilence(ctx context.Context, rq *decode.Request, seen *tracker.Source, epoch uint64) error {
	counts := rq.Scan.Counts
	isAfterGap, isGuess := seen.BeginsAfterGap(counts)
	if isGuess {
		rq.Release() // while the log is read
		if err := e.learnIntervals(ctx); err != nil {
			return err
		}
		isAfterGap, _ = seen.BeginsAfterGap(counts)
	}
	if !isAfterGap {
		return nil
	}
	if err := rq.Decode(); err != nil {
		return err
	}
	change, due, mustWait := e.decideAtGap(ctx, rq)
	switch {
	case mustWait:
		return e.awaitStandby(rq)
	case !due:
		return nil
	}
	return e.switchBefore(ctx, rq, change, epoch)
}

// switchBefore commits a switchover that must precede a live request.
func (e *Elector) switchBefore(ctx context.Context, rq *decode.Request, change fsm.Switchover, epoch uint64) error {
	if change.FromEpoch != epoch {
		return commit.ErrCurrentChanged
	}
	p := e.proposeChange(change, rq.Source.Name)
	if p == nil {
		return e.awaitStandby(rq)
	}
	return cmp.Or(e.awaitSwitchover(ctx, p), commit.ErrCurrentChanged)
}

// awaitStandby returns the error with which a request comes again later, or nil if its sender might drop it instead. Late
// batches then close the gap.
func (e *Elector) awaitStandby(rq *decode.Request) error {
	if e.deps.Tracker.MayGiveUp(rq.Source.Group, rq.Source.Name) {
		return nil
	}
	return merge.ErrAwaitsStandby
}

// decideAtGap asks the switchover rule until it names a standby that has one of the request's targets. The request waits
// for such a standby. When that time is over, one with more targets is better than none: the request may be odd.
func (e *Elector) decideAtGap(ctx context.Context, rq *decode.Request) (change fsm.Switchover, due, mustWait bool) {
	id, until, wanted := rq.Source.Group, rq.Scan.Counts.MinTime, addressesOf(rq.Scan)
	var unproven []string
	var fallback fsm.Switchover
	for { // each round leaves out one more standby
		change, due, mustWait = e.deps.Tracker.DecideAtGap(id, until, unproven, e.oldestArrivalIn(id))
		if !due {
			return fallback, !mustWait && fallback.To != "", mustWait
		}
		rq.Release() // while the buffer is read
		isShared, hasMore := e.compareAddresses(ctx, standby.Source{Group: id, Name: change.To}, wanted, rq.Options)
		if isShared {
			return change, true, false
		}
		if hasMore {
			fallback = cmp.Or(fallback, change)
		}
		unproven = append(unproven, change.To)
	}
}
