package verify

import (
	"context"
	"errors"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/replicas"
)

// Times are in milliseconds.
const (
	second = 1000
	minute = 60 * second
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
func (c *Checker) newWalk(g *replicas.Group, scope Scope, needsSample bool) *Walk {
	o := WalkOptions{NeedsSample: needsSample, Reads: c.options.Reads, SliceWeight: c.options.SliceWeight, Now: c.options.Now}
	if scope.Backlog != nil {
		o.Backlog = append(scope.Backlog(g.Tenant, g.Name), scope.Buffers.periodsOf(g.ID())...)
	}
	o.Refilled = c.refilled[g]
	if scope.Gaps != nil {
		gaps := scope.Gaps(g.Tenant, g.Name)
		c.judges[g].SetGaps(gaps)
		o.Refilled = slices.Concat(o.Refilled, gaps.Refilled)
	}
	return NewWalk(g, c.judges[g], o)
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
