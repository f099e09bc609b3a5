package elect

import (
	"context"
	"errors"
	"fmt"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/standby"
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
