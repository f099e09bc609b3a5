package compare

import (
	"cmp"
	"slices"
	"sync"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/ingest/holes"
)

// Ups holds all `up` series of a period.
type Ups struct {
	Period  Period
	Servers [][]Series // by server; also those that a rule drops
	// Others holds additional series of each server, or is nil. They show which scrapes are stored where `up` is not.
	Others [][]Series
	Stored []Series // of Servers and Others, with their substitutes
	// Earlier is the timeline of the period before, which overlaps this one by its margins. It may be nil.
	Earlier *Timeline
	// Refilled holds the periods in which any stored scrape comes from a refill, and so shows no switchover.
	Refilled []Period
	// IsPartlyRead is set if the group may have another server, which still has its samples but cannot be read now.
	IsPartlyRead bool
}

// Site holds the targets of a group over a period, their scrapes, and which server was current. It is immutable, so
// several comparisons may use it concurrently.
type Site struct {
	servers int // including the unread one
	// unread is the index of an extra, virtual server that owns the stored scrapes which no real server has. It
	// represents a server whose disk was emptied, or that was not named. Without it, that server's standby would seem
	// to have been current.
	unread     int
	targets    []*target
	byInstance map[string][]*target
	areReplica [][]bool // by two servers
	interval   int64    // the median of the targets' intervals
	longest    int64
	timeline   *Timeline
	sendsUp    map[string]bool // by job
	// scrapedAt returns the target that was scraped, by server and time. An entry is nil if several targets were
	// scraped at that time.
	scrapedAt func() []map[int64]*target

	refilled     []Period
	isPartlyRead bool
}

// target is one label set of `up`.
type target struct {
	holes.Address
	own     []labels.Labels // by server, without the name
	scrapes [][]Sample      // by server
	stored  []Sample        // its scrapes in the storage
}

// NewSite builds a site from the `up` series of a period. It finds the targets, which of their scrapes are stored, the
// scrape intervals, which servers are replicas, and which server was current at each time. Stored scrapes that no
// server has go to the unread server.
func NewSite(ups Ups) *Site {
	s := &Site{servers: len(ups.Servers) + 1, unread: len(ups.Servers), byInstance: map[string][]*target{}}
	s.scrapedAt = sync.OnceValue(s.indexByTime)
	s.sendsUp = map[string]bool{}
	s.refilled = ups.Refilled
	s.isPartlyRead = ups.IsPartlyRead
	byLabels := map[uint64]*target{}
	for server, list := range ups.Servers {
		for i := range list {
			s.addScrapes(byLabels, server, &list[i])
		}
	}
	for _, up := range ups.Stored {
		if g := byLabels[up.Labels.Hash()]; g != nil {
			g.addStored(up.Samples)
		}
	}
	s.addStoredByOthers(ups)
	s.findIntervals()
	for _, g := range s.targets {
		g.scrapes[s.unread] = g.storedOfNoServer()
	}
	s.findReplicas(ups.Others)
	s.timeline = s.newTimeline(ups.Period, ups.Earlier)
	return s
}

// addStored records stored scrapes. If two have the same time, the one that was added first is kept.
func (g *target) addStored(scrapes []Sample) {
	g.stored = append(g.stored, scrapes...)
	SortByTime(g.stored)
	g.stored = slices.CompactFunc(g.stored, func(a, b Sample) bool { return a.T == b.T })
}

// addStoredByOthers infers the stored scrapes from series other than `up`, for sites whose allow-list drops `up`. Any
// series with the timestamps of its target's scrapes shows equally well whose scrapes are stored.
func (s *Site) addStoredByOthers(ups Ups) {
	targets := map[uint64]*target{}
	for server, list := range ups.Others {
		for i := range list {
			if g := s.targetOf(server, &list[i]); g != nil && g.hasTimesOf(server, &list[i]) {
				targets[list[i].Labels.Hash()] = g
			}
		}
	}
	for _, series := range ups.Stored {
		g := targets[series.Labels.Hash()]
		if g == nil {
			continue
		}
		var more []Sample
		for _, sample := range series.Samples {
			if !hasTime(g.stored, sample.T) {
				more = append(more, Sample{sample.T, 1})
			}
		}
		g.addStored(more)
	}
}

// hasTimesOf reports whether a server's series has the timestamps of the target's scrapes, rather than timestamps that
// the exporter sets. It checks only the first and the last sample.
func (g *target) hasTimesOf(server int, series *Series) bool {
	span := SpanOf(series.Samples)
	return hasTime(g.scrapes[server], span.From) && hasTime(g.scrapes[server], span.To-1)
}

// storedOfNoServer returns the stored scrapes whose timestamps no server has. They are attributed to the unread server.
func (g *target) storedOfNoServer() (scrapes []Sample) {
	for _, scrape := range g.stored {
		if !slices.ContainsFunc(g.scrapes, func(own []Sample) bool { return hasTime(own, scrape.T) }) {
			scrapes = append(scrapes, scrape)
		}
	}
	return scrapes
}

// addScrapes adds the samples of a server's `up` series to its target, which it creates if necessary. Servers share a
// target if `up` has the same labels in the storage. If a rule drops `up`, its labels on the server are used instead.
func (s *Site) addScrapes(byLabels map[uint64]*target, server int, up *Series) {
	key := up.Labels.Hash()
	if up.Labels.IsEmpty() {
		key = up.Own.Hash()
	} else {
		s.sendsUp[up.Job()] = true
	}
	g := byLabels[key]
	if g == nil {
		g = &target{
			Address: holes.Address{Job: up.Job(), Instance: up.Instance()},
			own:     make([]labels.Labels, s.servers), scrapes: make([][]Sample, s.servers),
		}
		byLabels[key] = g
		s.targets = append(s.targets, g)
		s.byInstance[g.Instance] = append(s.byInstance[g.Instance], g)
	}
	g.own[server] = labels.NewBuilder(up.Own).Del(model.MetricNameLabel).Labels()
	if g.scrapes[server] == nil {
		g.scrapes[server] = up.Samples
		return
	}
	g.scrapes[server] = slices.Concat(g.scrapes[server], up.Samples) // a rule drops the label in which the two differ
	SortByTime(g.scrapes[server])
}

// evidenceMin is the number of scrapes needed to rule out a coincidence.
const evidenceMin = 3

// findIntervals sets the median and the longest scrape interval of the site, from the targets that have enough scrapes.
func (s *Site) findIntervals() {
	var intervals []int64
	for _, g := range s.targets {
		for _, scrapes := range g.scrapes {
			if len(scrapes) > evidenceMin {
				intervals = append(intervals, intervalNear(scrapes, len(scrapes)/2))
			}
		}
	}
	if len(intervals) == 0 {
		intervals = append(intervals, usualInterval)
	}
	slices.Sort(intervals)
	s.interval = intervals[len(intervals)/2]
	s.longest = intervals[len(intervals)-1]
}

// findReplicas treats servers as replicas if they have a job and instance in common. It cannot compare whole label
// sets, because a new external label changes all of them. If a site's only job was renamed on one server, the job is
// recognized by its metrics.
func (s *Site) findReplicas(others [][]Series) {
	metrics := map[string]map[string]bool{} // by job
	for _, series := range slices.Concat(others...) {
		if series.traits().Has(holes.Up | holes.Report) {
			continue
		}
		if metrics[series.Job()] == nil {
			metrics[series.Job()] = map[string]bool{}
		}
		metrics[series.Job()][series.Metric()] = true
	}
	isSameJob := func(a, b string) bool { return a == b || len(metrics[a]) > 0 && areMostlySame(metrics[a], metrics[b]) }
	s.areReplica = make([][]bool, s.servers)
	for a := range s.servers {
		s.areReplica[a] = make([]bool, s.servers)
		for b := range s.servers {
			s.areReplica[a][b] = a != b && s.haveCommonTarget(a, b, isSameJob)
		}
	}
}

// haveCommonTarget reports whether servers a and b scrape the same instance in the same job, which makes them replicas.
func (s *Site) haveCommonTarget(a, b int, isSameJob func(a, b string) bool) bool {
	for _, g := range s.targets {
		if len(g.scrapes[a]) == 0 {
			continue
		}
		for _, other := range s.byInstance[g.Instance] {
			if len(other.scrapes[b]) > 0 && isSameJob(g.Job, other.Job) {
				return true
			}
		}
	}
	return false
}

// SendsUp reports whether any `up` series of a job passes the relabelling rules, and so belongs in the storage.
func (s *Site) SendsUp(job string) bool { return s.sendsUp[job] }

// Interval returns the longest scrape interval.
func (s *Site) Interval() int64 { return s.longest }

// MarginMax is the largest Margin.
const MarginMax = 5 * minute

// Margin returns how much extra time a comparison must read on each side of its period to find the edges of holes.
func (s *Site) Margin() int64 { return min(max(5*s.longest, minute), MarginMax) }

// intervalAt returns the scrape interval of a target at a time. If the servers differ, the longest counts.
func (s *Site) intervalAt(g *target, t int64) (interval int64) {
	for _, scrapes := range g.scrapes[:s.unread] {
		i, _ := search(scrapes, t)
		isBetween := i > 0 && i < len(scrapes)
		if isBetween || len(around(scrapes, t, s.longest)) > 0 {
			interval = max(interval, intervalNear(scrapes, i))
		}
	}
	return cmp.Or(interval, s.interval)
}

// isGood reports whether a scrape, which is a sample of `up`, has succeeded.
func isGood(scrape Sample) bool { return scrape.V != 0 }

// isReached reports whether a server has a successful scrape of the target within reach of t.
func (g *target) isReached(server int, t, reach int64) bool {
	return slices.ContainsFunc(around(g.scrapes[server], t, reach), isGood)
}

// targetOf returns the target whose scrapes brought a series, or nil, as for an alert or a rule result. Of the targets
// whose labels the series has, it takes the one with the most labels.
func (s *Site) targetOf(server int, series *Series) *target {
	traits := series.traits()
	if traits.Has(holes.Alert) {
		return nil
	}
	var best *target
	for _, g := range s.byInstance[series.Own.Get(model.InstanceLabel)] {
		if len(g.scrapes[server]) == 0 || !hasAll(series.Own, g.own[server]) {
			continue
		}
		if best == nil || g.own[server].Len() > best.own[server].Len() {
			best = g
		}
	}
	// A rule may keep all labels of a target, but it is not evaluated at the times of that target's scrapes.
	if traits.Has(holes.Rule) && (best == nil || !best.hasTimesOf(server, series)) {
		return nil
	}
	if best != nil || len(series.Samples) == 0 {
		return best
	}
	// Relabelling or honor_labels has changed the target's labels, so the time of the scrape decides.
	byTime := s.scrapedAt()[server]
	first, last := byTime[series.Samples[0].T], byTime[series.Samples[len(series.Samples)-1].T]
	if first != last {
		return nil
	}
	return first
}

// hasAll reports whether set has all labels of part, with the same values.
func hasAll(set, part labels.Labels) bool {
	has := true
	part.Range(func(l labels.Label) { has = has && set.Get(l.Name) == l.Value })
	return has
}

// indexByTime returns, for each real server, the target that it scraped at each timestamp. The entry is nil if several
// targets share the timestamp.
func (s *Site) indexByTime() []map[int64]*target {
	index := make([]map[int64]*target, s.unread)
	for server := range index {
		index[server] = map[int64]*target{}
		for _, g := range s.targets {
			for _, scrape := range g.scrapes[server] {
				if _, isTaken := index[server][scrape.T]; isTaken {
					index[server][scrape.T] = nil
				} else {
					index[server][scrape.T] = g
				}
			}
		}
	}
	return index
}
