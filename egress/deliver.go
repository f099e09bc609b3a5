package egress

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm"
)

// stretchesMax is how many planned stretches may wait for their cursor command.
const stretchesMax = 256

// session is one run of a delivery. It begins at the committed cursor, and ends with an error or when the delivery must stop.
type session struct {
	*delivery
	sendCtx     context.Context // the end of this context cancels the requests in flight
	running     *errgroup.Group
	lanes       *lanes              // nil in the delivery of a lane
	uncommitted *semaphore.Weighted // limits the steps that are planned, and not yet committed
	unfinished  gauge               // bytes of the tasks that have not ended
	splits      *rate.Limiter       // the budget of searches beyond splitsFree
	tooOld      tooOldGroups

	proving            longLock // held while a request looks for proof
	roundsWithoutProof int
	walk               *walk
	probing            sync.Mutex // held while the log is searched for another group
	searched           searchedLog
}

// runSession runs the planner, the tasks that it starts, and commitSteps, until one of them fails or ctx ends. After the
// end of ctx no new request begins. The end of sendCtx cancels the requests in flight.
func (d *delivery) runSession(ctx, sendCtx context.Context, at uint64) error {
	if err := d.discardUncommittedLetters(sendCtx, at); err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &session{
		delivery: d, sendCtx: sendCtx, uncommitted: semaphore.NewWeighted(uncommittedMax),
		splits: rate.NewLimiter(splitsPerSecond, splitsBurst), proving: make(longLock, 1),
		tooOld:   tooOldGroups{groups: map[fsm.GroupID]bool{}, accepted: map[fsm.GroupID]int64{}},
		searched: searchedLog{newest: map[fsm.GroupID]uint64{}},
	}
	if !d.apart {
		s.lanes = &lanes{delivery: d, left: map[string]*leftLane{}}
	}
	committing, stopCommitting := context.WithCancel(context.WithoutCancel(ctx))
	defer stopCommitting()
	planned, committed := make(chan []*step, stretchesMax), make(chan error, 1)
	go func() {
		err := d.newCommitter(at, s.lanes, s.uncommitted).commitSteps(committing, planned)
		fail(err)
		committed <- err
	}()
	s.running, ctx = errgroup.WithContext(ctx)
	s.running.Go(func() error { return s.planStretches(ctx, at, planned) })
	s.running.Go(func() error { return s.retryDeadLetters(ctx) })
	err := s.running.Wait()
	close(planned)
	defer time.AfterFunc(flushWithin, stopCommitting).Stop()
	if errCommit := <-committed; errCommit != nil {
		return errCommit
	}
	return err
}

// startTask delivers the request of a task when the tasks before it have ended.
func (s *session) startTask(ctx context.Context, t *task) {
	r, after := t.request, t.after
	t.request, t.after = nil, nil
	s.unfinished.add(t.size.Stored)
	s.running.Go(func() error {
		if t.err = awaitTasks(ctx, after); t.err == nil {
			t.err = s.offer(ctx, r)
		}
		t.isDelivered = r.delivered.Load() == t.size.Samples
		close(t.done)
		s.unfinished.add(-t.size.Stored)
		return t.err
	})
}

// gauge is a number for whose changes one can wait.
type gauge struct {
	mu      sync.Mutex
	value   int
	changed chan struct{}
}

func (g *gauge) add(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.value += n; g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}

// get returns the value, and a channel that is closed at its next change.
func (g *gauge) get() (int, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.changed == nil {
		g.changed = make(chan struct{})
	}
	return g.value, g.changed
}

// waitUntil waits until a condition holds. The condition may depend on more than the value.
func (g *gauge) waitUntil(ctx context.Context, holds func(value int) bool) error {
	for ctx.Err() == nil {
		value, changed := g.get()
		if holds(value) {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(checkInterval):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}
