package elect

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/merge"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// proposedSwitchover is a switchover that was proposed to the log. Several may be proposed for one group. The first one ends the epoch, and
// the others are not applied.
type proposedSwitchover struct {
	fsm.Switchover
	commit.Proposed
}

// ChooseFirstSource lets the switchover rule choose the first current source of a group. It always returns an error. After success this is
// commit.ErrCurrentChanged, so that the request asks again which source is current.
func (e *Elector) ChooseFirstSource(ctx context.Context, id fsm.GroupID) error {
	if p := e.proposeSwitchover(ctx, id); p != nil {
		if err := e.awaitSwitchover(ctx, p); err != nil {
			return err
		}
	}
	return commit.ErrCurrentChanged
}

// CheckGroups asks the switchover rule for every group that may need it, and so finds silent sources. It proposes all
// switchovers before it waits for one. So many groups that lose their source together share a few fsyncs.
func (e *Elector) CheckGroups(ctx context.Context) {
	var proposed []*proposedSwitchover
	for _, id := range e.deps.Tracker.GroupsToCheck(e.deps.State.UnsettledGroups()) {
		e.deps.Merger.StartSwitchover(id) // a switchover may be committed although its proposal has timed out
		if p := e.proposeSwitchover(ctx, id); p != nil {
			proposed = append(proposed, p)
		}
	}
	for _, p := range proposed {
		e.awaitOrWarn(ctx, p)
	}
}

// awaitOrWarn waits until a proposed switchover is decided, and has its backfill started if it was applied. It logs a
// failure instead of returning it, because no request is waiting to receive the error.
func (e *Elector) awaitOrWarn(ctx context.Context, p *proposedSwitchover) {
	if err := e.awaitSwitchover(ctx, p); err != nil && ctx.Err() == nil {
		e.deps.Logger.Warn("a switchover may have failed; the leader tries again if it is still needed",
			"tenant", p.Group.Tenant, "group", p.Group.Name, "source", fsm.ServerOf(p.To), "err", err)
	}
}

// proposeSwitchover asks the switchover rule which source of a group should be current. If that is another source, it
// proposes the switchover to the log. Otherwise it returns nil. Before a new leader replaces a silent source, it learns
// the sources' intervals from the log and asks again, because the silence may be a usual pause.
func (e *Elector) proposeSwitchover(ctx context.Context, id fsm.GroupID) *proposedSwitchover {
	current, _, _ := e.deps.State.Current(id)
	change, due := e.deps.Tracker.DecideSwitchover(id, e.oldestArrivalIn(id))
	if due && change.Reason == fsm.ReasonSilence && e.deps.Now().Sub(e.since) < learningTime && e.learnIntervals(ctx) == nil {
		change, due = e.deps.Tracker.DecideSwitchover(id, e.oldestArrivalIn(id))
	}
	if !due {
		return nil
	}
	if change.Reason == fsm.ReasonPath {
		change.To = e.fullestPath(ctx, standby.Source{Group: id, Name: change.To})
	}
	return e.proposeChange(change, current)
}

// oldestArrivalIn returns a function that looks up when the oldest buffered request of a source in the group arrived.
// That tells the switchover rule how far back a backfill would reach.
func (e *Elector) oldestArrivalIn(id fsm.GroupID) func(source string) (int64, bool) {
	return func(source string) (int64, bool) {
		return e.deps.Standbys.OldestArrival(standby.Source{Group: id, Name: source})
	}
}

// proposeChange proposes a switchover away from current, which is "" for a group's first source. It returns nil while a
// new leader is still collecting the standby buffer from other nodes, because the backfill would be incomplete.
// CutoffsFrom is the log index from which the switchover looks up what the old source has delivered.
func (e *Elector) proposeChange(change fsm.Switchover, current string) *proposedSwitchover {
	if current != "" {
		select {
		case <-e.deps.Ready:
		default:
			return nil // other nodes may still have buffered requests of the new source
		}
		change.CutoffsFrom = e.deps.State.MarginStart()
	}
	return &proposedSwitchover{change, commit.Propose(e.deps.Log, &change)}
}

// awaitSwitchover waits until a proposed switchover is applied, or until another one is applied instead. If it was
// applied, package merge is told to begin the backfill.
func (e *Elector) awaitSwitchover(ctx context.Context, p *proposedSwitchover) error {
	switch err := p.Wait(ctx); {
	case errors.Is(err, fsm.ErrEpoch), errors.Is(err, fsm.ErrOverruled):
		return nil // the group has another current source now, or an operator has forbidden the switchover
	case err != nil:
		return fmt.Errorf("make a source current: %w", err)
	}
	isOpen := e.deps.Merger.StartSwitchover(p.Group)
	if !isOpen && e.deps.Lines.Allow() { // nothing follows the choice of a first source; another switchover is logged after its backfill
		e.deps.Logger.Info("current source changed", "tenant", p.Group.Tenant, "group", p.Group.Name,
			"source", fsm.ServerOf(p.To), "reason", p.Reason, "epoch", p.FromEpoch+1)
	}
	return nil
}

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
