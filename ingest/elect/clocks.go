package elect

import (
	"context"
	"log/slog"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
)

// logClockAfter is how long a new leader observes the sources before it may set the log's clock back.
const logClockAfter = 30 * time.Second

// SetClocksBack corrects the times in the state that are ahead of the clocks of all active sources, as the tracker has
// observed them. A clock that was ahead leaves such times behind, and correct samples would look old until real time
// caught up. It sets each group's newest sample times back to the time that its sources have reached, and the log's
// clock if that is ahead of all groups. It skips a group in which no source is sending (IsHeard). A failed command is
// proposed again at the next call.
func (e *Elector) SetClocksBack(ctx context.Context) {
	state := e.deps.State
	var latest time.Time
	for _, id := range e.deps.Tracker.AwakeGroups() {
		clock := e.deps.Tracker.Clock(id)
		if !clock.IsHeard {
			continue
		}
		if clock.Present.After(latest) {
			latest = clock.Present.Round(0)
		}
		if isAhead(max(e.deps.State.NewestAccepted(id), state.NewestFilled(id)), clock.Present) {
			e.setBack(ctx, &fsm.ClockOp{Group: &id, Time: clock.Reached.UnixMilli()}, e.deps.Logger.With("tenant", id.Tenant, "group", id.Name))
		}
	}
	if !latest.IsZero() && isAhead(state.LogClock(), latest) && e.deps.Now().Sub(e.since) >= logClockAfter {
		e.setBack(ctx, &fsm.ClockOp{Time: latest.UnixMilli()}, e.deps.Logger)
	}
}

// isAhead reports whether the sample time ms is clearly more than fsm.FutureMax after present. The state ignores times
// beyond that limit, so it can only have recorded this one while the clock was wrong.
func isAhead(ms int64, present time.Time) bool {
	return ms > present.Add(fsm.FutureMax+fsm.FutureMax/2).UnixMilli()
}

// setBack commits a command that lowers the future times in the state to op.Time, and logs its success. A failure is
// ignored, because the next SetClocksBack finds the same times again.
func (e *Elector) setBack(ctx context.Context, op *fsm.ClockOp, logger *slog.Logger) {
	if err := commit.Command(ctx, e.deps.Log, op); err == nil {
		logger.Info("reset future timestamps that a wrong clock had left in the cluster's state", "to", time.UnixMilli(op.Time).UTC())
	}
}

// NodeClockAhead returns how far this node's clock is ahead of the sources' clocks; negative if it is behind. It is
// zero unless the sources of all active groups disagree with the node's clock.
func (e *Elector) NodeClockAhead() (ahead time.Duration) {
	for _, id := range e.deps.Tracker.AwakeGroups() {
		switch clock := e.deps.Tracker.Clock(id); {
		case clock.ConfirmsNode:
			return 0
		case clock.NodeAhead != 0:
			ahead = clock.NodeAhead
		}
	}
	return ahead
}
