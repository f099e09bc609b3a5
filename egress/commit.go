package egress

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
)

const (
	// A cursor command is due commitEvery after a delivery, or when commitBytes stored bytes are delivered.
	commitEvery = 200 * time.Millisecond
	commitBytes = 4 << 20
	// commitEveryWithLittleRoom is used instead of commitEvery when the log has little room.
	commitEveryWithLittleRoom = time.Minute
	// uncommittedMax bounds the batches that are sent, or being sent, while the committed cursor has not passed them. It counts their bytes
	// in the log. They may be sent again after a change of leader.
	uncommittedMax = 16 << 20
	// recordEvery is how often the progress of a window is committed.
	recordEvery = time.Second
	// flushWithin is how long a session may take for its last cursor command.
	flushWithin = time.Second
)

// committer moves the cursor behind the steps whose tasks have ended, with few commands.
type committer struct {
	*delivery
	lanes       *lanes
	uncommitted *semaphore.Weighted // gets back the weight of committed steps
	letterRate  *rate.Limiter

	waiting []*step
	// These are for the steps that have ended, and are not committed yet.
	command tally
	letters []letter
	weight  int64
	due     <-chan time.Time
}

func (d *delivery) newCommitter(at uint64, l *lanes, uncommitted *semaphore.Weighted) *committer {
	return &committer{
		delivery: d, lanes: l, uncommitted: uncommitted, command: d.emptyCommand(at),
		letterRate: rate.NewLimiter(lettersPerSecond, lettersBurst),
	}
}

// commitSteps returns when planned is closed and its steps are committed, or at the first step with a task that failed.
func (c *committer) commitSteps(ctx context.Context, planned <-chan []*step) error {
	record := time.NewTicker(recordEvery)
	defer record.Stop()
	for planned != nil || len(c.waiting) > 0 {
		var err error
		due := c.due
		if len(planned) > 0 || len(c.waiting) > 0 && (len(c.waiting[0].tasks) == 0 || !c.waiting[0].tasks[0].isOpen()) {
			due = nil // one command takes all that has ended
		}
		select {
		case steps, isOpen := <-planned:
			if c.waiting = append(c.waiting, steps...); !isOpen {
				planned = nil
			}
		case <-c.nextEnd():
			first := c.waiting[0]
			if len(first.tasks) == 0 {
				c.waiting[0], c.waiting = nil, c.waiting[1:]
				err = c.addStep(ctx, first)
			} else if first.tasks[0].err == nil {
				first.tasks = first.tasks[1:]
			} else {
				return c.commitLast(ctx)
			}
		case <-record.C:
			c.recordWindows(ctx)
		case <-due:
			err = c.commit(ctx)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if err != nil {
			return err
		}
	}
	return c.commit(ctx)
}

var closed = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// nextEnd returns a channel that is closed when the first waiting step can go on; nil if none waits.
func (c *committer) nextEnd() <-chan struct{} {
	switch {
	case len(c.waiting) == 0:
		return nil
	case len(c.waiting[0].tasks) == 0:
		return closed
	}
	return c.waiting[0].tasks[0].done
}

// commitLast commits what has ended before the session stopped, with the requests that were in flight.
func (c *committer) commitLast(ctx context.Context) error {
	err := c.commit(ctx)
	for _, st := range c.waiting {
		for i := 0; st.window != nil && i < len(st.tasks); i++ {
			_ = awaitTasks(ctx, st.tasks[i:i+1]) // the session has the error
		}
	}
	c.recordWindows(ctx)
	return err
}

func (c *committer) recordWindows(ctx context.Context) {
	for _, st := range c.waiting {
		c.recordProgress(ctx, st.window)
	}
}

// addStep adds a step to the next command. The command that makes a lane's cursor puts it at the position from which it
// moves. So it must not also pass earlier batches, whose samples of the lane are delivered already.
func (c *committer) addStep(ctx context.Context, st *step) error {
	c.lanes.leaveOutFollowers(st)
	if slices.ContainsFunc(st.accounts, func(a *account) bool {
		_, isInCommand := c.command.Deferred[a.lane]
		return a.isLeft && !isInCommand && !c.hasCursor(a.lane)
	}) {
		if err := c.commit(ctx); err != nil {
			return err
		}
	}
	if err := c.addAccounts(st); err != nil {
		return errors.Join(err, c.commit(ctx))
	}
	if c.due == nil && c.HasLittleRoom() {
		c.due = time.After(commitEveryWithLittleRoom)
	} else if c.due == nil {
		c.due = time.After(commitEvery)
	}
	if c.weight += st.weight; c.weight >= commitBytes {
		c.due = time.After(0)
	}
	return nil
}

// addAccounts returns an error if a step does not begin where the command ends, or if its counts do not add up. It does
// not panic, because each next leader would panic at the same place.
func (c *committer) addAccounts(st *step) error {
	if st.after != c.command.To {
		return fmt.Errorf("BUG: a step begins after %d, delivered up to %d", st.after, c.command.To)
	}
	for _, a := range st.accounts {
		if n := a.countOutcomes(); !a.isLeft && n != a.backlog.Samples {
			return fmt.Errorf("BUG: entries %d to %d: %d samples left the backlog, %d are accounted for", st.after+1, st.to, a.backlog.Samples, n)
		}
	}
	for _, a := range st.accounts {
		if a.isLeft {
			c.command.deferToTenant(a.lane, a.backlog)
			continue
		}
		c.command.removeFromBacklog(a.backlog)
		c.command.addTally(&a.tally)
		c.letters = append(c.letters, a.letters...)
	}
	c.command.To = st.to
	return nil
}

func (c *committer) commit(ctx context.Context) error {
	if c.command.To == c.command.From {
		return nil
	}
	if err := c.storeLetters(ctx); err != nil {
		return err
	}
	if err := c.moveCursor(ctx, &c.command.CursorMove); err != nil {
		return err
	}
	c.uncommitted.Release(c.weight)
	c.command, c.weight, c.due = c.emptyCommand(c.command.To), 0, nil
	return nil
}
