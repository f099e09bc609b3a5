package admission

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/disk"
)

const (
	retentionInterval = 250 * time.Millisecond
	// retentionSlack is by what part the room must change before that is worth an entry of the log.
	retentionSlack = 16
	// backlogSlack is the same while the room grows for a backlog. Steps of a sixteenth could end at 88 % of the log.
	backlogSlack = 64
	// gapHoldFor is how long the log keeps refused samples that would close a gap. It covers a long weekend.
	gapHoldFor = 5 * 24 * time.Hour
)

// Retainer tells the state how long the log keeps delivered samples, and how much room they have on the node with the
// lowest limit.
type Retainer struct {
	State    *fsm.FSM
	Duration func() time.Duration // returns storage.retention
	// LogLimit returns the lowest limit of the log among the nodes. isComplete is false if a node has not told its own.
	LogLimit func() (bytes int64, isComplete bool)
	Commit   func(context.Context, *fsm.Retention) error
	Now      func() time.Time
	Logger   *slog.Logger
	Members  func() []cluster.NodeStatus
	Changed  func() <-chan struct{} // see Gate.Changed

	ceiling uint64 // see limitGrowth; 0 while no voter is ignored
	waits   backlogWaits
}

// RunOnLeader keeps the retention up to date until ctx is done. Each leadership needs a new Retainer.
func (r *Retainer) RunOnLeader(ctx context.Context) error {
	r.ceiling = 0
	for range periodic.BusyTicks(ctx, retentionInterval, r.Changed) {
		r.Update(ctx)
	}
	return nil
}

// Update commits a new retention if its duration or room has changed, or if a hold has expired. The state has no clock
// of its own, so it ends a hold only when such a command tells it the time.
func (r *Retainer) Update(ctx context.Context) {
	limit, isComplete := r.LogLimit()
	now := min(r.Now().UnixMilli(), r.State.LogClock()) // holds expire by this time, so one wrong clock must not decide it
	now -= ExtraHold(r.State).Milliseconds()
	present := r.State.Retained()
	duration := r.waits.extend(r.Duration().Milliseconds(), present, r.State.LogClock())
	wanted := fsm.Retention{Duration: duration, MaxBytes: r.room(uint64(limit)), Time: now}
	wanted.MaxBytes = r.limitGrowth(wanted)
	next, isDue := nextRetention(present, wanted, isComplete)
	// Room for a backlog does not wait for the limit of a node that is down, which must store that backlog anyway.
	if wanted.MaxBytes > max(uint64(limit/2), present.MaxBytes+present.MaxBytes/backlogSlack) {
		next, isDue = wanted, true
	}
	if !isDue && !hasExpiredHold(r.State.Destinations(), next.Time) {
		return
	}
	if err := r.Commit(ctx, &next); err != nil && ctx.Err() == nil {
		r.Logger.Debug("cannot write the retention into the log; the leader will retry", "err", err)
	}
}

// ExtraHold returns how long holds outlast their Until. That is zero, unless the log keeps refused samples that would
// close an open gap, which no operator has acknowledged.
func ExtraHold(state *fsm.FSM) time.Duration {
	for _, d := range state.Destinations() {
		held := d.Held()
		if held.To == 0 {
			continue
		}
		gaps, _ := state.Gaps()
		since := held.Until - gapHoldFor.Milliseconds() // an earlier gap is about other samples
		if slices.ContainsFunc(gaps, func(g fsm.GapRecord) bool {
			isRefused := g.Cause == fsm.DroppedTooOld || g.Cause == egress.DroppedOutOfOrder
			return isRefused && g.Destination == d.Name && g.Found >= since && !g.IsClosed() && !g.Acknowledged
		}) {
			return gapHoldFor - fsm.HoldFor
		}
	}
	return 0
}

// room returns the size of the log above which delivered samples are deleted. That is normally half of the limit. But
// a backlog may be refused within minutes, so it gets twice its size, and keeps that room while samples are held.
func (r *Retainer) room(limit uint64) uint64 {
	present, most := r.State.Retained(), limit-limit/16
	room := max(limit/2, 2*disk.LargestBacklog(r.State)) // read before the holds, into which it may turn
	for _, d := range r.State.Destinations() {
		if len(d.Holds) > 0 {
			room = max(room, present.MaxBytes)
		}
		if _, isReplaying := d.ReplayCursor(); isReplaying && present.Bytes+min(disk.NeededBytes(r.State), limit) > limit {
			most = limit / 4 * 3 // the state aborts a replay only at a third above the room
		}
	}
	return min(room, most)
}

// limitGrowth returns the room for retained samples. While the cluster ignores a voter's disk, that is at most what
// the log held when this began. The voter still stores every entry, so more would use up its last space.
func (r *Retainer) limitGrowth(wanted fsm.Retention) uint64 {
	// Without storage.retention, the room is only for refused samples, which would otherwise be lost.
	if wanted.Duration == 0 || !ignoresVoter(r.Members()) {
		r.ceiling = 0
		return wanted.MaxBytes
	}
	backlog := min(disk.NeededBytes(r.State), wanted.MaxBytes) // read before the holds, into which it may turn
	if r.ceiling == 0 {
		r.ceiling = r.State.Retained().Bytes + backlog + disk.SegmentBytesMin
	}
	// Refused samples share this room, and any backlog may be refused next.
	if slices.ContainsFunc(r.State.Destinations(), func(d fsm.Destination) bool { return d.Held().To > 0 }) {
		return wanted.MaxBytes
	}
	return min(wanted.MaxBytes, max(r.ceiling, backlog+disk.SegmentBytesMin))
}

// nextRetention returns the retention to commit, and whether it differs enough from the present one to be worth a log
// entry. The first retention (present.From is 0) is always due. After that, MaxBytes changes only by more than a
// sixteenth, so that small changes of the free space cause no entries. It does not grow while a node's limit is unknown
// (isComplete is false), because that node may have the smallest disk.
func nextRetention(present fsm.Retained, wanted fsm.Retention, isComplete bool) (next fsm.Retention, isDue bool) {
	if present.From == 0 {
		return wanted, true
	}
	slack := present.MaxBytes / retentionSlack
	if wanted.MaxBytes+slack >= present.MaxBytes && (wanted.MaxBytes <= present.MaxBytes+slack || !isComplete) {
		wanted.MaxBytes = present.MaxBytes
	}
	return wanted, wanted.MaxBytes != present.MaxBytes || wanted.Duration != present.Duration
}

// hasExpiredHold reports whether the time to replay any destination's hold has run out by now, in Unix milliseconds.
// Held().To is 0 if a destination has no hold.
func hasExpiredHold(destinations []fsm.Destination, now int64) bool {
	return slices.ContainsFunc(destinations, func(d fsm.Destination) bool {
		held := d.Held()
		return held.To > 0 && held.Until <= now
	})
}
