package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/switchover"
)

// proposedSwitchover is a switchover that was proposed to the log. Several may be proposed for one group. The first one ends the epoch, and
// the others are not applied.
type proposedSwitchover struct {
	fsm.Switchover
	future Future
}

// chooseFirstSource lets the switchover rule choose the first current source of a group. It always returns an error. After success this is
// switchover.ErrCurrentChanged, so that the request asks again which source is current.
func (l *leadership) chooseFirstSource(ctx context.Context, id fsm.GroupID) error {
	if e := l.proposeSwitchover(ctx, id); e != nil {
		if err := l.awaitSwitchover(ctx, e); err != nil {
			return err
		}
	}
	return switchover.ErrCurrentChanged
}

// proposeSwitchover asks the switchover rule which source of a group should be current. If that is another source, it proposes the
// switchover to the log. Otherwise it returns nil.
func (l *leadership) proposeSwitchover(ctx context.Context, id fsm.GroupID) *proposedSwitchover {
	current, _, _ := l.state.Current(id)
	change, due := l.tracker.DecideSwitchover(id, l.oldestArrivalIn(id))
	if due && change.Reason == fsm.ReasonSilence && l.now().Sub(l.since) < learningTime && l.learnIntervals(ctx) == nil {
		change, due = l.tracker.DecideSwitchover(id, l.oldestArrivalIn(id))
	}
	if !due {
		return nil
	}
	return l.proposeChange(change, current)
}

func (l *leadership) oldestArrivalIn(id fsm.GroupID) func(source string) (int64, bool) {
	return func(source string) (int64, bool) {
		return l.standbys.OldestArrival(standby.Source{Group: id, Name: source})
	}
}

// isReady says whether this node has copied the standby buffers of the other nodes.
func (l *leadership) isReady() bool {
	select {
	case <-l.ready:
		return true
	default:
		return false
	}
}

var errAwaitsStandby = errors.New("the source has missed scrapes, and a standby may still send them; try again")

// switchOverAtGap returns nil if a live request may be written. If the request begins long after the group's newest
// sample, a standby with the missing samples becomes current first: behind this request they would be out of order.
func (l *leadership) switchOverAtGap(ctx context.Context, rq *request) error {
	if rq.from.NeverCurrent {
		return nil
	}
	isAfterGap, isGuess := rq.seen.BeginsAfterGap(rq.scan.Counts)
	if isGuess {
		if err := l.learnIntervals(ctx); err != nil {
			return err
		}
		isAfterGap, _ = rq.seen.BeginsAfterGap(rq.scan.Counts)
	}
	if !isAfterGap {
		return nil
	}
	id := rq.from.Group
	change, due, mustWait := l.tracker.DecideAtGap(id, rq.scan.Counts.MinTime, l.oldestArrivalIn(id))
	switch {
	case mustWait:
		return errAwaitsStandby
	case !due:
		return nil
	case change.FromEpoch != rq.epoch:
		return switchover.ErrCurrentChanged
	}
	e := l.proposeChange(change, rq.from.Source)
	if e == nil {
		return errAwaitsStandby
	}
	return cmp.Or(l.awaitSwitchover(ctx, e), switchover.ErrCurrentChanged)
}

// proposeChange proposes a switchover away from the current source. It returns nil if that is not possible yet.
func (l *leadership) proposeChange(change fsm.Switchover, current string) *proposedSwitchover {
	if current != "" {
		if !l.isReady() {
			return nil // other nodes may still have buffered requests of the new source
		}
		change.CutoffsFrom = l.state.MarginStart()
	}
	return &proposedSwitchover{change, l.node.Propose(encodeCommand(&change), proposeTimeout)}
}

// awaitSwitchover waits until a proposed switchover is applied, or until another one is applied instead.
func (l *leadership) awaitSwitchover(ctx context.Context, e *proposedSwitchover) error {
	switch err := awaitApplied(ctx, e.future); {
	case errors.Is(err, fsm.ErrEpoch), errors.Is(err, fsm.ErrOverruled):
		return nil // the group has another current source now, or an operator has forbidden the switchover
	case err != nil:
		return fmt.Errorf("make a source current: %w", err)
	}
	started := l.switchovers.FindOrStart(e.Group)
	if started == nil && l.lines.Allow() { // nothing follows the choice of a first source; another switchover is logged after its backfill
		l.log.Info("current source changed", "tenant", e.Group.Tenant, "group", e.Group.Name,
			"source", e.To, "reason", e.Reason, "epoch", e.FromEpoch+1)
	}
	return nil
}
