package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
)

const (
	// A run checks all series if they have no more samples than so many slices.
	slicesForAll = 10
	// doubtsMax is the number of instances for which a window looks at all series, before it calls a standby's scrapes
	// missing. If there are more, the hole is not one that the values of a few targets explain.
	doubtsMax = 10
	// behindFilterMax is about how many more series a window checks in place of those that were never stored.
	behindFilterMax = 5000
)

// Verify compares the storage with the servers. It returns an error if there is nothing to compare.
func (c *Checker) Verify(ctx context.Context, scope Scope) (*Report, error) {
	return c.verify(ctx, scope, c.groups[0].options.Selectors)
}

func (c *Checker) verify(ctx context.Context, scope Scope, selectors [][]*labels.Matcher) (*Report, error) {
	if err := c.prepare(ctx, scope.Period); err != nil {
		return nil, err
	}
	report := &Report{From: timeOf(scope.Period.From), To: timeOf(scope.Period.To), Storage: c.groups[0].storage.Name()}
	meter := newMeter(scope, int64(len(c.groups))*scope.Period.Length())
	for _, g := range c.groups {
		walk := g.newWalk(scope)
		walk.needsSample = len(selectors) == 0
		t := newTally(walk)
		err := walk.windows(ctx, scope.Period, func(w *window) error {
			defer meter.pass(w.period)
			t.recordServers(w)
			if len(selectors) > 0 || w.isSmall(scope.Period) {
				return w.sweep(ctx, sweep{selectors: selectors, use: t.use, progress: meter.within(w.period)})
			}
			return w.checkOverview(ctx, t)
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
	case g.isInStorage || t.isInStorage:
		return nil
	case t.isAllWaiting(): // the first samples are still in the backlog
		return nil
	}
	tenant, advice := "without a tenant", "check --query-url and --tenant"
	if g.query.Name != "" {
		tenant = "for the tenant " + text.Name(g.query.Name)
	}
	if len(g.storage.Only) > 0 {
		advice += ". What it reads from the servers themselves, as Thanos does through sidecars, does not count"
	}
	if g.storedInstead != "" {
		advice = fmt.Sprintf("it has %s instead. If a label is removed on the way, name it with --replica-label; if a node "+
			"relabels, name the node with --storage.path", g.storedInstead)
	}
	return fmt.Errorf("nothing to compare: asked %s, %s has none of the series of %s, such as %s, neither in this period "+
		"nor now; %s", tenant, g.storage.Name(), g.servers[0].Name(), t.example, advice)
}

// isSmall says whether the site is so small that a run over a period can check all its series.
func (w *window) isSmall(p compare.Period) bool {
	series := 0
	for _, size := range w.sample.sizes {
		series += size.series()
	}
	const interval = 15 * second
	length := min(p.To-max(p.From, w.oldest), 24*hour)
	return int64(series)*length/interval <= int64(slicesForAll*w.size.weight)
}

// checkOverview checks every `up` of the window, and the sample of the other series.
func (w *window) checkOverview(ctx context.Context, t *tally) error {
	t.checked.IsEverySeries = false
	result, err := w.judgeAbsences(ctx, w.overview, w.result)
	if err != nil {
		return err
	}
	doubts := doubtsOf(result)
	if len(doubts) > doubtsMax {
		clear(doubts)
	}
	maps.Copy(doubts, w.instancesBehindFilter(result))
	// The verdict on all series of such an instance replaces that on a few.
	spans := map[string]compare.Period{}
	for _, f := range result.Findings {
		if instance := f.Series.Instance(); doubts[instance] {
			spans[instance] = spans[instance].Union(f.Period)
		}
	}
	result.Findings = slices.DeleteFunc(result.Findings, func(f compare.Finding) bool { return doubts[f.Series.Instance()] })
	useFindings := func(ctx context.Context, whole compare.Result) error {
		return t.use(ctx, compare.Result{Findings: whole.Findings})
	}
	for _, instance := range slices.Sorted(maps.Keys(spans)) {
		if err := w.compareWhole(ctx, slice{instances: []string{instance}, period: spans[instance]}, useFindings); err != nil {
			return err
		}
	}
	return t.use(ctx, result)
}

func isUpSeries(s *compare.Series) bool { return s.Metric() == "up" }

// doubtsOf returns the instances for which a standby's scrapes are wanted.
func doubtsOf(result compare.Result) map[string]bool {
	instances := map[string]bool{}
	for _, f := range result.Findings {
		if f.IsDoubtful {
			instances[f.Series.Instance()] = true
		}
	}
	return instances
}

// instancesBehindFilter returns some instances of which a checked series was never stored.
//
// A filter used to drop mode="idle", and that series was chosen for its metric. It cannot show whether mode="user" is lost.
func (w *window) instancesBehindFilter(result compare.Result) map[string]bool {
	instances, room := map[string]bool{}, behindFilterMax
	for _, f := range result.Findings {
		if f.Kind != compare.Absent || instances[f.Series.Instance()] {
			continue
		}
		size := w.sample.sizes[f.Series.Job()]
		if series := 1 + size.perTarget + size.others; series <= room {
			instances[f.Series.Instance()] = true
			room -= series
		}
	}
	return instances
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
	return func(part float64) { m.report((float64(m.done) + part*float64(p.Length())) / float64(m.total)) }
}

func (m *meter) pass(p compare.Period) {
	m.within(p)(1)
	m.done += p.Length()
}
