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

// namesStorage reports whether the gap or a flag applies to only one destination.
func (r *refillRun) namesStorage() bool {
	return r.destination != "" || slices.ContainsFunc([]string{"query-url", "query.http-config", "tenant"}, r.IsSet)
}

// laterDestinations returns the destinations that the round has yet to visit after that of r.
func (r *refillRun) laterDestinations() []string {
	if r.round == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.queryable), func(name string) bool {
		return name == r.destination || slices.Contains(r.round.visited, name)
	})
}

// runAtEveryDestination refills a group's gap at the default destination, and then at each other one that has a query
// URL and is missing a part of the gap. A failure at one destination does not stop the others.
func (r *refillRun) runAtEveryDestination() error {
	r.round = &refillRound{}
	err := r.run()
	if r.checker == nil { // the node or the servers cannot be read, which concerns all destinations
		return r.printFailure(err)
	}
	first := r.finishVisit(err)
	failures := []error{err}
	isComplete := first.Result == verify.Complete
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
		isComplete = isComplete && outcome.Result == verify.Complete
	}
	if failures[0] != nil && len(first.Others) > 0 {
		failures[0] = fmt.Errorf("destination %s: %w", humanize.Name(r.destination), failures[0])
	}
	if err := errors.Join(append(failures, r.out.print(first, func() { r.printIncomplete(first) }))...); err != nil || isComplete {
		return err
	}
	return errPrinted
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
	fresh, err := newComparison(r.invocation)
	if err != nil {
		return err
	}
	r.options, r.period = fresh.options, fresh.period
	if err := errors.Join(r.readFlags(), r.takeScopeOf(gap)); err != nil {
		return err
	}
	if !r.out.json {
		fmt.Fprintln(r.out)
		r.say("Destination %s:", humanize.Name(r.destination))
	}
	return r.run()
}

// finishVisit prints the result of a run that has ended with err, and returns it for the JSON output.
func (r *refillRun) finishVisit(err error) destinationOutcome {
	r.round.visited = append(r.round.visited, r.destination)
	if err != nil {
		return destinationOutcome{Destination: r.destination, Result: verify.Failed, runFailure: r.newFailure(err)}
	}
	if !r.out.json {
		r.printResult()
	}
	return destinationOutcome{Destination: r.destination, Result: r.result.Result, Outcome: r.result}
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
