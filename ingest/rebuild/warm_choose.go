package rebuild

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// A follower estimates a pair's number of series without decoding anything, so a small site has no extra cost. The
// replicated state has the pair's accepted samples, newest sample time and interval, and each series has one sample per
// interval.

const (
	chooseEvery = 5 * time.Second
	// presumedInterval is used for a group whose interval is unknown.
	presumedInterval = 15 * time.Second
	// intervalMin is the shortest interval that the estimate uses. The state has a group's shortest interval, and one
	// job that is scraped every second must not make two million series look like few. If all jobs are that fast, the
	// estimate is too high, but the log then takes as long to read as it would for that many series.
	intervalMin = 10 * time.Second
	// seriesBytes is roughly a table's memory per series, without held samples.
	seriesBytes = 85
	// excludedFor is how long a group gets no table after its table exceeded the memory limit.
	excludedFor = 15 * time.Minute
)

// choice decides which groups get a table.
type choice struct {
	groups map[fsm.GroupID]bool
	pairs  map[fsm.GroupID]*pair
	at     time.Time
}

// pair is a group that has a standby and has fills enabled.
type pair struct {
	id     fsm.GroupID
	series int64 // 0: not known yet
	// The group's accepted samples and newest sample time at the previous measurement.
	accepted uint64
	newest   int64

	excludedUntil time.Time
}

// measure updates the estimate of the pair's series: the samples that were accepted per scrape interval since the
// previous measurement. It waits until the sample time has advanced by a whole interval, which is in milliseconds. At
// the first call, or if the time or the count has gone back, it only takes a new starting point.
func (p *pair) measure(g *fsm.Group, interval int64) {
	passed := g.NewestAccepted - p.newest
	switch {
	case p.newest == 0, passed < 0, g.Samples.Accepted < p.accepted:
	case passed < interval:
		return
	default:
		// After an outage, the first shard to catch up advances the time with only its share of the samples. So the
		// estimate may only fall slowly.
		p.series = max(int64(g.Samples.Accepted-p.accepted)*interval/passed, p.series*15/16)
	}
	p.accepted = g.Samples.Accepted
	p.newest = g.NewestAccepted
}

// update estimates the size of each pair and chooses the groups that get a table, at most once per chooseEvery. It
// chooses none if all pairs together have fewer than o.SeriesMin series, because a new leader builds such tables
// quickly.
func (c *choice) update(state State, o *Options) {
	if time.Since(c.at) < chooseEvery {
		return
	}
	c.at = time.Now()
	before := c.pairs
	c.pairs = map[fsm.GroupID]*pair{}
	var series int64
	groups := state.Groups()
	for i := range groups {
		g := &groups[i]
		if !HasStandby(g) || !o.Policy(g.ID).Fill {
			continue
		}
		watch, _ := state.GapWatch(g.ID)
		p := cmp.Or(before[g.ID], &pair{id: g.ID})
		p.measure(g, max(cmp.Or(watch.Interval, presumedInterval.Milliseconds()), intervalMin.Milliseconds()))
		c.pairs[g.ID] = p
		series += p.series
	}
	least := o.SeriesMin
	if len(c.groups) > 0 { // a site near the threshold must not build its tables again and again
		least -= least / 5
	}
	if series < least {
		c.groups = nil
		return
	}
	c.groups = c.largestWithin(o.FillBytes)
}

// largestWithin chooses the pairs whose tables fit into bytes, trying the largest first. The first pair is chosen even
// if its estimate does not fit. An estimate can be far too high while a pair catches up, so a pair that has a table
// keeps it until the table is really full.
func (c *choice) largestWithin(bytes int64) map[fsm.GroupID]bool {
	chosen := map[fsm.GroupID]bool{}
	bySize := func(a, b *pair) int { return cmp.Or(cmp.Compare(b.series, a.series), a.id.Compare(b.id)) }
	for _, p := range slices.SortedFunc(maps.Values(c.pairs), bySize) {
		fits := p.series*seriesBytes <= bytes || len(chosen) == 0 || c.groups[p.id]
		if fits && p.series > 0 && c.at.After(p.excludedUntil) {
			chosen[p.id] = true
			bytes -= p.series * seriesBytes
		}
	}
	return chosen
}

// exclude stops choosing a group for excludedFor, because its table exceeded the memory limit.
func (c *choice) exclude(id fsm.GroupID) {
	delete(c.groups, id)
	if p := c.pairs[id]; p != nil {
		p.excludedUntil = time.Now().Add(excludedFor)
	}
}
