package egress

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// stopWithin is how long a request in flight may go on when a delivery is to stop.
	stopWithin = time.Second
	// restartPause is the longest pause before a delivery goes on after an error of the log or the FSM.
	restartPause = 5 * time.Second
)

var (
	// errSessionOver ends a session that was asked to stop, or whose cursor was removed or moved. The next session begins at the cursor.
	errSessionOver = errors.New("the session is over")
	// errRereadBatches ends a session whose planned batches must be read from the log again: the destination speaks only
	// remote write 1.0.
	errRereadBatches = errors.New("the waiting batches must be read again")
)

// delivery sends the batches of the log to one destination while this node leads, in one session after the other. It remembers what the
// destination's answers have shown.
type delivery struct {
	cursorID
	*Options
	target         *target // nil: the leader's configuration file does not name the destination
	logger         *slog.Logger
	status         *deliveryStatus
	metrics        *metrics
	pace           *pace
	gate           *gate
	refused        *refusedSeries
	repeats        *repeats
	accepted       acceptances
	others         *delivery     // in the delivery of a lane: the delivery for all others
	newestProtocol atomic.Uint32 // the newest wire.Protocol that the destination accepts
	isAccepting    atomic.Bool   // the destination has accepted samples since its last failure
	// delivers says whether a lane has its samples accepted.
	delivers func(lane string) bool

	// startOrStop and stop use these fields for the goroutine that delivers, or for the last one that did.
	done        chan struct{}
	end         context.CancelCauseFunc // ends the goroutine when no request is in flight any more
	cancelSends context.CancelFunc      // ends the goroutine at once
	idle        bool                    // the destination may get no requests, and status has the reason
}

// newDelivery returns the delivery for a cursor. For a tenant's cursor, the argument others is the delivery that all other tenants share.
func newDelivery(c cursorID, t *target, o *Options, m *metrics, others *delivery) *delivery {
	log := o.Logger.With("destination", c.destination)
	if c.isReplay() {
		log = log.With("replay", true)
	} else if c.apart {
		log = log.With("tenant", c.tenant)
	}
	d := &delivery{
		cursorID: c, Options: o, target: t, logger: log, status: &deliveryStatus{log: log, now: o.Now, state: Up, since: o.Now()}, metrics: m,
		refused: &refusedSeries{now: o.Now, tenants: map[string]map[uint64]*refusedEntry{}},
		done:    make(chan struct{}), end: func(error) {}, cancelSends: func() {},
	}
	close(d.done)
	if t == nil {
		return d
	}
	d.pace = newPace(t.Queue, t.RemoteTimeout)
	d.gate = &gate{queue: t.Queue, most: t.Queue.MaxShards, room: d.pace.bytesInFlight, tenants: map[string]*pause{}}
	d.repeats = &repeats{configured: t.Repeats, tenants: map[string]repeatsResult{}}
	if c.apart { // a lane leaves most of a busy destination to the others
		d.others, d.gate.most = others, max(d.gate.most/4, 1)
	}
	d.newestProtocol.Store(uint32(t.Protocol))
	return d
}

// hasCursor says whether a tenant has a cursor of its own.
func (d *delivery) hasCursor(tenant string) bool {
	_, _, _, apart := d.State.Cursors(d.destination, tenant)
	return apart
}

// protocol returns the version of remote write in which requests are sent to the destination.
func (d *delivery) protocol() wire.Protocol { return wire.Protocol(d.newestProtocol.Load()) }

// oldestAllowedTime is the time of the oldest samples that may be sent.
func (d *delivery) oldestAllowedTime() int64 {
	if d.target.Queue.SampleAgeLimit <= 0 {
		return math.MinInt64
	}
	return d.Now().Add(-d.target.Queue.SampleAgeLimit).UnixMilli()
}

// startOrStop starts the delivery if its destination may get requests, and stops it otherwise.
func (d *delivery) startOrStop(ctx context.Context, dest *fsm.Destination) {
	if state, why := d.whyIdle(dest); state != "" {
		d.stop(stopWithin)
		d.status.set(state, why)
		d.idle = true
		return
	}
	select {
	case <-d.done: // no goroutine is running, so one is started below
	default:
		return
	}
	if d.idle {
		d.idle = false
		d.gate.endPauses()
		d.status.set(Up, "")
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
			"with the name %[3]s in the file; to drop it, run `highlander destination forget %[3]s`", dest.URL, d.target.public, d.destination)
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
	for failures := 1; ctx.Err() == nil; failures++ {
		at, _, there := d.cursorAndLimit(d.State)
		if !there {
			return // the destination was forgotten, or the tenant has caught up
		}
		err := d.runSession(ctx, sendCtx, at)
		if errors.Is(err, errSessionOver) || errors.Is(err, errRereadBatches) {
			failures = 0
			continue
		}
		if ctx.Err() == nil && d.Node.Lease() == nil {
			d.status.set(Blocked, err.Error())
		}
		_ = sleep(ctx, backoff(failures, 100*time.Millisecond, restartPause))
	}
}
