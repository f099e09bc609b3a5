package cursor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	outOfOrder = string(client.OutOfOrder)
	// backlogAge is how long a batch must have waited to be outdated. A younger one that is out of order has the series
	// of another sender.
	backlogAge = 10 * time.Second
	// idleWait is how long a lane must have had nothing to send until samples that were out of order are no repeats.
	// Repeats end with the newest sample of each series, which a storage accepts again.
	idleWait = 3 * time.Second
	// busyWait is the same for a lane that has other requests.
	busyWait = 30 * time.Second
	// intervalMax is the longest scrape interval that is expected of a group whose own is not known.
	intervalMax = 2 * time.Minute
	// groupsApartMax is how many groups get a gap each from one drop.
	groupsApartMax = 256
)

// loss is a run of a group's batches that the destination has not got, with none between them that it has.
type loss struct {
	fsm.Period
	cause    string
	isGap    bool // it is more than single series, and no repeat
	isListed bool // the list has its whole period
	// uncommitted counts its samples that were out of order, and that no command has yet.
	uncommitted uint64
	extendedAt  time.Time
	series      *refusedSeries // nil unless the cause is outOfOrder
}

// lastDelivery is the newest sample time of a group that was delivered, with the number of samples up to that time
// in the last batches.
type lastDelivery struct {
	newest  int64
	samples uint64
}

// gapFinder follows the outcomes of a lane's batches, in the order of the log, and finds the periods that the destination
// lacks as a whole.
type gapFinder struct {
	raft      Raft
	lane      backlog.Lane
	delivered map[fsm.GroupID]lastDelivery
	losses    map[fsm.GroupID]*loss
	ended     []fsm.GapRecord     // gaps that the list does not have yet
	outdated  uint64              // the uncommitted samples of these
	replayed  []fsm.GapRecord     // periods that a replay has delivered
	replayRun map[fsm.GroupID]int // the entry of replayed that the group's next delivered batch extends
}

func newGapFinder(r Raft, lane backlog.Lane) *gapFinder {
	return &gapFinder{
		raft: r, lane: lane, delivered: map[fsm.GroupID]lastDelivery{},
		losses: map[fsm.GroupID]*loss{}, replayRun: map[fsm.GroupID]int{},
	}
}

func (f *gapFinder) record(id fsm.GroupID, p fsm.Period, cause string) fsm.GapRecord {
	return fsm.GapRecord{Group: &id, Destination: f.lane.Destination, Period: p, Cause: cause}
}

// observe takes the next account of the lane.
func (f *gapFinder) observe(a *payload.Account) {
	if a.Backlog.Samples == 0 || f.raft.State.FeatureLevel() < fsm.Level5 {
		return
	}
	lost, cause := a.Lost()
	switch f.lane.Purpose {
	case backlog.Replay:
		f.recordReplayed(a, cause == "" && a.Tally.Delivered > 0)
	case backlog.Late:
		f.listRefusedLate(a)
	default:
		f.followInOrder(a, lost, cause)
	}
}

// end ends the loss of a group.
func (f *gapFinder) end(id fsm.GroupID) {
	f.queueGap(id, f.losses[id])
	delete(f.losses, id)
}

// queueGap hands what is new of a gap to the next command.
func (f *gapFinder) queueGap(id fsm.GroupID, l *loss) {
	if l.isGap && !l.isListed {
		f.ended = append(f.ended, f.record(id, l.Period, l.cause))
		f.outdated += l.uncommitted
		l.From = l.To // what an operator has acknowledged meanwhile is not listed again
		l.isListed = true
	}
	l.uncommitted = 0
}

// listRefusedLate passes a gap on to the destination, if late batches have closed it for the group and are refused here.
func (f *gapFinder) listRefusedLate(a *payload.Account) {
	lost, cause := a.LostOfLate()
	if cause == "" {
		return
	}
	for _, g := range f.raft.State.GapsOf(a.Group) {
		if g.Taken > 0 && g.Reaches(lost) && !liesBesideOpenGap(lost, &g) {
			f.ended = append(f.ended, f.record(a.Group, extendToEdges(lost, &g), cause))
		}
	}
}

// extendToEdges adds the margins of a gap to its first and last late samples. The first round beyond a ragged edge may
// begin two intervals inside. The destination has nothing in between either.
func extendToEdges(samples fsm.Period, g *fsm.GapRecord) fsm.Period {
	margin := 2 * g.Interval
	if samples.From-g.From <= margin {
		samples.From = min(samples.From, g.From)
	}
	if g.To-samples.To <= margin {
		samples.To = max(samples.To, g.To)
	}
	return samples
}

// liesBesideOpenGap says whether samples lie at the ragged edge of a gap of which nothing is closed. The group's entry
// then still stands for them. After both servers have restarted, the standby often has one such scrape, and no more.
func liesBesideOpenGap(samples fsm.Period, g *fsm.GapRecord) bool {
	isAtEdge := samples.To < g.From+g.Interval || samples.From > g.To-g.Interval
	return isAtEdge && slices.Contains(g.Missing, g.Period)
}

// recordReplayed collects the periods that a replay has delivered. A batch that is refused again ends such a period, so
// that its part of the gap stays open.
func (f *gapFinder) recordReplayed(a *payload.Account, isDelivered bool) {
	i, continuesRun := f.replayRun[a.Group]
	switch {
	case !isDelivered:
		delete(f.replayRun, a.Group)
	case continuesRun:
		p := &f.replayed[i].Period
		*p = fsm.Period{From: min(p.From, a.Period.From), To: max(p.To, a.Period.To)}
	default:
		f.replayRun[a.Group] = len(f.replayed)
		stored := f.record(a.Group, a.Period, "")
		stored.ClosedBy = fsm.ClosedByReplay
		f.replayed = append(f.replayed, stored)
	}
}

// isUndecided says whether samples that were out of order may be either repeats or an outdated backlog.
func (l *loss) isUndecided() bool { return !l.isGap && l.uncommitted > 0 }

// declareOutdated takes undecided samples for an outdated backlog, if their series have not resumed within a time.
func (f *gapFinder) declareOutdated(after time.Duration) {
	for _, l := range f.losses {
		if l.isUndecided() && time.Since(l.extendedAt) >= after {
			l.isGap = true
		}
	}
}

// awaitsEvidence says whether the cursor should wait. Once it has passed undecided samples, the log cannot hold them.
func (f *gapFinder) awaitsEvidence() bool {
	for _, l := range f.losses {
		if l.isUndecided() {
			return true
		}
	}
	return false
}

// isRefusedAsOutOfOrder says whether the destination has nothing new from a step, so that it cannot be repeated either.
func isRefusedAsOutOfOrder(st *Step) bool {
	return len(st.Accounts) > 0 && !slices.ContainsFunc(st.Accounts, func(a *payload.Account) bool {
		return a.IsLeft() || a.Tally.Delivered > 0 || a.Tally.Dropped[outOfOrder] == 0
	})
}

// commit writes what has changed into the list of gaps. It marks the samples of an outdated backlog in the tally of the
// cursor command that follows, so that the log holds them.
func (f *gapFinder) commit(ctx context.Context, tally *payload.Tally) error {
	for id, l := range f.losses {
		f.queueGap(id, l)
	}
	if f.outdated > 0 {
		tally.Drop(fsm.DroppedOutdated, f.outdated)
		tally.Dropped[outOfOrder] -= f.outdated
		if tally.Dropped[outOfOrder] == 0 {
			delete(tally.Dropped, outOfOrder)
		}
	}
	ended, replayed := f.ended, f.replayed
	f.ended = nil
	f.replayed = nil
	f.outdated = 0
	clear(f.replayRun)
	if len(replayed) > 0 && f.hasOpenGap() {
		return f.raft.commitGaps(ctx, fsm.OpClose, replayed)
	}
	return f.raft.commitGaps(ctx, fsm.OpAdd, ended)
}

func (f *gapFinder) hasOpenGap() bool {
	gaps, _ := f.raft.State.Gaps()
	return slices.ContainsFunc(gaps, func(g fsm.GapRecord) bool { return g.Destination == f.lane.Destination && !g.IsClosed() })
}

// commitGaps comes before the cursor command, so that no loss goes unlisted if the leader dies between them.
func (r Raft) commitGaps(ctx context.Context, op string, gaps []fsm.GapRecord) error {
	if len(gaps) == 0 || r.State.FeatureLevel() < fsm.Level5 {
		return nil
	}
	now := r.Now().UnixMilli()
	for i := range gaps {
		gaps[i].Found = now
	}
	for some := range slices.Chunk(gaps, fsm.GapsPerCommand) {
		if err := r.Commit(ctx, &fsm.GapOp{Op: op, Gaps: some, Time: now}); err != nil {
			return fmt.Errorf("write the gaps of %q: %w", gaps[0].Destination, err)
		}
	}
	return nil
}
