package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/prometheus/common/model"
	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
)

const (
	// sampleBudget is the number of samples that a run checks beside `up`, if its period is short. Of a long one it checks
	// hourBudgetMin an hour.
	sampleBudget  = 2_000_000
	hourBudgetMin = 100_000
	// doubtsMax is the number of instances for which a window looks at all series, before it calls a standby's scrapes
	// missing. If there are more, the hole is not one that the values of a few targets explain.
	doubtsMax = 10
)

// Verify compares the storage with the servers. It returns an error if there is nothing to compare.
func (c *Checker) Verify(ctx context.Context, scope Scope) (*Report, error) {
	report := &Report{From: timeOf(scope.Period.From), To: timeOf(scope.Period.To), Storage: c.groups[0].storage.Name()}
	meter := newMeter(scope, int64(len(c.groups))*(scope.Period.To-scope.Period.From))
	for _, g := range c.groups {
		if err := g.findInStorage(ctx, scope.Period); err != nil {
			return nil, err
		}
		t := newTally(g)
		err := g.newWalk(scope).windows(ctx, scope.Period, func(w *window) error {
			defer meter.pass(w.period)
			t.noteServers(w)
			if len(g.options.Selectors) > 0 {
				return w.sweep(ctx, sweep{selectors: g.options.Selectors, use: t.use, progress: meter.within(w.period)})
			}
			length := w.period.To - w.period.From
			budget := max(sampleBudget*length/(scope.Period.To-scope.Period.From), hourBudgetMin*length/hour)
			return w.checkUpAndSample(ctx, t, int(budget))
		})
		if err == nil {
			err = g.explainEmpty(t)
		}
		if err != nil {
			return nil, err
		}
		report.Groups = append(report.Groups, t.report())
	}
	report.Result = report.judge()
	return report, nil
}

// explainEmpty returns an error if the comparison had nothing on one side.
func (g *group) explainEmpty(t *tally) error {
	switch {
	case t.checked.UpSamples+t.checked.OtherSamples == 0 && len(g.options.Selectors) > 0:
		return fmt.Errorf("nothing to compare: in this period, no series that %s sends matches --match", g.servers[0].Name())
	case t.checked.UpSamples+t.checked.OtherSamples == 0:
		return fmt.Errorf("nothing to compare: %s has no samples of this period that its rules would send; check --since, "+
			"--until and the server's retention", g.servers[0].Name())
	case g.isInStorage || t.isInStorage || len(t.periods[compare.Waiting]) > 0:
		return nil
	}
	tenant, advice := "without a tenant", "check --query-url and --tenant"
	if g.queryTenant != "" {
		tenant = "for the tenant " + text.Name(g.queryTenant)
	}
	if t.foreign != "" {
		advice = fmt.Sprintf("it has %s instead. If a label is removed on the way, name it with --replica-label; if a node "+
			"relabels, name the node with --storage.path", t.foreign)
	}
	return fmt.Errorf("nothing to compare: asked %s, %s has none of the series of %s, such as %s, neither in this period "+
		"nor now; %s", tenant, g.storage.Name(), g.servers[0].Name(), t.example, advice)
}

func instanceOf(s *compare.Series) string { return s.Own.Get(model.InstanceLabel) }

// checkUpAndSample checks every `up` of the window, and all series of as many instances as the budget allows.
func (w *window) checkUpAndSample(ctx context.Context, t *tally, budget int) error {
	ofUps := w.compare(w.period, w.ups.Period, w.ups.Servers, w.ups.Stored)
	t.countUps(ofUps)
	isWhole := map[string]bool{} // the verdict on all series of an instance replaces that on its `up`
	for _, instance := range doubtsOf(ofUps) {
		isWhole[instance] = true
		if err := w.compareWhole(ctx, slice{instances: []string{instance}, period: w.period}, t.use); err != nil {
			return err
		}
	}
	rest, err := w.sampleOrder(ctx)
	if err != nil {
		return err
	}
	rest = slices.DeleteFunc(rest, func(instance string) bool { return isWhole[instance] })
	for size := 1; budget > 0 && len(rest) > 0; {
		s := slice{instances: rest[:min(size, len(rest))], period: w.period, isBounded: true}
		result, err := w.compareSlice(ctx, s)
		if errors.Is(err, fetch.ErrTooMuch) && len(s.instances) > 1 {
			size = len(s.instances) / 2
			continue
		}
		if errors.Is(err, fetch.ErrTooMuch) {
			result, err = w.compareEnd(ctx, s)
			budget -= hourBudgetMin
			t.checked.IsEverySeries = false
		} else {
			for _, instance := range s.instances {
				isWhole[instance] = true
			}
		}
		if err != nil {
			return err
		}
		t.add(result)
		rest, budget = rest[len(s.instances):], budget-result.Samples
		size = max(min(w.size.get(), budget*len(s.instances)/max(result.Samples, 1)), 1)
	}
	t.checked.IsEverySeries = t.checked.IsEverySeries && len(rest) == 0
	t.addFindings(slices.DeleteFunc(ofUps.Findings, func(f compare.Finding) bool { return isWhole[instanceOf(f.Series)] }))
	return nil
}

// compareEnd compares the last minute of an instance that is too large for a sample, or nothing if even that is. It
// leaves `up` to the comparison of the whole window.
func (w *window) compareEnd(ctx context.Context, s slice) (compare.Result, error) {
	s.period.From = max(s.period.From, s.period.To-minute)
	result, err := w.compareSlice(ctx, s)
	if errors.Is(err, fetch.ErrTooMuch) {
		return compare.Result{}, nil
	}
	result.Findings = slices.DeleteFunc(result.Findings, func(f compare.Finding) bool { return isUpSeries(f.Series) })
	return result, err
}

func isUpSeries(s *compare.Series) bool { return s.Own.Get(model.MetricNameLabel) == "up" }

func doubtsOf(ofUps compare.Result) []string {
	instances := map[string]bool{}
	for _, f := range ofUps.Findings {
		if f.IsDoubtful {
			instances[instanceOf(f.Series)] = true
		}
	}
	if len(instances) > doubtsMax {
		return nil
	}
	return slices.Sorted(maps.Keys(instances))
}

// sampleOrder returns all instances, one of each job in turn. Each hour has another order.
func (w *window) sampleOrder(ctx context.Context) ([]string, error) {
	others, ofTargets, err := w.instances(ctx)
	if err != nil {
		return nil, err
	}
	jobOf := map[string]string{}
	for _, list := range w.ups.Servers {
		for i := range list {
			jobOf[instanceOf(&list[i])] = list[i].Own.Get(model.JobLabel)
		}
	}
	salt := strconv.FormatInt(w.period.From/hour, 10)
	shuffled := func(a, b string) int { return cmp.Compare(xxh3.HashString(salt+a), xxh3.HashString(salt+b)) }
	all := append(others, ofTargets...)
	slices.SortFunc(all, shuffled)
	turn, taken := map[string]int{}, map[string]int{}
	for _, instance := range all {
		turn[instance] = taken[jobOf[instance]]
		taken[jobOf[instance]]++
	}
	slices.SortFunc(all, func(a, b string) int { return cmp.Or(turn[a]-turn[b], shuffled(jobOf[a], jobOf[b])) })
	return all, nil
}

// meter turns the periods that are done into a part of the whole work.
type meter struct {
	report      func(done float64)
	done, total int64
}

func newMeter(scope Scope, total int64) *meter {
	if scope.Progress == nil {
		return &meter{report: func(float64) {}, total: total}
	}
	return &meter{report: scope.Progress, total: total}
}

func (m *meter) within(p compare.Period) func(float64) {
	return func(part float64) { m.report((float64(m.done) + part*float64(p.To-p.From)) / float64(m.total)) }
}

func (m *meter) pass(p compare.Period) {
	m.within(p)(1)
	m.done += p.To - p.From
}
