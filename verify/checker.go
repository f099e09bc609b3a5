package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/replicas"
)

// Times are in milliseconds.
const (
	second = 1000
	minute = 60 * second
	hour   = 60 * minute
)

// Options say what to compare.
type Options struct {
	replicas.Options
	Selectors [][]*labels.Matcher // empty: every `up`, and every metric of every job
	Reads     int                 // how many reads may run at once
	// SliceWeight is about how many samples of a server are compared at once; 0 is the default. It does
	// not affect the verdicts.
	SliceWeight int

	AreRulesUnchanged bool
	SendsOnlyMatching bool // a refill sends only series that match Selectors
	AssumesLost       bool // delivered samples that the storage does not show are missing, and not in a buffer
}

// Scope is the period of a run, and what is known to be in transit.
type Scope struct {
	Period compare.Period
	// Backlog returns the periods of a group whose samples may still arrive without a refill. It may be nil.
	Backlog func(tenant, group string) []compare.Period
	// Buffers has the periods that are delivered, but may not have reached the storage yet.
	Buffers Buffers
	// SentTo returns the time up to which the sources of a group have sent, or 0. It may be nil.
	SentTo func(tenant, group string) int64
	// Gaps returns the gaps that the cluster lists for a group. It may be nil.
	Gaps func(tenant, group string) absence.Gaps
	// Progress is called with the fraction of the work that is done, from 0 to 1. It may be nil.
	Progress func(done float64)
}

// Checker compares servers with a storage.
type Checker struct {
	options Options
	groups  []*replicas.Group
	judges  map[*replicas.Group]*absence.Judge // nil until the first comparison
	unread  replicas.Unread
	// refilled has the holes that Refill has sent samples for, in the groups that are partly read.
	refilled map[*replicas.Group][]compare.Period
}

// Open reads the configuration of each server, and sorts the servers into groups.
func Open(ctx context.Context, o Options) (*Checker, error) {
	groups, unread, err := replicas.Open(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	return &Checker{options: o, groups: groups, unread: unread, refilled: map[*replicas.Group][]compare.Period{}}, nil
}

// Unread returns the servers that make the run partial, if any.
func (c *Checker) Unread() replicas.Unread { return c.unread }

// CheckTenants returns an error if a refill might write to a different tenant than it reads from.
func (c *Checker) CheckTenants() error {
	for _, g := range c.groups {
		if g.Refusal != "" {
			return errors.New("nothing was sent: " + g.Refusal)
		}
	}
	return nil
}

// prepare finds out how each group appears in the storage. Calls after the first successful one do nothing. It may
// split a group into several sites, measures the delays, and creates the judge of absences for each group.
func (c *Checker) prepare(ctx context.Context, p compare.Period) error {
	if c.judges != nil {
		return nil
	}
	var all []*replicas.Group
	for _, g := range c.groups {
		sites, err := g.Locate(ctx, p)
		if err != nil {
			return err
		}
		all = append(all, sites...)
	}
	for _, g := range all {
		if err := g.MeasureDelays(ctx); err != nil {
			return err
		}
	}
	c.groups = all
	c.judges = map[*replicas.Group]*absence.Judge{}
	for _, g := range all {
		c.judges[g] = absence.NewJudge(g, absence.Facts{
			Common: g.CommonLabels(), Oldest: g.Oldest, StoredIn: g.StoredIn, Now: c.options.Now,
			AreRulesUnchanged: c.options.AreRulesUnchanged,
		})
	}
	return nil
}

// newWalk returns a walk over a group that knows the scope's backlog, and passes the scope's gaps to the group's judge.
// With needsSample, each window also reads a series of each job and metric, even if `up` is complete.
func (c *Checker) newWalk(g *replicas.Group, scope Scope, needsSample bool) *walk {
	o := walkOptions{NeedsSample: needsSample, Reads: c.options.Reads, SliceWeight: c.options.SliceWeight, Now: c.options.Now}
	if scope.Backlog != nil {
		o.Backlog = append(scope.Backlog(g.Tenant, g.Name), scope.Buffers.periodsOf(g.ID())...)
	}
	o.Refilled = c.refilled[g]
	if scope.Gaps != nil {
		gaps := scope.Gaps(g.Tenant, g.Name)
		c.judges[g].SetGaps(gaps)
		o.Refilled = slices.Concat(o.Refilled, gaps.Refilled)
	}
	return &walk{
		group: g, judge: c.judges[g], options: o, length: hour,
		sample: sample{map[string][]compare.Series{}, map[string]jobSize{}},
		size:   sliceSize{weight: cmp.Or(o.SliceWeight, sliceWeight)},
	}
}

// CountServers returns how many servers of a group are read.
func (c *Checker) CountServers(id fsm.GroupID) (count int) {
	for _, g := range c.groups {
		if g.ID() == id {
			count += len(g.Servers)
		}
	}
	return count
}

// HasOldLabels reports whether any comparison so far has found samples under other labels. The labels have then
// changed, and an automatic refill leaves the decision to an operator.
func (c *Checker) HasOldLabels() bool {
	for _, judge := range c.judges {
		if judge.StoredInstead() != "" {
			return true
		}
	}
	return false
}

// Verify compares the storage with the servers. It returns an error if no group has anything to compare.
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
	report.WithoutServers = c.findGroupsWithoutServers()
	for _, selector := range c.options.Ignored {
		report.Ignored = append(report.Ignored, fetch.SelectorOf(selector))
	}
	meter := newMeter(scope, int64(len(c.groups))*scope.Period.Length())
	var empty []error
	for _, g := range c.groups {
		reading := c.newWalk(g, scope, len(selectors) == 0)
		t := newTally(g, reading, len(selectors) == 0 || len(c.options.Selectors) == 0)
		if err := g.FindMerged(ctx, scope.Period, t.addFindings); err != nil {
			return nil, err
		}
		err := reading.windows(ctx, scope.Period, func(w *window) error {
			defer meter.finish(w.Period)
			t.recordServers(w)
			if len(selectors) > 0 || w.isSmall(scope.Period) {
				return w.sweep(ctx, sweep{Selectors: selectors, Use: t.use, Progress: meter.within(w.Period)})
			}
			t.checked.IsEverySeries = false
			return w.checkOverview(ctx, t.use)
		})
		if err != nil {
			return nil, err
		}
		if skipped := c.explainEmpty(g, t); skipped != nil {
			report.NotCompared = append(report.NotCompared, *skipped)
			empty = append(empty, fmt.Errorf("%w: %s", ErrNothing, skipped.Reason))
			if skipped.IsUnstored && c.options.NeedsAllServers {
				return nil, errors.Join(empty...)
			}
			continue
		}
		ofGroup := t.report(scope, c.judges[g].StoredInstead())
		ofGroup.locateWaiting(scope.Buffers)
		report.Groups = append(report.Groups, ofGroup)
	}
	if len(report.Groups) == 0 {
		return nil, errors.Join(empty...)
	}
	report.Result = report.judge()
	return report, nil
}

// findGroupsWithoutServers returns Report.WithoutServers. It omits the groups that a partial run names as unread.
func (c *Checker) findGroupsWithoutServers() (ids []fsm.GroupID) {
	for id, known := range c.options.Known {
		hasServer := slices.ContainsFunc(c.groups, func(g *replicas.Group) bool { return g.ID() == id })
		if len(known.Sending) > 0 && c.options.Selects(id) && !hasServer && !slices.Contains(c.unread.Groups, id) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, fsm.GroupID.Compare)
	return ids
}

// ErrNothing means that no group had anything to compare.
var ErrNothing = errors.New("nothing to compare")

// DescribeFailure says which server or step has failed, and how. It does not quote the error, which may
// contain a secret.
func DescribeFailure(step string, err error) string {
	if failure, isOfEndpoint := errors.AsType[*fetch.Failure](err); isOfEndpoint {
		return failure.Summary + " while " + step
	}
	if partial, isPartial := errors.AsType[replicas.PartialError](err); isPartial {
		return partial.Error()
	}
	if errors.Is(err, ErrNothing) {
		return "the servers or the storage had nothing to compare"
	}
	if _, isOfNode := errors.AsType[*apiclient.Error](err); isOfNode {
		return "a request to the node failed while " + step
	}
	return "it stopped while " + step
}

// explainEmpty says why a group was not compared, or returns nil if it was.
func (c *Checker) explainEmpty(g *replicas.Group, t *tally) *SkippedGroup {
	skipped := &SkippedGroup{Tenant: g.Tenant, Name: g.Name, Servers: g.ServerNames(), group: g}
	server := g.Servers[0].Name()
	hasSamples := t.checked.UpSamples+t.checked.OtherSamples > 0
	switch {
	case hasSamples && (g.IsInStorage || t.isInStorage):
		return nil
	case hasSamples && t.isAllWaiting(): // the first samples are still in the backlog
		return nil
	case hasSamples:
		skipped.Reason = c.explainUnstored(g, t)
		skipped.IsUnstored = true
	case len(t.periods[compare.Merged]) > 0:
		return nil
	case len(c.options.Selectors) > 0:
		skipped.Reason = fmt.Sprintf("in this period, no series that %s sends matches --match", server)
	case slices.Contains(t.hasScraped, true):
		skipped.Reason = fmt.Sprintf("relabelling rules or ignored selectors drop all samples that %s has of this period", server)
	default:
		skipped.Reason = server + " has no samples of this period that its rules would send; check --since, --until and " +
			"the server's retention"
		skipped.HasNoSamples = true
	}
	return skipped
}

// explainUnstored describes a storage without any series of a group. That usually means a wrong URL, tenant or label, so
// it says what to check, instead of reporting every sample as missing.
func (c *Checker) explainUnstored(g *replicas.Group, t *tally) string {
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
	return fmt.Sprintf("queried %s, %s has none of the series of %s, such as %s, either in this period "+
		"or now; %s", tenant, g.Storage.Name(), g.Servers[0].Name(), t.example, advice)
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
