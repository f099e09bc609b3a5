package fill

import (
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm/wire"
)

// targets are the pairs of `job` and `instance` that the series of a table have.
type targets struct {
	list   []target
	byHash map[uint64]uint32 // positions in list
}

// target says when each source has scraped one target well. That is when it had `up` = 1. For labels without the metric
// `up`, as from recording rules or federation, every sample counts.
type target struct {
	hash    uint64
	job     string
	hasUp   bool
	step    int64 // the scrape interval; 0: not known
	sources []scrapes
}

// scrapes are the scrapes of one target by one source.
type scrapes struct {
	source sourceID
	good   int64 // time of the last good one
	failed int64 // time of the last `up` = 0, or stale marker of `up`
	// The last hole lies between the good scrapes at these times.
	holeFrom, holeUntil int64
}

const jobBytesMax = 64

// findTarget returns the position of the target of a series, and adds the target if it is new and there is memory.
func (t *Table) findTarget(labels []wire.Label) (at uint32, ok bool) {
	var job, instance string
	for _, l := range labels {
		switch l.Name {
		case "job":
			job = l.Value
		case "instance":
			instance = l.Value
		}
	}
	hash := xxh3.HashStringSeed(instance, xxh3.HashString(job))
	if at, ok = t.targets.byHash[hash]; ok || !t.charge(targetBytes) {
		return at, ok
	}
	job = strings.Clone(strings.ToValidUTF8(job[:min(len(job), jobBytesMax)], ""))
	return t.targets.add(target{hash: hash, job: job}), true
}

func (ts *targets) add(g target) uint32 {
	if ts.byHash == nil {
		ts.byHash = make(map[uint64]uint32)
	}
	at := uint32(len(ts.list))
	ts.list, ts.byHash[g.hash] = append(ts.list, g), at
	return at
}

func (g *target) scrapesOf(source sourceID) scrapes {
	for _, s := range g.sources {
		if s.source == source {
			return s
		}
	}
	return scrapes{source, never, never, never, never}
}

// noteScrape notes what a sample says about the scrape of its target.
func (t *Table) noteScrape(r *row, from sourceID, s wire.Sample) {
	g := &t.targets.list[r.target]
	if r.has(isUp) || !g.hasUp && s.Kind == wire.Scraped && !r.has(isAlert) {
		g.note(from, s)
	}
}

func (g *target) note(from sourceID, sample wire.Sample) {
	i := slices.IndexFunc(g.sources, func(s scrapes) bool { return s.source == from })
	if i < 0 {
		i, g.sources = len(g.sources), append(g.sources, g.scrapesOf(from))
	}
	s := &g.sources[i]
	if sample.Kind != wire.Scraped {
		s.failed = max(s.failed, sample.Time)
		return
	}
	if s.good == never || g.step > 0 && isHole(sample.Time-s.good, g.step) {
		s.holeFrom, s.holeUntil = s.good, sample.Time
	}
	s.good = max(s.good, sample.Time)
}

// isLacked says whether the current source has no good scrape of the target around the time of a standby's sample. A
// target that is down for both is not lacked. interval stands for the target's own, while that is not known.
func (g *target) isLacked(current, standby sourceID, at, interval int64) bool {
	if g.step > 0 {
		interval = g.step
	}
	own, other := g.scrapesOf(current), g.scrapesOf(standby)
	isDownForBoth := !isHole(at-own.failed, interval) && other.failed >= at && other.lacks(at, interval)
	return own.lacks(at, interval) && !isDownForBoth
}

// lacks says whether there is no good scrape around a time.
func (s scrapes) lacks(at, interval int64) bool {
	return at >= s.good+interval/2 || at >= s.holeFrom+interval/2 && at <= s.holeUntil-interval*4/10
}
