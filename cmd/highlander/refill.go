package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/verify"
)

func refillCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "refill", Usage: "send what the Prometheus servers have and the storage lacks",
		Description: "Run it on a node. It compares as verify does, and asks. Then it reads all series of the missing periods, and\n" +
			"hands what fills their holes to the cluster, which delivers it like a backlog. The storage must accept samples\n" +
			"of that age. After an interruption, run it again: it sends nothing twice.",
		Flags: adminFlags(append(comparisonFlags(), yesFlag(), wideFlag(), &cli.BoolFlag{
			Name: "rules-unchanged", Usage: "also send the series that the storage never had, although it has their scrapes",
		})...),
		Action: p.action(refillStorage),
	}
}

// refillResult is the output of refill for programs.
type refillResult struct {
	Result string `json:"result"`
	verify.Refilled
	Before     *verify.Report `json:"before"`
	After      *verify.Report `json:"after,omitempty"` // of the refilled periods
	ClosedGaps int            `json:"closed_gaps"`     // also those that were narrowed
}

// refill is a run of that command.
type refill struct {
	comparison
	late    *lateClient
	period  compare.Period
	result  refillResult
	cutsGap bool // a refilled gap reaches beyond the period
	// partlyRead has a sentence for each group whose gaps stay open because not all its servers were named.
	partlyRead []string
}

func refillStorage(c *invocation) error {
	options, period, err := c.readComparisonFlags()
	if err != nil {
		return err
	}
	r := &refill{comparison: comparison{invocation: c}, period: period}
	if err := r.run(options); err != nil {
		return c.printFailure(err)
	}
	if err := c.out.print(r.result, r.printResult); err != nil || r.result.Result == verify.Complete {
		return err
	}
	return errPrinted
}

const earlierRefill = "An earlier refill is on its way"

func (r *refill) run(options verify.Options) (err error) {
	if err := r.open(options, true); err != nil {
		return err
	}
	r.late = newLateClient(r.invocation, r.destination)
	if err := r.late.awaitDelivery(earlierRefill); err != nil {
		return err
	}
	if r.result.Before, err = r.verify(r.period, 0); err != nil { // what seems to be missing is compared again
		return err
	}
	r.result.Result = r.result.Before.Result
	if !r.out.json {
		r.printReport(r.result.Before)
	}
	plans, err := r.plan()
	if err != nil || len(plans) == 0 {
		return err
	}
	if err := r.confirmPlans(plans); err != nil {
		return err
	}
	ctx, restore := contextUntilSignal(r.ctx)
	defer restore()
	r.ctx = ctx
	err = r.sendAndVerify(plans)
	if err != nil && ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	if err != nil && r.result.Samples > 0 {
		return fmt.Errorf("%w\nthe cluster has taken %s; to go on, run the same command again", err, text.Count(r.result.Samples, "sample"))
	}
	return err
}

// plan returns the periods to read: those in which the comparison misses something, and those that the cluster knows as
// gaps. A sample of the series may not show the latter.
func (r *refill) plan() ([]*verify.Plan, error) {
	gaps, err := r.late.listGaps()
	if err != nil {
		return nil, err
	}
	return r.checker.Plan(r.result.Before, r.period, func(tenant, group string) []compare.Period {
		return missingIn(gapsOf(gaps, r.destination, tenant, group))
	}), nil
}

// confirmPlans checks that the storage takes samples of that age, and asks.
func (r *refill) confirmPlans(plans []*verify.Plan) error {
	var length time.Duration
	periods, estimate := 0, 0
	for _, plan := range plans {
		if err := r.late.checkWindow(plan.Tenant, time.UnixMilli(plan.Oldest)); err != nil {
			return err
		}
		for _, p := range plan.Periods {
			length += time.Duration(p.To-p.From) * time.Millisecond
		}
		periods += len(plan.Periods)
		estimate += plan.Estimate
	}
	amount := "about " + text.Count(estimate, "sample")
	if estimate == 0 {
		amount = "what the storage lacks of the cluster's gaps"
	}
	return r.confirm("This reads all series of %s (%s in all), and sends %s to %s.", text.Count(periods, "period"),
		text.Duration(length), amount, r.destination)
}

// awaitBacklog returns a scope in which nothing of the plans' periods is on its way. A hole among samples that may still
// arrive cannot be filled, and late samples would wait for those anyway.
func (r *refill) awaitBacklog(plans []*verify.Plan) (verify.Scope, error) {
	for {
		if err := r.late.awaitDelivery(earlierRefill); err != nil {
			return verify.Scope{}, err
		}
		scope, err := r.scopeOf(r.period, "Sending")
		if err != nil {
			return scope, err
		}
		if !slices.ContainsFunc(plans, func(p *verify.Plan) bool { return p.Awaits(scope) }) {
			return scope, r.pause(r.showingTime())
		}
		r.late.sayWaiting("Waiting: live samples of these periods may still be on their way to %s; `highlander status` shows "+
			"how far they have got, and --until leaves them out", r.destination)
		if err := r.pause(r.watchInterval / 2); err != nil {
			return scope, err
		}
	}
}

func (r *refill) sendAndVerify(plans []*verify.Plan) error {
	scope, err := r.awaitBacklog(plans)
	if err != nil {
		return err
	}
	lostBefore, err := r.late.countLost()
	if err != nil {
		return err
	}
	if r.result.Refilled, err = verify.Refill(r.ctx, scope, plans, r.late.send); err != nil {
		return err
	}
	if err := r.late.awaitDelivery("All is handed over"); err != nil {
		return err
	}
	lost, err := r.late.countLost()
	if err != nil {
		return err
	}
	if err := r.verifyAgain(verify.SpanOf(plans), lost > lostBefore); err != nil {
		return err
	}
	if lost > lostBefore {
		return fmt.Errorf("meanwhile %s has not stored %s, so no gap was closed; `highlander status` shows why",
			r.destination, text.Count(lost-lostBefore, "sample"))
	}
	if err := r.late.errRejected(); err != nil {
		return err
	}
	return r.closeGaps(plans)
}

// verifyAgain gives the storage some time to show the samples.
func (r *refill) verifyAgain(span compare.Period, isHopeless bool) (err error) {
	const attempts = 4
	for attempt := range attempts {
		if r.result.After, err = r.verify(span, time.Duration(attempt)*r.showingTime()); err != nil {
			return err
		}
		_, isMissing := r.result.After.Span(compare.Missing, compare.Waiting)
		_, isAbsent := r.result.After.Span(compare.Absent)
		mayStillShow := isMissing || isAbsent && r.result.Absent == 0
		if !mayStillShow || isHopeless || r.result.Samples == 0 {
			break
		}
	}
	r.result.Result = r.result.After.Result
	for _, kind := range []compare.Kind{compare.Waiting, compare.Absent, compare.Twice, compare.FalseReset} {
		found, isFound := r.result.Before.Span(kind)
		if isFound && (found.From < span.From || found.To > span.To) && r.result.Result != verify.Findings {
			r.result.Result = verify.ResultOf(kind)
		}
	}
	if r.result.Absent > 0 {
		r.result.Result = verify.Findings
	}
	return nil
}

// closeGaps closes the gaps of the periods that the servers have, and that the storage now shows. A server that was not
// read may have other targets, so the gaps of its group stay open.
func (r *refill) closeGaps(plans []*verify.Plan) error {
	gaps, err := r.late.listGaps()
	if err != nil {
		return err
	}
	doc, err := r.readReplicatedState()
	if err != nil {
		return err
	}
	for _, plan := range plans {
		own := gapsOf(gaps, r.destination, plan.Tenant, plan.Group)
		if sending := groupIn(&doc, plan.Tenant, plan.Group).SendingSources(r.now()); len(sending) > plan.Servers {
			if len(missingIn(own)) > 0 {
				r.partlyRead = append(r.partlyRead, describePartlyRead(plan, sending))
			}
			continue
		}
		for _, p := range plan.Refilled() {
			if r.result.After.Lacks(plan.Tenant, plan.Group, p) {
				continue
			}
			closable, cutsGap := closablePart(p, r.period, own)
			r.cutsGap = r.cutsGap || cutsGap
			if closable.From >= closable.To {
				continue
			}
			closed, err := r.late.closeGap(plan.Tenant, plan.Group, closable)
			if err != nil {
				return err
			}
			r.result.ClosedGaps += closed
		}
	}
	return nil
}

func (r *refill) printResult() {
	result := &r.result
	if result.After == nil {
		r.say("There is nothing to send.")
		r.printAdvice(result.Before, "")
		return
	}
	r.say("Sent %s to %s.", text.Count(result.Samples, "sample"), r.destination)
	if result.Absent > 0 {
		r.say("Did not send %s of series that the storage never had, such as %s: the rules seem to have changed since. If "+
			"they have not, add --rules-unchanged.", text.Count(result.Absent, "sample"), result.AbsentExample)
	}
	fmt.Fprintln(r.out)
	r.printReport(result.After)
	if r.cutsGap {
		r.say("A gap reaches beyond --since or --until, so its rest stays in the cluster's list.")
	} else if result.ClosedGaps > 0 && len(r.partlyRead) == 0 {
		r.say("The cluster's list of gaps no longer has these periods.")
	}
	for _, sentence := range r.partlyRead {
		r.say("%s", sentence)
	}
	isMissing := func(g *verify.GroupReport) bool { return g.MissingEstimate > 0 }
	switch {
	case slices.ContainsFunc(result.After.Groups, isMissing):
		r.say("The storage does not show all that it has confirmed. Check that --query-url reads what %s writes, and the "+
			"storage's retention, deduplication and log.", r.destination)
	case result.After.Result != verify.Complete || result.Result == verify.Complete:
		r.printAdvice(result.After, "")
	default:
		r.say("The holes are filled. The other findings remain.")
	}
}

func (c *invocation) pause(d time.Duration) error {
	select {
	case <-c.ctx.Done():
		return c.ctx.Err()
	case <-time.After(d):
		return nil
	}
}
