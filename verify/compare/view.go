package compare

import (
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/ingest/holes"
)

// View holds a subset of the series of the servers and of the storage. A scrape is judged only by its
// series in the view.
type View struct {
	Period  Period     // what is judged
	Seen    Period     // what was read: Period with the site's Margin
	Servers [][]Series // by server
	Stored  []Series
	Now     int64 // when the delays of the series were measured
	// IsSparse is set if the view has a few series each of many metrics, so that a query must specify all their labels.
	IsSparse bool
	// Substitutes are series that are stored under other labels. Here they carry the current labels.
	Substitutes []Series
	// Backlog holds the periods whose samples may still be in transit. Each starts ShardsApart early, to
	// allow for late shards.
	Backlog []Period
	// DedupInterval is the storage's deduplication interval, or 0 if none is known.
	DedupInterval int64
	// Withheld holds the scrapes that must not be sent because of other series of the same targets.
	Withheld map[Scrape]Kind
	// Verdicts classify the absences, by the hash of their series' Labels. The first verdict that covers a time
	// applies. A sample without a verdict is Missing.
	Verdicts map[uint64][]Verdict
	// WantsPushed classifies samples that were pushed to a standby as Missing.
	WantsPushed bool
}

// Verdict classifies a part of an Absence.
type Verdict struct {
	Period Period
	Kind   Kind
	Reason Reason
}

// comparison holds the state of comparing one view.
type comparison struct {
	*Site
	view   View
	series []*series
	plans  map[*target]*plan
	result Result
}

// series combines what the servers and the storage have for one label set in the storage.
type series struct {
	labels      labels.Labels
	name        string
	traits      holes.Traits
	versions    []*version // the current server's first
	stored      []Sample   // under any labels
	storedToday []Sample   // under the current labels
	fills       []fill     // by time
	// withheld says why samples of a histogram's series are not sent. It is nil for other series.
	withheld map[sampleOf]Kind
}

// version is what one server has of a series.
type version struct {
	*Series
	server int
	plan   *plan // of its target; nil if it has none
	// hasScrapeTimes is false for rules and alerts, and for a series whose exporter sets the timestamps.
	hasScrapeTimes bool
	isPushed       bool
}

// Compare compares the series of a view, which must lie in the site's period, and returns the findings and the fills.
// It first chooses the scrapes that fill each target's holes, and then the samples of each series. It withholds those
// that would make a counter decrease, that a rule or a verdict excludes, or that would leave a histogram incomplete.
// Finally it reports the rest as missing, along with absences, duplicates and false resets.
func (s *Site) Compare(view View) Result {
	c := &comparison{Site: s, view: view, plans: map[*target]*plan{}}
	c.collect()
	for _, p := range c.plans {
		c.chooseScrapes(p)
	}
	for _, x := range c.series {
		c.findFills(x)
	}
	c.withholdFalls()
	c.shareWithheld()
	for _, x := range c.series {
		c.judgeFills(x)
	}
	c.keepHistogramsWhole()
	for _, x := range c.series {
		c.count(x)
		c.reportFills(x)
		c.reportAbsences(x)
		c.reportSubstitutes(x)
		c.findTwice(x)
		c.findFalseResets(x)
	}
	return c.result
}

// collect builds c.series, with one entry per label set in the storage: each server's version, the current server's
// first, and the stored samples. It links each scraped version to the plan of its target, and skips series that a rule
// drops. stored includes the samples of substitutes, and storedToday does not.
func (c *comparison) collect() {
	byLabels := map[uint64]*series{}
	current := c.CurrentAt((c.view.Period.From + c.view.Period.To) / 2)
	for n := range c.unread {
		server := (current + n) % c.unread
		for i := range c.view.Servers[server] {
			own := &c.view.Servers[server][i]
			if own.Labels.IsEmpty() {
				continue
			}
			g := c.targetOf(server, own)
			own.isScraped = g != nil
			key := own.Labels.Hash()
			x := byLabels[key]
			if x == nil {
				x = &series{labels: own.Labels, name: own.Labels.Get(model.MetricNameLabel), traits: own.traits()}
				byLabels[key] = x
				c.series = append(c.series, x)
			}
			v := &version{Series: own, server: server, plan: c.planOf(g), isPushed: g == nil && c.isPushed(own)}
			x.versions = append(x.versions, v)
			if v.plan != nil {
				v.plan.add(x, server)
				v.hasScrapeTimes = v.plan.target.hasTimesOf(server, own)
			}
		}
	}
	for _, stored := range c.view.Stored {
		if x := byLabels[stored.Labels.Hash()]; x != nil {
			x.stored = stored.Samples
			x.storedToday = stored.Samples
		}
	}
	for _, substitute := range c.view.Substitutes {
		if x := byLabels[substitute.Labels.Hash()]; x != nil {
			x.addSubstitute(substitute.Samples)
		}
	}
}

// count adds a series to Result.Checked, with its numbers of samples in the judged period, unless no server has any
// there.
func (c *comparison) count(x *series) {
	most := 0
	for _, v := range x.versions {
		most = max(most, len(Within(v.Samples, c.view.Period)))
	}
	if most == 0 {
		return
	}
	checked := Checked{Series: x.versions[0].Series, Samples: most, IsStored: len(x.storedToday) > 0}
	stored := Within(x.storedToday, c.view.Period)
	for i := range stored {
		if i == 0 || stored[i].T != stored[i-1].T {
			checked.Stored++
		}
	}
	c.result.Checked = append(c.result.Checked, checked)
}

// report adds a sample to the findings, unless it is in the margin.
func (c *comparison) report(kind Kind, v *version, t int64) { c.reportWithReason(kind, "", v, t) }

// reportWithReason adds the sample of v at t to the findings, unless it is in the margin. Two kinds of finding are
// flagged, because the caller needs more data than this view has to decide about them. IsDoubtful marks a missing
// sample that series outside the view could rule out sending. IsOfUnread marks a standby's buckets that are missing
// from the stored scrapes of a server that is not read: that server may have named them differently, or they were lost.
func (c *comparison) reportWithReason(kind Kind, reason Reason, v *version, t int64) {
	if c.view.Period.Has(t) {
		c.result.addFinding(Finding{
			Kind: kind, Reason: reason, Series: v.Series, Period: Period{t, t + 1}, Count: 1,
			IsDoubtful: kind == Missing && c.isDoubtful(v, t),
			IsOfUnread: kind == Buckets && v.isCoveredAt(t),
		})
	}
}

// isDoubtful reports whether series outside the view could rule out sending a missing sample. That is so if it comes
// from a standby, or belongs to a histogram and its scrape is stored.
func (c *comparison) isDoubtful(v *version, t int64) bool {
	if !c.isAuthoritative(v.server, t) {
		return true
	}
	return v.plan != nil && hasTime(v.plan.target.stored, t) && v.isOfHistogram()
}

// isOf reports whether a server has samples of the series.
func (x *series) isOf(server int) bool {
	return slices.ContainsFunc(x.versions, func(v *version) bool { return v.server == server && len(v.Samples) > 0 })
}

// intervalOf returns the interval of a series at one of its samples. For a scraped series that is the scrape interval,
// or the distance between the exporter's timestamps if that is longer. A series without a target has only the distances
// between its own samples.
func (c *comparison) intervalOf(v *version, i int) int64 {
	own := intervalNear(v.Samples, i)
	switch t := v.Samples[i].T; {
	case v.plan != nil && hasTime(v.plan.scrapes[v.server], t):
		return c.intervalAt(v.plan.target, t)
	case v.plan != nil: // the exporter sets the timestamps
		return max(own, c.intervalAt(v.plan.target, t))
	case own > 0 && v.traits().Has(holes.Alert): // the pauses of a flapping alert are not its interval
		return shortestDistance(around(v.Samples, t, MarginMax), own)
	case own > 0:
		return own
	}
	return usualInterval
}
