package verify

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/replicas"
)

// Verify compares the storage with the servers. It returns an error if there is nothing to compare.
func (c *Checker) Verify(ctx context.Context, scope Scope) (*Report, error) {
	return c.verify(ctx, scope, c.options.Selectors)
}

// VerifyAll compares the storage with the servers in every series that a refill sends, rather than in a sample. That is
// all series, or with SendsOnlyMatching those that match the selectors.
func (c *Checker) VerifyAll(ctx context.Context, scope Scope) (*Report, error) {
	if c.options.SendsOnlyMatching {
		return c.Verify(ctx, scope)
	}
	return c.verify(ctx, scope, [][]*labels.Matcher{{fetch.HasName}})
}

// verify compares each group with the storage, window by window, and builds the report. It checks all series that match
// selectors. Without selectors it checks all series of a small site, and otherwise every `up` and a series of each job
// and metric.
func (c *Checker) verify(ctx context.Context, scope Scope, selectors [][]*labels.Matcher) (*Report, error) {
	if err := c.prepare(ctx, scope.Period); err != nil {
		return nil, err
	}
	report := &Report{From: timeOf(scope.Period.From), To: timeOf(scope.Period.To), Storage: c.groups[0].Storage.Name()}
	report.Unread = c.unread
	for _, selector := range c.options.Ignored {
		report.Ignored = append(report.Ignored, fetch.SelectorOf(selector))
	}
	meter := newMeter(scope, int64(len(c.groups))*scope.Period.Length())
	for _, g := range c.groups {
		reading := c.newWalk(g, scope, len(selectors) == 0)
		t := newTally(g, reading, len(selectors) == 0 || len(c.options.Selectors) == 0)
		if err := g.FindMerged(ctx, scope.Period, t.addFindings); err != nil {
			return nil, err
		}
		err := reading.Windows(ctx, scope.Period, func(w *Window) error {
			defer meter.finish(w.Period)
			t.recordServers(w)
			if len(selectors) > 0 || w.IsSmall(scope.Period) {
				return w.Sweep(ctx, Sweep{Selectors: selectors, Use: t.use, Progress: meter.within(w.Period)})
			}
			t.checked.IsEverySeries = false
			return w.CheckOverview(ctx, t.use)
		})
		if err == nil {
			err = c.explainEmpty(g, t)
		}
		if err != nil {
			return nil, err
		}
		ofGroup := t.report(scope, c.judges[g].StoredInstead())
		ofGroup.locateWaiting(scope.Buffers)
		report.Groups = append(report.Groups, ofGroup)
	}
	report.Result = report.judge()
	return report, nil
}

var errNothing = errors.New("nothing to compare")

// DescribeFailure says which server or step has failed, and how. It does not quote the error, which may
// contain a secret.
func DescribeFailure(step string, err error) string {
	if failure, isOfEndpoint := errors.AsType[*fetch.Failure](err); isOfEndpoint {
		return failure.Summary + " while " + step
	}
	if errors.Is(err, errNothing) {
		return "the servers or the storage had nothing to compare"
	}
	if _, isOfNode := errors.AsType[*apiclient.Error](err); isOfNode {
		return "a request to the node failed while " + step
	}
	return "it stopped while " + step
}

// explainEmpty returns an error if the servers or the storage had nothing to compare. A storage without any series of
// the group usually means a wrong URL, tenant or label, so the error says what to check, instead of reporting every
// sample as missing.
func (c *Checker) explainEmpty(g *replicas.Group, t *tally) error {
	switch {
	case t.checked.UpSamples+t.checked.OtherSamples == 0 && len(t.periods[compare.Merged]) > 0:
		return nil
	case t.checked.UpSamples+t.checked.OtherSamples == 0 && len(c.options.Selectors) > 0:
		return fmt.Errorf("%w: in this period, no series that %s sends matches --match", errNothing, g.Servers[0].Name())
	case t.checked.UpSamples+t.checked.OtherSamples == 0:
		return fmt.Errorf("%w: %s has no samples of this period that its rules would send; check --since, "+
			"--until and the server's retention", errNothing, g.Servers[0].Name())
	case g.IsInStorage || t.isInStorage:
		return nil
	case t.isAllWaiting(): // the first samples are still in the backlog
		return nil
	}
	tenant, advice := "without a tenant", "check --query-url and --tenant"
	if g.QueryTenant.Name != "" {
		tenant = "for the tenant " + humanize.Name(g.QueryTenant.Name)
	}
	if len(g.Storage.Only) > 0 {
		advice += ". Series that the storage reads from the servers, as Thanos does through sidecars, do not count"
	}
	if instead := c.judges[g].StoredInstead(); instead != "" {
		advice = fmt.Sprintf("it has %s instead. If a label is removed on the way, name it with --replica-label; if a node "+
			"relabels, name the node with --storage.path", instead)
	}
	return fmt.Errorf("%w: queried %s, %s has none of the series of %s, such as %s, either in this period "+
		"or now; %s", errNothing, tenant, g.Storage.Name(), g.Servers[0].Name(), t.example, advice)
}

// meter converts finished periods into a fraction of the total work.
type meter struct {
	report      func(done float64)
	done, total int64
}

// newMeter returns a meter that reports to scope.Progress, if that is set. total is the length of all periods that will
// be read, in milliseconds.
func newMeter(scope Scope, total int64) *meter {
	if scope.Progress == nil {
		return &meter{report: func(float64) {}, total: total}
	}
	return &meter{report: scope.Progress, total: total}
}

// within returns a callback that converts the finished fraction of p, the period in progress, into overall progress.
func (m *meter) within(p compare.Period) func(float64) {
	return func(part float64) { m.report((float64(m.done) + part*float64(p.Length())) / float64(m.total)) }
}

// finish counts all of p as done, and reports the new progress.
func (m *meter) finish(p compare.Period) {
	m.within(p)(1)
	m.done += p.Length()
}
