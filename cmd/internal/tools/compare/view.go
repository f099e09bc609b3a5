package compare

import (
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/ingest/holes"
)

// View has some series of the servers and of the storage. It should have all series of an instance, or none.
type View struct {
	Period  Period     // what is judged
	Seen    Period     // what was read: Period with the site's Margin
	Servers [][]Series // by server
	Stored  []Series
	// Backlog has the periods whose samples may still be on their way. Each begins ShardsApart early, for the shards that
	// are late.
	Backlog []Period
	// AreRulesUnchanged makes absent series missing ones.
	AreRulesUnchanged bool
}

// comparison is the work on one view.
type comparison struct {
	*Site
	view   View
	memory *Memory
	series []*series
	plans  map[*target]*plan
	result Result
}

// series is one label set of the storage.
type series struct {
	labels   labels.Labels
	name     string
	traits   holes.Traits
	versions []*version // the current server's first
	stored   []Sample
	fills    []fill // by time
}

// version is what one server has of a series.
type version struct {
	*Series
	server int
	plan   *plan // of its target; nil if it has none
}

// Compare compares the series of a view, which must lie in the site's period.
func (s *Site) Compare(view View, memory *Memory) Result {
	c := &comparison{Site: s, view: view, memory: memory, plans: map[*target]*plan{}}
	c.collect()
	for _, p := range c.plans {
		c.chooseScrapes(p)
	}
	for _, x := range c.series {
		c.findFills(x)
	}
	c.withholdFalls()
	for _, x := range c.series {
		c.count(x)
		c.reportFills(x)
		c.findTwice(x)
		c.findFalseResets(x)
	}
	return c.result
}

// collect brings the versions of each series together.
func (c *comparison) collect() {
	byLabels := map[uint64]*series{}
	current := c.CurrentAt((c.view.Period.From + c.view.Period.To) / 2)
	for n := range c.servers {
		server := (current + n) % c.servers
		for i := range c.view.Servers[server] {
			own := &c.view.Servers[server][i]
			if own.Labels.IsEmpty() {
				continue
			}
			key := own.Labels.Hash()
			x := byLabels[key]
			if x == nil {
				x = &series{labels: own.Labels, name: own.Labels.Get(model.MetricNameLabel), traits: own.traits()}
				byLabels[key] = x
				c.series = append(c.series, x)
			}
			v := &version{Series: own, server: server, plan: c.planOf(c.targetOf(server, own))}
			x.versions = append(x.versions, v)
			if v.plan != nil {
				v.plan.add(x, server)
			}
		}
	}
	for _, stored := range c.view.Stored {
		if x := byLabels[stored.Labels.Hash()]; x != nil {
			x.stored = stored.Samples
		}
	}
}

func (c *comparison) count(x *series) {
	most := 0
	for _, v := range x.versions {
		most = max(most, len(Within(v.Samples, c.view.Period)))
	}
	if most == 0 {
		return
	}
	c.result.Checked = append(c.result.Checked, Checked{x.versions[0].Series, most, len(x.stored) > 0})
	c.result.Samples += most
}

// note reports a sample, unless it is in the margin.
func (c *comparison) note(kind Kind, v *version, t int64) {
	if c.view.Period.Has(t) {
		c.result.note(kind, v.Series, t, kind == Missing && !c.decides(v.server, t))
	}
}

func (x *series) isOf(server int) bool {
	return slices.ContainsFunc(x.versions, func(v *version) bool { return v.server == server && len(v.Samples) > 0 })
}

// intervalOf returns the interval of a series at one of its samples.
func (c *comparison) intervalOf(v *version, i int) int64 {
	own := intervalNear(v.Samples, i)
	switch t := v.Samples[i].T; {
	case v.plan != nil && hasTime(v.plan.scrapes[v.server], t):
		return c.intervalAt(v.plan.target, t)
	case v.plan != nil: // the exporter sets the timestamps
		return max(own, c.intervalAt(v.plan.target, t))
	case own > 0:
		return own
	}
	return usualInterval
}
