package main

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/refill"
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

// refilling is a run of that command.
type refilling struct {
	comparison
	period compare.Period
	result *refill.Outcome
}

func refillStorage(c *invocation) error {
	options, period, err := c.readComparisonFlags()
	if err != nil {
		return err
	}
	r := &refilling{comparison: comparison{invocation: c}, period: period}
	if err := r.run(options); err != nil {
		return c.printFailure(err)
	}
	if err := c.out.print(r.result, r.printResult); err != nil || r.result.Result == verify.Complete {
		return err
	}
	return errPrinted
}

func (r *refilling) run(options verify.Options) (err error) {
	if err := r.open(options, true); err != nil {
		return err
	}
	work := refill.New(refill.Options{
		Checker: r.checker, Period: r.period, Node: r.nodeClient().Client, Destination: r.destination,
		Now: r.now, Tick: r.watchInterval, ShowingTime: r.showingTime(), Waiting: r.waitingPrinter(), Progress: r.progressPrinter,
	})
	r.result = &work.Outcome
	if err := work.Compare(r.ctx); err != nil {
		return err
	}
	if !r.out.json {
		r.printReport(r.result.Before)
	}
	plans, err := work.Plan(r.ctx)
	if err != nil || len(plans) == 0 {
		return err
	}
	if err := r.confirmPlans(plans); err != nil {
		return err
	}
	ctx, restore := contextUntilSignal(r.ctx)
	defer restore()
	err = work.Send(ctx, plans)
	if err != nil && ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	if err != nil && r.result.Samples > 0 {
		return fmt.Errorf("%w\nthe cluster has taken %s; to go on, run the same command again", err, text.Count(r.result.Samples, "sample"))
	}
	return err
}

// confirmPlans says what would be sent, and asks.
func (r *refilling) confirmPlans(plans []*verify.Plan) error {
	var length time.Duration
	periods, estimate := 0, 0
	for _, plan := range plans {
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

func (r *refilling) printResult() {
	result := r.result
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
	if result.CutsGap {
		r.say("A gap reaches beyond --since or --until, so its rest stays in the cluster's list.")
	} else if result.ClosedGaps > 0 && len(result.PartlyRead) == 0 {
		r.say("The cluster's list of gaps no longer has these periods.")
	}
	for _, sentence := range result.PartlyRead {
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

// waitingPrinter returns a function that prints why nothing happens, now and then.
func (c *invocation) waitingPrinter() func(reason string) {
	var mu sync.Mutex
	last := c.now()
	return func(reason string) {
		mu.Lock()
		defer mu.Unlock()
		if c.now().Sub(last) >= progressEvery*c.watchInterval {
			last = c.now()
			fmt.Fprintln(c.errOut, escapeUnprintable(reason))
		}
	}
}
