package compare

import (
	"cmp"
	"slices"
	"sync"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/ingest/holes"
)

// Ups has all series `up` of a period.
type Ups struct {
	Period  Period
	Servers [][]Series // by server; also those that a rule drops
	Stored  []Series
	// Foreign are series of the storage with labels that no server would give them today.
	Foreign []Series
	// Current is the server that was current before the period, or Unknown.
	Current int
}

// Unknown stands for no server.
const Unknown = -1

// Site knows the targets of a group over a period, their scrapes, and which server was current. It does not change,
// so several comparisons may use it at once.
type Site struct {
	servers    int
	targets    []*target
	byInstance map[string][]*target
	areReplica [][]bool // by two servers
	interval   int64    // the median of the targets' intervals
	longest    int64
	timeline   timeline
	// scrapedAt returns, by server and time, the target that was scraped then; nil if there are several.
	scrapedAt func() []map[int64]*target
}

// target is one label set of `up`.
type target struct {
	job      string
	instance string
	own      []labels.Labels // by server, without the name
	scrapes  [][]Sample      // by server
	isSent   bool            // no rule drops its `up`
	stored   []Sample        // its `up` in the storage
	foreign  []Sample        // its scrapes that the storage has under other labels
}

// NewSite finds the targets and the current servers.
func NewSite(ups Ups) *Site {
	s := &Site{servers: len(ups.Servers), byInstance: map[string][]*target{}}
	byLabels := map[uint64]*target{}
	for server, list := range ups.Servers {
		for i := range list {
			s.addScrapes(byLabels, server, &list[i])
		}
	}
	for _, up := range ups.Stored {
		if g := byLabels[up.Labels.Hash()]; g != nil {
			g.stored = up.Samples
		}
	}
	for _, up := range ups.Foreign {
		for _, g := range s.byInstance[up.Labels.Get(model.InstanceLabel)] {
			g.adopt(up.Samples)
		}
	}
	s.findIntervals()
	s.findReplicas()
	s.timeline = s.newTimeline(ups.Period, ups.Current)
	s.scrapedAt = sync.OnceValue(s.indexByTime)
	return s
}

func (s *Site) addScrapes(byLabels map[uint64]*target, server int, up *Series) {
	key := up.Labels.Hash()
	if up.Labels.IsEmpty() {
		key = up.Own.Hash()
	}
	g := byLabels[key]
	if g == nil {
		g = &target{
			job: up.Own.Get(model.JobLabel), instance: up.Own.Get(model.InstanceLabel), isSent: !up.Labels.IsEmpty(),
			own: make([]labels.Labels, s.servers), scrapes: make([][]Sample, s.servers),
		}
		byLabels[key] = g
		s.targets = append(s.targets, g)
		s.byInstance[g.instance] = append(s.byInstance[g.instance], g)
	}
	g.own[server] = labels.NewBuilder(up.Own).Del(model.MetricNameLabel).Labels()
	if g.scrapes[server] == nil {
		g.scrapes[server] = up.Samples
		return
	}
	g.scrapes[server] = slices.Concat(g.scrapes[server], up.Samples) // a rule drops the label in which the two differ
	SortByTime(g.scrapes[server])
}

// evidenceMin is the number of scrapes from which a coincidence is ruled out.
const evidenceMin = 3

// adopt takes a foreign `up` for this target's, if it has the times of its scrapes.
func (g *target) adopt(foreign []Sample) {
	common := 0
	for _, scrapes := range g.scrapes {
		forCommonTimes(foreign, scrapes, func(int) { common++ })
	}
	if common < max(evidenceMin, len(foreign)/2) {
		return
	}
	if len(g.stored) > 0 { // from then on today's labels hold, and the other series is a copy by another path
		foreign = Within(foreign, Period{-never, g.stored[0].T})
	}
	g.foreign = foreign
}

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

// findReplicas takes servers for replicas if they have a job and instance in common. Whole label sets would not do,
// because a new external label changes all of them.
func (s *Site) findReplicas() {
	byAddress := map[holes.Address][]*target{}
	for _, g := range s.targets {
		address := holes.Address{Job: g.job, Instance: g.instance}
		byAddress[address] = append(byAddress[address], g)
	}
	s.areReplica = make([][]bool, s.servers)
	for a := range s.servers {
		s.areReplica[a] = make([]bool, s.servers)
		for b := range s.servers {
			for _, targets := range byAddress {
				if a != b && isScrapedBy(targets, a) && isScrapedBy(targets, b) {
					s.areReplica[a][b] = true
					break
				}
			}
		}
	}
}

func isScrapedBy(targets []*target, server int) bool {
	return slices.ContainsFunc(targets, func(g *target) bool { return len(g.scrapes[server]) > 0 })
}

// MarginMax is the largest Margin.
const MarginMax = 5 * minute

// Margin returns how much a comparison must see on each side of its period, to know the edges of holes.
func (s *Site) Margin() int64 { return min(max(5*s.longest, minute), MarginMax) }

// intervalAt returns the scrape interval of a target at a time. If the servers differ, the longest counts.
func (s *Site) intervalAt(g *target, t int64) (interval int64) {
	for _, scrapes := range g.scrapes {
		i, _ := search(scrapes, t)
		isBetween := i > 0 && i < len(scrapes)
		if isBetween || len(around(scrapes, t, s.longest)) > 0 {
			interval = max(interval, intervalNear(scrapes, i))
		}
	}
	return cmp.Or(interval, s.interval)
}

func isGood(scrape Sample) bool { return scrape.V != 0 }

// isReached says whether a server has a good scrape of the target at most reach away from t.
func (g *target) isReached(server int, t, reach int64) bool {
	return slices.ContainsFunc(around(g.scrapes[server], t, reach), isGood)
}

// targetOf returns the target whose scrapes brought a series, or nil.
func (s *Site) targetOf(server int, series *Series) *target {
	if series.traits().Has(holes.Rule | holes.Alert) {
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

func hasAll(set, part labels.Labels) bool {
	has := true
	part.Range(func(l labels.Label) { has = has && set.Get(l.Name) == l.Value })
	return has
}

func (s *Site) indexByTime() []map[int64]*target {
	index := make([]map[int64]*target, s.servers)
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
