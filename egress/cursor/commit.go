package cursor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	// CommitEvery is how long after a delivery a cursor command is due.
	CommitEvery = 200 * time.Millisecond
	// CommitBytes is the amount of delivered log bytes at which a cursor command is due immediately.
	CommitBytes = 4 << 20
	// commitEveryWithLittleRoom is used instead of CommitEvery when the log has little room.
	commitEveryWithLittleRoom = time.Minute
	// UncommittedMax bounds the bytes in the log of the batches that are sent, or being sent, while the committed cursor
	// has not passed them. They may be sent again after a change of leader.
	UncommittedMax = 16 << 20
	// recordEvery is how often the progress of a regrouped range is committed.
	recordEvery = time.Second
	// stretchesMax is how many calls of Add may wait for Run.
	stretchesMax = 256
)

// Committer advances a lane's cursor past the steps whose tasks have finished. It combines many steps in one command.
type Committer struct {
	raft        Raft
	lane        backlog.Lane
	lanes       *Lanes
	planned     chan []*Step
	uncommitted *semaphore.Weighted
	letterRate  *rate.Limiter
	gaps        *gapFinder
	lossRates   lossRates

	waiting []*Step
	// These fields describe the steps that have finished, but are not committed yet.
	from, to uint64
	passed   fsm.Backlog
	deferred map[fsm.Lane]fsm.Backlog // by lane: batches that its own cursor still has to deliver
	tally    payload.Tally
	letters  []payload.Letter
	weight   int64
	due      <-chan time.Time
}

// NewCommitter returns a committer for a cursor that is at an index. lanes may be nil.
func NewCommitter(r Raft, lane backlog.Lane, at uint64, lanes *Lanes) *Committer {
	return &Committer{
		raft: r, lane: lane, lanes: lanes, from: at, to: at, deferred: map[fsm.Lane]fsm.Backlog{},
		planned: make(chan []*Step, stretchesMax), uncommitted: semaphore.NewWeighted(UncommittedMax),
		letterRate: rate.NewLimiter(lettersPerSecond, lettersBurst), gaps: newGapFinder(r, lane), lossRates: lossRates{},
	}
}

// Add queues the next steps, which the cursor passes once their requests have finished. It blocks while the weight of
// all uncommitted steps would exceed UncommittedMax. That bounds what a new leader may have to send again. It lowers
// the weights of the steps so that one call takes at most half of that limit.
func (c *Committer) Add(ctx context.Context, steps ...*Step) error {
	weight := int64(0)
	for _, st := range steps {
		st.Weight = min(st.Weight, UncommittedMax/2-weight) // so two calls can be under way
		weight += st.Weight
	}
	if c.uncommitted.Acquire(ctx, weight) != nil {
		return context.Cause(ctx)
	}
	select {
	case c.planned <- steps:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Close signals that no more steps will be added.
func (c *Committer) Close() { close(c.planned) }

// Run waits for the tasks of the added steps in log order, and commits a cursor command for the finished steps whenever
// one is due. It returns when all steps up to Close are committed, or at the first step with a task that failed.
func (c *Committer) Run(ctx context.Context) error {
	record := periodic.After(recordEvery)
	for planned := c.planned; planned != nil || len(c.waiting) > 0; {
		var err error
		due := c.due
		if len(planned) > 0 || c.canAdvance() {
			due = nil // let one command cover all finished steps
		}
		select {
		case steps, isOpen := <-planned:
			c.waiting = append(c.waiting, steps...)
			if !isOpen {
				planned = nil
			}
		case <-c.nextEnd():
			first := c.waiting[0]
			if len(first.Tasks) == 0 {
				c.waiting[0] = nil
				c.waiting = c.waiting[1:]
				err = c.addStep(ctx, first)
			} else if first.Tasks[0].Err == nil {
				first.Tasks = first.Tasks[1:]
			} else {
				return c.commitLast(ctx)
			}
		case <-record:
			record = periodic.After(recordEvery)
			c.recordProgress(ctx)
		case <-due:
			err = c.commitOrAwaitEvidence(ctx)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if err != nil {
			return err
		}
	}
	return c.commit(ctx)
}

// canAdvance reports whether the first waiting step can make progress without waiting for a request.
func (c *Committer) canAdvance() bool {
	if len(c.waiting) == 0 {
		return false
	}
	tasks := c.waiting[0].Tasks
	return len(tasks) == 0 || !tasks[0].IsOpen()
}

var closed = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// nextEnd returns a channel that is closed when the first waiting step can make progress, or nil if no step is waiting.
func (c *Committer) nextEnd() <-chan struct{} {
	switch {
	case len(c.waiting) == 0:
		return nil
	case len(c.waiting[0].Tasks) == 0:
		return closed
	}
	return c.waiting[0].Tasks[0].Done
}

// commitLast commits the finished steps when a session stops. It then waits for the remaining requests of regrouped
// regrouped ranges, and records which of them were delivered.
func (c *Committer) commitLast(ctx context.Context) error {
	err := c.commit(ctx)
	for _, st := range c.waiting {
		if st.Progress == nil { // only a regrouped range can be recorded in part
			continue
		}
		for _, task := range st.Tasks {
			_ = task.Await(ctx) // the session has the error
		}
	}
	c.recordProgress(ctx)
	return err
}

// recordProgress commits which series of the waiting regrouped ranges are delivered, so that the next leader resends
// only the requests in flight. A failure is only logged, because it just makes the next leader resend more. Nothing is
// recorded while the log is short of space.
func (c *Committer) recordProgress(ctx context.Context) {
	if c.raft.HasLittleRoom() {
		return
	}
	for _, st := range c.waiting {
		if st.Progress == nil {
			continue
		}
		hasChanged := st.Progress.update()
		if !hasChanged {
			continue
		}
		err := c.raft.Commit(ctx, &fsm.WindowProgress{
			Destination: c.lane.Destination, Lane: c.lane.Lane,
			Window: st.Progress.Record, Time: c.raft.Now().UnixMilli(),
		})
		if err != nil {
			c.raft.Logger.Debug("cannot record the progress of a regrouped range; the next leader may send more of it again", "err", err)
		}
	}
}

// addStep adds a finished step to the next cursor command, and schedules that command. It is due immediately once the
// finished steps weigh CommitBytes, and otherwise after a delay, which is longer while the log is short of space.
//
// If the step is the first to leave batches to a new lane, addStep commits the earlier steps first. A new lane's cursor
// starts at the From of the command that creates it, so the lane would otherwise resend batches that are already
// delivered.
func (c *Committer) addStep(ctx context.Context, st *Step) error {
	c.lanes.leaveLaterAccounts(st)
	if slices.ContainsFunc(st.Accounts, c.beginsLane) {
		if err := c.commit(ctx); err != nil {
			return err
		}
	}
	if err := c.addAccounts(st); err != nil {
		return errors.Join(err, c.commit(ctx))
	}
	if isRefusedAsOutOfOrder(st) { // the cursor may wait behind many such steps
		c.uncommitted.Release(st.Weight)
	} else {
		c.weight += st.Weight
	}
	switch {
	case c.weight >= CommitBytes:
		c.due = time.After(0)
	case c.due != nil:
	case c.raft.HasLittleRoom():
		c.due = time.After(commitEveryWithLittleRoom)
	default:
		c.due = time.After(CommitEvery)
	}
	return nil
}

// beginsLane reports whether an account is the first one left to a lane that has no cursor yet.
func (c *Committer) beginsLane(a *payload.Account) bool {
	if _, isInCommand := c.deferred[a.LeftTo.Lane]; !a.IsLeft() || isInCommand {
		return false
	}
	_, _, exists := a.LeftTo.Position(c.raft.State)
	return !exists
}

// addAccounts adds the outcomes of a step to the next cursor command. An account that is left to an isolated lane moves
// to that lane's backlog (deferred). Any other account leaves the backlog (passed), adds its tally and dead letters,
// and may open or close a gap.
//
// It returns an error if the step does not start where the command ends, or if its counts do not add up. It does not
// panic, because every later leader would panic at the same entry.
func (c *Committer) addAccounts(st *Step) error {
	if st.After != c.to {
		return fmt.Errorf("BUG: a step begins after %d, delivered up to %d", st.After, c.to)
	}
	for _, a := range st.Accounts {
		if n := a.Outcomes(); !a.IsLeft() && n != a.Backlog.Samples {
			return fmt.Errorf("BUG: entries %d to %d: %d samples left the backlog, %d are accounted for",
				st.After+1, st.To, a.Backlog.Samples, n)
		}
	}
	for _, a := range st.Accounts {
		if a.IsLeft() {
			c.deferred[a.LeftTo.Lane] = c.deferred[a.LeftTo.Lane].Plus(a.Backlog)
			continue
		}
		if a.Damage != nil {
			c.raft.Logger.Error("a batch cannot be decoded or converted for this destination; its samples are dropped",
				"index", a.Index, "samples", a.Tally.Dropped[payload.DroppedUnsendable], "err", a.Damage)
		}
		c.tally.Add(a.Tally)
		c.gaps.observe(a)
		if a.Tally.Delivered > 0 && c.raft.OnDelivered != nil {
			c.raft.OnDelivered(a)
		}
		c.reportLargeLoss(a)
		c.passed = c.passed.Plus(a.Backlog)
		c.letters = append(c.letters, a.Letters...)
	}
	c.to = st.To
	return nil
}

// reportLargeLoss records a warning for the status if, with this account, more than toleratedLossPercent of its group's
// samples of the last minute were dropped as out of order.
func (c *Committer) reportLargeLoss(a *payload.Account) {
	if c.lane.IsBehindLive() { // its refused samples are repeats, or are held in the log
		return
	}
	if loss, isLarge := c.lossRates.observe(a); isLarge {
		c.raft.Drops.RecordLargeLoss(loss)
	}
}

// commitOrAwaitEvidence commits the next cursor command, or postpones it while samples that were refused as out of
// order may be either harmless repeats or an outdated backlog, which the log must hold. They were repeats if their
// series are accepted again. If that does not happen within patience, they count as outdated. The patience is shorter
// while the lane is idle, and zero if waiting would stop delivery.
func (c *Committer) commitOrAwaitEvidence(ctx context.Context) error {
	patience := busyWait
	if c.weight >= UncommittedMax/2 { // delivery stands still until the next command
		patience = 0
	} else if len(c.waiting) == 0 {
		patience = idleWait
	}
	c.gaps.declareOutdated(patience)
	if c.gaps.awaitsEvidence() {
		c.due = time.After(CommitEvery)
		return nil
	}
	return c.commit(ctx)
}

// commit commits the dead letters and the gaps, and then a cursor command. The command includes the cursor's old
// position, so the FSM applies it at most once even if it is proposed several times.
func (c *Committer) commit(ctx context.Context) error {
	if c.to == c.from {
		return nil
	}
	stored, err := c.storeLetters(ctx)
	if err != nil {
		return err
	}
	if err := c.gaps.commit(ctx, &c.tally); err != nil {
		return err
	}
	err = c.raft.moveCursor(ctx, c.lane, &fsm.CursorMove{
		From: c.from, To: c.to,
		Entries: c.passed.Entries, Samples: c.passed.Samples, Bytes: c.passed.Bytes, Deferred: c.deferred,
		Delivered: c.tally.Delivered, DeadLetter: stored, Dropped: c.tally.Dropped,
	})
	if err != nil {
		return err
	}
	c.uncommitted.Release(c.weight)
	c.from = c.to
	c.passed = fsm.Backlog{}
	c.tally = payload.Tally{}
	c.weight = 0
	c.due = nil
	clear(c.deferred)
	return nil
}

// moveCursor commits a cursor command for a lane. It ignores an error if the cursor has reached m.To anyway, or if the
// lane no longer exists.
func (r Raft) moveCursor(ctx context.Context, lane backlog.Lane, m *fsm.CursorMove) error {
	m.Destination = lane.Destination
	m.Lane = lane.Lane
	m.Time = r.Now().UnixMilli()
	err := r.Commit(ctx, m)
	if err == nil {
		return nil
	}
	at, _, exists := lane.Position(r.State)
	if exists && at == m.To { // an earlier proposal was committed, although its outcome was not known
		return nil
	}
	if !exists && !lane.IsCommon() { // the lane has caught up, and has ended
		return nil
	}
	return fmt.Errorf("move cursor of %q from %d to %d: %w", lane.Destination, m.From, m.To, err)
}
