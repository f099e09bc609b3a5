package elect

import (
	"cmp"
	"context"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/merge"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// CheckGap returns nil if a decoded live request may be written. If the request begins long after the group's newest
// sample, a standby that has the missing samples is made current first, because they would be out of order after this
// request. Another server is preferred to another path of the same server, because it also covers the time in which
// this server did not scrape.
func (e *Elector) CheckGap(ctx context.Context, rq *decode.Request, seen *tracker.Source, epoch uint64) error {
	if err := e.checkSilence(ctx, rq, seen, epoch); err != nil {
		return err
	}
	return e.checkSkip(ctx, rq, epoch)
}

// checkSilence returns nil if a live request may be written without losing samples that another server has. If the
// request begins after a gap, it switches to a standby that has the missing samples, or makes the sender retry while
// such a standby may still appear. A new leader may not know yet how long the source usually pauses, and then learns
// that from the log first. seen is the tracker's record of the request's source.
func (e *Elector) checkSilence(ctx context.Context, rq *decode.Request, seen *tracker.Source, epoch uint64) error {
	counts := rq.Scan.Counts
	isAfterGap, isGuess := seen.BeginsAfterGap(counts)
	if isGuess { // the answer depends on an interval that this leader has hardly observed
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

// switchBefore commits a switchover that must precede a live request. After success it returns
// commit.ErrCurrentChanged, so that the request is routed again.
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

// awaitStandby holds back a request of the current source that begins after a gap, so that a standby with the missing
// samples can take over first. It returns the error that makes the sender retry later. It returns nil if the sender
// might drop the request instead; the standby's samples are then stored afterwards, out of order.
func (e *Elector) awaitStandby(rq *decode.Request) error {
	if e.deps.Tracker.MayGiveUp(rq.Source.Group, rq.Source.Name) {
		return nil
	}
	return merge.ErrAwaitsStandby
}

// decideAtGap chooses a standby that should take over because the live request rq begins after a gap. It asks the
// switchover rule repeatedly, until the rule names a standby that shares a target with the request; due is then true.
// mustWait is true while such a standby may still appear. Once the wait is over, a standby that has more targets than
// the request is chosen as a fallback, because the request may be atypical.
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
