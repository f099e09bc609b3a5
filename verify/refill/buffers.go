package refill

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
)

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
