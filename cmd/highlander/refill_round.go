package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/refill"
)

// refillRound is what the runs share that refill a group's gap at one destination after another.
type refillRound struct {
	isAtEveryDestination    bool
	visited                 []string // destinations
	isConfirmed, isDeclined bool     // the operator is asked only once
}

// destinationOutcome is the JSON output for one destination of a round.
type destinationOutcome struct {
	Destination string `json:"destination,omitempty"`
	Result      string `json:"result"`
	*refill.Outcome
	*runFailure
	Others []destinationOutcome `json:"others,omitempty"` // only in the outcome of the first destination
}

// overallResult returns the result of the first destination that is not complete, or else verify.Complete.
func (o destinationOutcome) overallResult() string {
	for _, outcome := range append([]destinationOutcome{o}, o.Others...) {
		if outcome.Result != verify.Complete {
			return outcome.Result
		}
	}
	return verify.Complete
}

// gapOutcome is the JSON output for one of several gaps.
type gapOutcome struct {
	Gap uint64 `json:"gap"`
	destinationOutcome
}

// refillEach refills several gaps, one after another. A failure does not stop the later gaps, unless the operator has
// declined or interrupted the refill.
func (c *invocation) refillEach(gaps []uint64) error {
	all := struct {
		Result string       `json:"result"` // of the first gap and destination that is not complete
		Gaps   []gapOutcome `json:"gaps"`
	}{Result: verify.Complete}
	var failures []error
	var incomplete []string
	for _, gap := range gaps {
		r, err := newRefillRun(c, gap)
		if err != nil {
			return err
		}
		if !c.out.json {
			c.say("Gap %d:", gap)
		}
		outcome, err := r.refill()
		if !c.out.json && outcome.runFailure != nil {
			c.say("Failed: %s.", outcome.Failure)
		}
		if !c.out.json {
			fmt.Fprintln(c.out)
		}
		all.Gaps = append(all.Gaps, gapOutcome{gap, outcome})
		if all.Result == verify.Complete {
			all.Result = outcome.overallResult()
		}
		if outcome.overallResult() != verify.Complete {
			incomplete = append(incomplete, fmt.Sprint("gap ", gap))
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("gap %d: %w", gap, err))
		}
		if r.round.isDeclined || errors.Is(err, errInterrupted) {
			break
		}
	}
	err := errors.Join(append(failures, c.out.print(all, func() {
		if len(incomplete) == 0 {
			c.say("The refill is complete for all %d gaps.", len(gaps))
		} else {
			c.say("The refill is not complete for %s.", humanize.List(incomplete))
		}
	}))...)
	if err != nil || len(incomplete) == 0 {
		return err
	}
	return errPrinted
}

// namesStorage reports whether the gap or a flag applies to only one destination.
func (r *refillRun) namesStorage() bool {
	return r.destination != "" || slices.ContainsFunc([]string{"query-url", "query.http-config", "tenant"}, r.IsSet)
}

// laterDestinations returns the destinations that the round has yet to visit after that of r.
func (r *refillRun) laterDestinations() []string {
	if !r.round.isAtEveryDestination {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.queryable), func(name string) bool {
		return name == r.destination || slices.Contains(r.round.visited, name)
	})
}

// runAtEveryDestination refills a group's gap at the default destination, and then at each other one that has a query
// URL and is missing a part of the gap. A failure at one destination does not stop the others.
func (r *refillRun) runAtEveryDestination() (destinationOutcome, error) {
	r.round.isAtEveryDestination = true
	err := r.run()
	if r.checker == nil { // the node or the servers cannot be read, which concerns all destinations
		return r.finish(err), err
	}
	first := r.finishVisit(err)
	failures := []error{err}
	for _, name := range r.laterDestinations() {
		if r.round.isDeclined || errors.Is(err, errInterrupted) {
			break
		}
		next := &refillRun{
			comparison: &comparison{invocation: r.invocation, destination: name, queryable: r.queryable},
			gap:        r.gap, round: r.round,
		}
		if err = next.runIfMissing(); errors.Is(err, errNotMissing) {
			continue
		}
		outcome := next.finishVisit(err)
		if err != nil {
			failures = append(failures, fmt.Errorf("destination %s: %w", humanize.Name(name), err))
		}
		first.Others = append(first.Others, outcome)
	}
	if failures[0] != nil && len(first.Others) > 0 {
		failures[0] = fmt.Errorf("destination %s: %w", humanize.Name(r.destination), failures[0])
	}
	if !r.out.json {
		r.printIncomplete(first)
	}
	return first, errors.Join(failures...)
}

// errNotMissing says that a destination has no open part of the gap.
var errNotMissing = errors.New("the gap is closed")

// runIfMissing refills what r.destination is missing of the group's gap: the parts that are still open for all
// destinations, and those that a refill at another destination has left to this one.
func (r *refillRun) runIfMissing() error {
	gap, all, err := r.readGap()
	if err != nil {
		return err
	}
	for i := range all {
		if g := &all[i]; g.Destination == r.destination && g.State == api.GapOpen && g.IsInheritedFrom(gap) {
			gap.Missing = append(gap.Missing, g.Missing...)
		}
	}
	if len(gap.Missing) == 0 {
		return errNotMissing
	}
	fresh, err := newRefillRun(r.invocation, r.gap)
	if err != nil {
		return err
	}
	r.options, r.period = fresh.options, fresh.period
	if err := r.takeScopeOf(gap); err != nil {
		return err
	}
	if !r.out.json {
		fmt.Fprintln(r.out)
		r.say("Destination %s:", humanize.Name(r.destination))
	}
	return r.run()
}

// finishVisit is finish for one destination of the round.
func (r *refillRun) finishVisit(err error) destinationOutcome {
	r.round.visited = append(r.round.visited, r.destination)
	outcome := r.finish(err)
	outcome.Destination = r.destination
	return outcome
}

// printIncomplete ends the output of a round of several destinations with those that are not complete.
func (r *refillRun) printIncomplete(first destinationOutcome) {
	var names []string
	for _, outcome := range append([]destinationOutcome{first}, first.Others...) {
		if outcome.Result != verify.Complete {
			names = append(names, outcome.Destination)
		}
	}
	if len(names) > 0 && len(first.Others) > 0 {
		fmt.Fprintln(r.out)
		r.say("The refill is not complete at %s.", humanize.Names(names))
	}
}
