package egress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/cursor"
	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/egress/internal/plan"
	"github.com/highlander-io/highlander/egress/internal/probe"
	"github.com/highlander-io/highlander/egress/internal/send"
	"github.com/highlander-io/highlander/fsm"
)

// stopWithin is how long a request in flight may go on when a delivery is to stop, and then its last cursor command.
const stopWithin = time.Second

// errSessionOver ends a session that was asked to stop.
var errSessionOver = errors.New("the session is over")

// delivery sends the batches of the log to one destination while this node leads, in one session after the other. It has
// the parts that remember what the destination's answers have shown.
type delivery struct {
	egress  *Egress
	cursor  backlog.Cursor
	target  *target // nil: the leader's configuration file does not name the destination
	raft    cursor.Raft
	metrics *send.Metrics
	health  *flow.Health
	refused *probe.Refused

	// These need a target.
	limits  flow.Limits
	filter  *payload.Filter
	pace    *flow.Pace
	gate    *flow.Gate
	repeats *probe.Repeats

	survey  *backlog.Survey
	inOrder atomic.Pointer[string] // why newest_first has no effect at present

	// startOrStop and stop use these fields for the goroutine that delivers, or for the last one that did.
	done        chan struct{}
	end         context.CancelCauseFunc // ends the goroutine when no request is in flight any more
	cancelSends context.CancelFunc      // ends the goroutine at once
	idle        bool                    // the destination may get no requests, and health has the reason
}

// newDelivery returns the delivery for a cursor. It keeps the health of the one with the former settings, if there is one.
func (e *Egress) newDelivery(c backlog.Cursor, t *target, m *send.Metrics, old *delivery) *delivery {
	d := &delivery{
		egress: e, cursor: c, target: t, raft: e.raft, metrics: m, refused: probe.NewRefused(e.options.Now),
		done: make(chan struct{}), end: func(error) {}, cancelSends: func() {}, survey: &backlog.Survey{Log: e.log},
	}
	close(d.done)
	d.raft.Logger = e.options.Logger.With("destination", c.Destination)
	d.raft.Drops = flow.NewDrops(d.raft.Logger, e.options.Now)
	var others *flow.Health
	if c.IsReplay() {
		d.raft.Logger = d.raft.Logger.With("replay", true)
	} else if c.IsOvertaken() {
		d.raft.Logger = d.raft.Logger.With("overtaken", true)
	} else if c.Apart {
		d.raft.Logger = d.raft.Logger.With("tenant", c.Lane)
	}
	whole := e.currentDelivery(backlog.Cursor{Destination: c.Destination})
	if c.Apart && whole != nil {
		others = whole.health
	}
	if whole != nil {
		d.raft.Drops = whole.raft.Drops
	}
	d.health = flow.NewHealth(d.raft.Logger, e.options.Now, others)
	if old != nil {
		d.health, d.idle = old.health, old.idle
	}
	if t == nil {
		return d
	}
	if old != nil && old.target != nil && old.target.URL != t.URL {
		d.health.NoteNewURL()
	}
	q := t.Queue
	d.limits = flow.Limits{
		Samples: q.MaxSamplesPerSend, Bytes: q.MaxBytesPerSend, Shards: q.MaxShards, HasBandwidth: q.MaxBytesPerSecond > 0,
		Timeout: t.RemoteTimeout, MinBackoff: q.MinBackoff, MaxBackoff: q.MaxBackoff, HasDeadline: q.deadline() > 0,
	}
	dest, _ := e.options.State.Destination(c.Destination)
	d.filter = &payload.Filter{
		Protocol: t.Protocol, Relabel: t.Relabel, AgeLimit: q.SampleAgeLimit, Clock: e.clock,
		WithoutExemplars: t.WithoutExemplars, WithoutHistograms: t.WithoutHistograms, WithoutMetadata: t.WithoutMetadata,
		HoldsAged: c.IsReplay() && slices.ContainsFunc(dest.Holds, func(h fsm.Hold) bool { return h.Replaying }),
	}
	if c.Apart { // a lane leaves most of a busy destination to the others
		q.MaxShards = max(q.MaxShards/4, 1)
	}
	d.pace, d.repeats = flow.NewPace(d.limits), t.newRepeats()
	if c.IsOvertaken() && whole != nil && whole.target == t { // it has the same samples, link and storage
		d.pace, d.repeats = whole.pace, whole.repeats
	}
	d.gate = flow.NewGate(q.MaxShards, d.pace, d.health)
	return d
}

// startOrStop starts the delivery if its destination may get requests, and stops it otherwise.
func (d *delivery) startOrStop(ctx context.Context, dest *fsm.Destination) {
	if state, why := d.whyIdle(dest); state != "" {
		d.stop(stopWithin)
		d.health.Set(state, why)
		d.idle = true
		return
	}
	if d.cursor.IsOvertaken() && dest.Overtaken()[0].Lane != d.cursor.Lane {
		return // the oldest part goes first
	}
	select {
	case <-d.done: // no goroutine is running, so one is started below
	default:
		return
	}
	if d.idle {
		d.idle = false
		d.gate.EndPauses()
		d.health.Set(Up, "")
	}
	sendCtx, cancelSends := context.WithCancel(ctx)
	running, end := context.WithCancelCause(sendCtx)
	done := make(chan struct{})
	d.done, d.end, d.cancelSends = done, end, cancelSends
	go func() {
		defer close(done)
		d.run(running, sendCtx)
	}()
}

// whyIdle returns the state of a destination to which nothing may be sent, and the reason. If the destination may get requests, the state
// is empty.
func (d *delivery) whyIdle(dest *fsm.Destination) (state, why string) {
	switch {
	case dest.Paused:
		return Paused, ""
	case d.target == nil:
		return Blocked, "not in the leader's configuration: put it back there, or forget it"
	case d.target.Positional && dest.URL != d.target.public:
		return Blocked, fmt.Sprintf("the backlog is for %s, but the leader's flag says %s: to send it there, replace the flag by a destination "+
			"with the name %[3]s in the file; to drop it, run `highlander destination forget %[3]s`", dest.URL, d.target.public, d.cursor.Destination)
	}
	return "", ""
}

// stop ends the delivery, waits for it, and closes the connections that are kept for the next request. A request that is in flight may go
// on for the given time.
func (d *delivery) stop(within time.Duration) {
	d.end(errSessionOver)
	timer := time.AfterFunc(within, d.cancelSends)
	<-d.done
	timer.Stop()
	d.cancelSends()
	if d.target != nil {
		d.target.client.Close()
	}
}

// run delivers until ctx ends. It returns when all goroutines of the delivery have ended.
func (d *delivery) run(ctx, sendCtx context.Context) {
	pauses := flow.Limits{MinBackoff: 100 * time.Millisecond, MaxBackoff: 5 * time.Second}
	for failures := 1; ctx.Err() == nil; failures++ {
		at, _, exists := d.cursor.Position(d.raft.State)
		if !exists {
			return // the destination was forgotten, or the tenant has caught up
		}
		err := d.runSession(ctx, sendCtx, at)
		if errors.Is(err, errOvertake) {
			d.overtake(ctx)
			err = errSessionOver
		}
		if errors.Is(err, errSessionOver) || errors.Is(err, plan.ErrCursorMoved) || errors.Is(err, send.ErrOnlyV1) {
			failures = 0
			continue
		}
		if ctx.Err() == nil && d.raft.Node.Lease() == nil {
			d.health.Set(Blocked, err.Error())
		}
		_ = flow.Sleep(ctx, pauses.Backoff(failures))
	}
}

// runSession delivers from the committed cursor on, until a part fails or ctx ends. After the end of ctx no new request
// begins. The end of sendCtx cancels the requests in flight.
func (d *delivery) runSession(ctx, sendCtx context.Context, at uint64) error {
	if err := d.raft.DiscardUncounted(sendCtx, d.cursor, at); err != nil {
		return err
	}
	log, sharesDatabase := d.egress.log, d.target.client.HasOwnTenant()
	var lanes *cursor.Lanes
	var deadline time.Duration // the batches of a lane have waited already
	if !d.cursor.Apart {
		deadline = d.target.Queue.deadline()
		lanes = &cursor.Lanes{Log: log, Destination: d.cursor.Destination, Delivers: d.delivers, SharesDatabase: sharesDatabase}
	}
	sendCtx, cancelSends := context.WithCancel(sendCtx)
	defer cancelSends()
	sender := send.New(sendCtx, send.Deps{
		Client: d.target.client, Limits: d.limits, Filter: d.filter, Pace: d.pace, Gate: d.gate, Health: d.health,
		Refused: d.refused, Repeats: d.repeats, Lanes: lanes, Raft: d.raft, Metrics: d.metrics, Logger: d.raft.Logger,
		Lookout: &probe.Lookout{Log: log, Cursor: d.cursor, Filter: d.filter, SharesDatabase: sharesDatabase},
	})
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	committing, stopCommitting := context.WithCancel(context.WithoutCancel(ctx))
	defer stopCommitting()
	committer, committed := cursor.NewCommitter(d.raft, d.cursor, at, lanes), make(chan error, 1)
	go func() {
		err := committer.Run(committing)
		fail(err)
		committed <- err
	}()
	running, ctx := errgroup.WithContext(ctx)
	running.Go(func() error {
		return plan.Run(ctx, plan.Deps{
			Log: log, Cursor: d.cursor, Filter: d.filter, Pace: d.pace, Health: d.health, Repeats: d.repeats, Lanes: lanes,
			Committer: committer, Now: d.raft.Now, OutOfOrderWindow: d.target.OutOfOrderWindow, Offer: sender.Offer, Tasks: running,
			Deadline: deadline, MayOvertake: func() bool { return d.reach() > 0 }, AwaitOvertaken: d.awaitOvertaken,
		}, at)
	})
	running.Go(func() error { return sender.RetryDeadLetters(ctx) })
	if d.target.NewestFirst && !d.cursor.Apart {
		running.Go(func() error {
			err := d.watchBacklog(ctx)
			if errors.Is(err, errOvertake) {
				time.AfterFunc(stopWithin, cancelSends)
			}
			return err
		})
	}
	err := running.Wait()
	committer.Close()
	defer time.AfterFunc(stopWithin, stopCommitting).Stop()
	return cmp.Or(<-committed, err)
}

// delivers says whether a lane of the destination has its samples accepted.
func (d *delivery) delivers(lane string) bool {
	own := d.egress.currentDelivery(backlog.LaneCursor(d.cursor.Destination, lane))
	return own != nil && own.health.IsAccepting()
}
