package refill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

const (
	// waitMax is how long a run waits for something that makes no progress.
	waitMax = 30 * time.Minute
	// failingMax is how long an unattended run waits for a destination that is failing. It may hold the lease that the
	// refill of another destination needs.
	failingMax = time.Minute
)

// wait is one wait of a run, with its deadline.
type wait struct {
	options *Options
	step    time.Duration
	since   time.Time // the beginning, or the last progress
}

// newWait starts a wait that polls every step, and gives up after waitMax without progress.
func (o *Options) newWait(step time.Duration) *wait {
	return &wait{options: o, step: step, since: o.Now()}
}

// recordProgress restarts the wait's deadline, because what the run is waiting for has advanced.
func (w *wait) recordProgress() { w.since = w.options.Now() }

// lasted returns how long the run has waited without progress.
func (w *wait) lasted() time.Duration { return w.options.Now().Sub(w.since) }

// pause reports why the run is waiting, and sleeps for one step. It returns an error once the deadline has passed.
func (w *wait) pause(ctx context.Context, reason string) error {
	if w.lasted() >= waitMax {
		return stopError{api.RefillAwaitsDelivery, fmt.Errorf("gave up after %s. %s", humanize.Duration(waitMax), reason)}
	}
	w.options.Waiting(reason)
	return fetch.Pause(ctx, w.step)
}

// bufferOf returns the buffer that may hold samples of the plans' periods, or "".
func bufferOf(scope verify.Scope, plans []*verify.Plan) verify.Buffer {
	for _, plan := range plans {
		for _, p := range plan.Periods {
			if buffer := scope.Buffers.Holding(fsm.GroupID{Tenant: plan.Tenant, Name: plan.Group}, p); buffer != "" {
				return buffer
			}
		}
	}
	return ""
}

// undecidedHoles returns the holes that end at the backlog of a stalled destination. The later scrapes that could prove
// them lost are in that backlog, so the run waits for it, and then compares again.
func (r *Run) undecidedHoles(tenant, group string) (holes []compare.Period) {
	if !r.backlog.IsStalled() {
		return nil
	}
	for _, g := range r.Outcome.Before.Groups {
		for _, f := range g.Findings {
			if g.Tenant == tenant && g.Name == group && f.Buffer == verify.UnknownBuffer {
				holes = append(holes, verify.PeriodOf(api.Period{From: f.From, To: f.To}))
			}
		}
	}
	return holes
}

// explainTransit says where samples of the plans' periods may be in transit. It returns "" if none are.
func (r *Run) explainTransit(scope verify.Scope, plans []*verify.Plan) string {
	switch bufferOf(scope, plans) {
	case verify.Central:
		return fmt.Sprintf("Waiting: %s is a highlander, and may still hold samples of these periods, because "+
			"one of its destinations has not received them or because it is not responding; run `highlander status` "+
			"there, and if they will never reach this storage, add --assume-lost", r.Destination)
	case verify.UnknownBuffer:
		if r.backlog.IsStalled() {
			return r.explainBacklog()
		}
		return fmt.Sprintf("Waiting: the storage does not show the latest scrapes that %s has acknowledged, so a buffer may "+
			"still hold them; if they are certainly lost, add --assume-lost", r.Destination)
	}
	if !slices.ContainsFunc(plans, func(p *verify.Plan) bool { return p.Awaits(scope) }) {
		return ""
	}
	return r.explainBacklog()
}

func (r *Run) explainBacklog() string {
	return fmt.Sprintf("Waiting: live samples of these periods may still be on their way to %s%s; `highlander status` shows "+
		"the progress, and --until can exclude them", r.Destination, r.backlog.DeadlineText())
}

// pauseForTransit waits for one step. An unattended run soon gives up on a buffer, and the leader retries it later.
func (r *Run) pauseForTransit(ctx context.Context, w *wait, buffer verify.Buffer, reason string) error {
	w.step = r.Tick / 2
	if buffer != "" {
		w.step = 2 * r.Tick // each poll crosses the link
		if r.cluster.isUnattended && w.lasted() >= failingMax {
			return stopError{api.RefillAwaitsDelivery, errors.New(reason)}
		}
	}
	return w.pause(ctx, reason)
}

// awaitCentral waits until a central highlander has passed the refilled samples on to the storage.
func (r *Run) awaitCentral(ctx context.Context, plans []*verify.Plan) error {
	wait := r.newWait(r.Tick)
	for r.hasSentAll {
		scope, err := r.scopeOf(ctx, verify.SpanOf(plans), "Sending")
		if err != nil || bufferOf(scope, plans) != verify.Central {
			return err
		}
		if err := r.pauseForTransit(ctx, wait, verify.Central, r.explainTransit(scope, plans)); err != nil {
			return err
		}
	}
	return nil
}
