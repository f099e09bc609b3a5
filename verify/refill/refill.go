// Package refill implements the refill command. It sends the samples that are missing from a storage to the cluster,
// verifies the result, and closes the cluster's gaps. Package verify determines what is missing.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - batch: one remote write request with late samples.
package refill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// Options say what to refill, and through which node.
type Options struct {
	Checker     *verify.Checker
	Period      compare.Period
	Node        *apiclient.Client
	Destination string
	Gap         uint64 // the ID of the gap that the operator has named, or 0
	// AllowsPartial lets an unattended run send although a server of the group is down.
	AllowsPartial bool

	Now func() time.Time
	// Tick sets the pace at which the cluster is polled.
	Tick time.Duration
	// VisibilityDelay is how long a storage may need before queries return the samples that it has acknowledged.
	VisibilityDelay time.Duration
	// Waiting is called with the reason why the run is waiting. It is called often, and from several goroutines.
	Waiting func(reason string)
	// Progress returns the callback that receives the progress of an activity.
	Progress func(activity string) func(done float64)
}

// Outcome is what a run has done so far. Its JSON encoding is the machine-readable output of refill.
type Outcome struct {
	Result string `json:"result"`
	verify.Refilled
	Before     *verify.Report `json:"before"`
	After      *verify.Report `json:"after,omitempty"` // of the refilled periods
	ClosedGaps int            `json:"closed_gaps"`     // also those that were narrowed

	CutsGap bool `json:"-"` // a refilled gap reaches beyond the period
	// PartlyRead has a sentence for each group whose gaps stay open because not all its servers were named.
	PartlyRead []string `json:"-"`
	// Inherited has the open gaps that other destinations have inherited from the ones that this run has closed.
	Inherited []api.Gap `json:"-"`
}

// Run is one refill. Its steps are Compare, Plan and Send, and only the last one changes anything.
type Run struct {
	*Options
	Outcome Outcome
	cluster *cluster
	backlog verify.Backlog
	read    compare.Period // Period, extended back to where the losses of its gaps begin

	hasLostGap bool // see markLostGaps
	hasSentAll bool // all is sent but not yet known to be queryable, so no later run may send
}

// New returns a run that has not begun.
func New(o Options) *Run {
	c := newCluster(&o)
	return &Run{Options: &o, cluster: c, backlog: verify.Backlog{Destination: o.Destination, ReadStatus: c.readStatus, Now: o.Now, Tick: o.Tick}}
}

const earlierRefill = "Waiting for an earlier refill"

// Compare waits for the samples of earlier refills, and verifies the period. If the loss of a gap begins before the
// period, as for series whose timestamps lag, it verifies again from that earlier time. The report is in
// Outcome.Before.
func (r *Run) Compare(ctx context.Context) error {
	if err := r.Checker.CheckTenants(); err != nil {
		return err
	}
	if err := r.cluster.awaitDelivery(ctx, earlierRefill); err != nil {
		return err
	}
	gaps, err := r.cluster.listGaps(ctx)
	if err != nil {
		return err
	}
	r.Period = withWholeGaps(r.Period, missingIn(gaps, r.Gap))
	r.read = r.Period
	if err := r.compareOnce(ctx); err != nil {
		return err
	}
	r.read.From = r.Checker.FindLossStart(r.Period, r.gapsInPeriod(gaps))
	if r.read == r.Period {
		return nil
	}
	return r.compareOnce(ctx)
}

// gapsInPeriod returns a function that lists the missing parts of a group's gaps that overlap the period.
func (r *Run) gapsInPeriod(gaps []api.Gap) func(tenant, group string) []compare.Period {
	return func(tenant, group string) []compare.Period {
		missing := missingIn(verify.GapsOf(gaps, r.Destination, tenant, group), r.Gap)
		return slices.DeleteFunc(missing, func(p compare.Period) bool { return !p.Overlaps(r.Period) })
	}
}

// compareOnce verifies r.read, and stores the report as the state before the refill.
func (r *Run) compareOnce(ctx context.Context) error {
	scope, err := r.scopeOf(ctx, r.read, "Comparing")
	if err != nil {
		return err
	}
	report, err := r.Checker.Verify(ctx, scope) // what seems to be missing is compared again
	if err != nil {
		return err
	}
	gaps, err := r.cluster.listGaps(ctx)
	if err != nil {
		return err
	}
	r.markLostGaps(report, gaps)
	r.Outcome.Before = report
	r.Outcome.Result = report.Result
	return nil
}

// markLostGaps fails a report if highlander has caused a gap in the period, and the group's servers no longer have it.
func (r *Run) markLostGaps(report *verify.Report, gaps []api.Gap) {
	gapsOf := r.gapsInPeriod(slices.DeleteFunc(gaps, func(g api.Gap) bool { return g.Cause == fsm.CauseSilent }))
	for i := range report.NotCompared {
		g := &report.NotCompared[i]
		if !g.HasNoSamples || len(gapsOf(g.Tenant, g.Name)) == 0 {
			continue
		}
		g.Reason += ". Its gaps in this period stay open"
		r.hasLostGap = true
		if report.Result == verify.Complete {
			report.Result = verify.Failed
		}
	}
}

// Plan returns the periods to read: those in which the comparison found missing samples, and those that the cluster
// lists as gaps. A gap is read even if nothing was found missing in it, because the comparison may have checked only
// some series. Plan fails unless the storage accepts samples of that age.
func (r *Run) Plan(ctx context.Context) ([]*verify.Plan, error) {
	gaps, err := r.cluster.listGaps(ctx)
	if err != nil {
		return nil, err
	}
	plans := r.Checker.Plan(r.Outcome.Before, r.read, func(tenant, group string) []compare.Period {
		return append(r.gapsInPeriod(gaps)(tenant, group), r.undecidedHoles(tenant, group)...)
	})
	for _, plan := range plans {
		if err := r.cluster.checkWindow(ctx, plan.Tenant, time.UnixMilli(plan.Oldest)); err != nil {
			return nil, err
		}
	}
	return plans, nil
}

// scopeOf returns the scope for a comparison of period, with the cluster's current gaps and the destination's current
// backlog. activity names the step in the progress output.
func (r *Run) scopeOf(ctx context.Context, period compare.Period, activity string) (verify.Scope, error) {
	gaps, err := r.cluster.listGaps(ctx)
	if err != nil {
		return verify.Scope{}, err
	}
	scope := verify.Scope{Period: period, Backlog: r.backlog.PeriodsOf, Progress: r.Progress(activity)}
	scope.Gaps = func(tenant, group string) absence.Gaps {
		described := verify.DescribeGaps(verify.GapsOf(gaps, r.Destination, tenant, group), r.Gap)
		described.Requested = r.Period
		described.IsUnattended = r.cluster.isUnattended
		return described
	}
	if err := r.backlog.Update(ctx, period); err != nil {
		return scope, err
	}
	scope.Buffers, err = r.Checker.FindBuffers(ctx, scope, &r.backlog, r.Node)
	return scope, err
}

// awaitBacklog waits until no samples of the plans' periods are in transit, and returns the scope at that point. A hole
// cannot be filled while its samples may still arrive, and late samples would have to wait for those anyway.
func (r *Run) awaitBacklog(ctx context.Context, plans []*verify.Plan) (verify.Scope, error) {
	wait := r.newWait(r.Tick / 2)
	for {
		if err := r.cluster.awaitDelivery(ctx, earlierRefill); err != nil {
			return verify.Scope{}, err
		}
		scope, err := r.scopeOf(ctx, r.read, "Sending")
		if err != nil {
			return scope, err
		}
		reason := r.explainTransit(scope, plans)
		if reason == "" {
			return scope, fetch.Pause(ctx, r.VisibilityDelay)
		}
		if err := r.pauseForTransit(ctx, wait, bufferOf(scope, plans), reason); err != nil {
			return scope, err
		}
	}
}

// Send carries out the plans, verifies their periods, and closes the gaps that are now filled. A plan
// contains only periods. The samples to send come from a new comparison, made under the lease after all
// earlier late samples have arrived.
func (r *Run) Send(ctx context.Context, plans []*verify.Plan) error {
	release, err := r.cluster.holdLease(ctx, plans)
	if err != nil {
		return err
	}
	defer release()
	return r.sendWith(ctx, plans, r.cluster.send)
}

// sendWith carries out the plans, and passes each batch to send. The caller must have called holdLease. It waits for
// samples in transit, sends the fills, waits for their delivery, verifies again, and closes the gaps. It closes none if
// the cluster has rejected samples, or if the destination has lost some and samples are still missing. It sets
// hasSentAll once the cluster has all fills, because another attempt could then store them twice.
func (r *Run) sendWith(ctx context.Context, plans []*verify.Plan, send verify.Send) error {
	scope, err := r.awaitBacklog(ctx, plans)
	if err != nil {
		return err
	}
	lostBefore, err := r.cluster.countLost(ctx)
	if err != nil {
		return err
	}
	if r.Outcome.Refilled, err = r.Checker.Refill(ctx, scope, plans, send); err != nil {
		return err
	}
	r.hasSentAll = r.Outcome.Samples > 0
	if err := r.cluster.awaitDelivery(ctx, "The cluster has all samples"); err != nil {
		return err
	}
	if err := r.awaitCentral(ctx, plans); err != nil {
		return err
	}
	lost, err := r.cluster.countLost(ctx)
	if err != nil {
		return err
	}
	if err := r.verifyAgain(ctx, verify.SpanOf(plans), lost > lostBefore); err != nil {
		return err
	}
	if _, isMissing := r.Outcome.After.Span(compare.Missing); isMissing && lost > lostBefore {
		return fmt.Errorf("during this run, %s has refused or dropped %s, so no gap was closed; `highlander status` shows why",
			r.Destination, humanize.Count(lost-lostBefore, "sample"))
	}
	if err := r.cluster.errRejected(); err != nil {
		return err
	}
	return r.closeGaps(ctx, plans)
}

// verifyAgain verifies the refilled span, retrying to give the storage time to make the samples queryable. hasLost
// means that the destination has lost samples in the meantime. They may belong to this run or to live series, and only
// a comparison of all series can tell which.
//
// It sets Outcome.After and Outcome.Result. The result also reflects faults other than Missing that the first
// comparison found outside span, and samples that were withheld because rules or labels seem to have changed.
func (r *Run) verifyAgain(ctx context.Context, span compare.Period, hasLost bool) error {
	check := r.Checker.Verify
	if hasLost {
		check = r.Checker.VerifyAll
	}
	const attempts = 4
	for attempt := range attempts {
		scope, err := r.scopeOf(ctx, span, "Comparing")
		if err != nil {
			return err
		}
		if err := fetch.Pause(ctx, time.Duration(attempt)*r.VisibilityDelay); err != nil {
			return err
		}
		if r.Outcome.After, err = check(ctx, scope); err != nil {
			return err
		}
		_, isMissing := r.Outcome.After.Span(compare.Missing, compare.Waiting)
		_, isAbsent := r.Outcome.After.Span(compare.Absent)
		mayStillAppear := isMissing || isAbsent && r.Outcome.Absent == 0
		if !mayStillAppear || r.Outcome.Samples == 0 {
			break
		}
	}
	r.Outcome.Result = r.Outcome.After.Result
	for _, kind := range compare.Faults {
		found, isFound := r.Outcome.Before.Span(kind)
		remains := isFound && kind != compare.Missing && !span.Contains(found)
		if remains && r.Outcome.Result != verify.Findings {
			r.Outcome.Result = verify.ResultOf(kind)
		}
	}
	isUnchecked := func(g *verify.GroupReport) bool { return g.Result != verify.Complete && r.Outcome.After.Skips(g.ID()) }
	lacksGroup := r.hasLostGap || len(r.Outcome.Before.Unstored()) > 0 || slices.ContainsFunc(r.Outcome.Before.Groups, isUnchecked)
	if r.Outcome.Result == verify.Complete && lacksGroup {
		r.Outcome.Result = verify.Failed
	}
	if r.Outcome.Absent+r.Outcome.UnderOtherLabels > 0 {
		r.Outcome.Result = verify.Findings
	}
	return nil
}
