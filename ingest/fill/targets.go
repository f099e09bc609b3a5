package fill

import (
	"cmp"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// targets are the targets of a table. place.go says which series belong to each.
type targets struct {
	list []target
	// The maps have positions in list.
	byAddress  map[uint64]*siblingSet // by the hash of `job` and `instance`
	byInstance map[string][]uint32
	byMoment   map[moment]scrapedAt
	unused     []uint32 // positions in list that can be used again
	federating []uint32 // see federation.go
}

// target has the recent scrapes of one target by all sources. It is identified by the labels of its `up`. The series of
// a `job` and `instance` without `up`, such as the results of recording rules, form a target without labels and without
// scrapes.
type target struct {
	address        uint64   // hash of `job` and `instance`
	labels         []uint64 // see Table.labelHashes; nil until its `up` has come
	set            *siblingSet
	siblingsOffset uint16 // see siblings
	job            string
	instance       string
	names          nameSketch
	withheld       uint32 // samples; see withheldCounts
	split          split
	// bucketsDifferAt is the time of the newest sample of a bucket that only a standby has.
	bucketsDifferAt int64
	renamedAt       int64 // time of the newest scrape that was skipped as renamed
	isLocal         bool  // the instance is localhost
	isNamed         bool  // it has a job and an instance
	wasRemoved      bool  // some source has ended its `up`
	looksFederated  bool  // two sources have had a scrape with the same time
	hasOwnTimes     bool  // the exporter sets the timestamps of some series
	hasCounter      bool  // some series is certainly a counter
	isUsed          bool  // a series has belonged to it since Expire began
	oldestHeld      int64 // time of the oldest held sample that Expire has found
	held            heldOfTarget
	step            step
	longDistanceEnd int64 // end of the last distance of more than a minute that step has learned from
	sharesUpUntil   int64 // when step.slowest expires
	// currentSentUpTo is the time of the target's newest sample in the log that a source has sent while it was current.
	currentSentUpTo int64
	sources         []presence

	scrapes  []scrape // in order of time
	fullness fullness
	found    int // position of the scrape that was found last
	// othersTakenUpTo is the time of the newest taken scrape of a source that is not current: a fill, or a scrape from
	// before a switchover.
	othersTakenUpTo int64

	resets        []fsm.Period // in which the counters were last reset
	resetLoggedAt int64        // time of the first sample in the log that shows the last reset
	disorderedAt  int64        // time of the last forgotten scrape that was read later than its times say
}

// presence records when one source has scraped one target, according to the metric `up`.
type presence struct {
	source           sourceID
	periodsSinceFull uint8 // calls of Expire since its first scrape, or the last one that was as full as any source's
	periods          uint8 // calls of Expire since the first scrape
	hasRemoved       bool  // the newest sample is a stale marker
	first            int64 // time of the first scrape since the source has the target; forever: it has never had it
	lastDistance     int64 // distance between the last two scrapes
	lastScrape       int64 // time of the last scrape, good or failed
	lastGood         int64 // time of the last good scrape
	goodSince        int64 // time of the first good scrape after the last hole
	lastFailed       int64 // time of the last `up` = 0, or stale marker of `up`
	took             int64 // duration of the last scrape
}

// newest returns the time of the source's last sample of the target's `up`, whatever its value, or never.
func (p presence) newest() int64 { return max(p.lastGood, p.lastFailed) }

// isUp reports whether the source's last scrape was a good one.
func (p presence) isUp() bool { return p.lastGood > p.lastFailed }

const labelBytesMax = 128

// keptLabel returns a copy of a label value, truncated to labelBytesMax and with invalid UTF-8 removed.
func keptLabel(value string) string {
	return strings.Clone(strings.ToValidUTF8(value[:min(len(value), labelBytesMax)], ""))
}

// addTarget adds a target, if there is memory. labels is nil if its `up` has not come.
func (t *Table) addTarget(at address, labels []uint64) (position uint32, ok bool) {
	hasRoom := t.charge(targetBytes)
	if !hasRoom {
		return 0, false
	}
	g := blankTarget
	g.address = at.hash
	g.job = keptLabel(at.Job)
	g.instance = keptLabel(at.Instance)
	g.isLocal = at.IsLocal()
	g.isNamed = at.IsOfTarget()
	g.isUsed = true
	position = t.targets.add(g)
	t.targets.setLabels(position, labels)
	return position, true
}

// blankTarget is a target without any data. It also fills the unused positions of the list, so that the rules find
// nothing there.
var blankTarget = target{
	longDistanceEnd: never, currentSentUpTo: never, othersTakenUpTo: never, resetLoggedAt: never, disorderedAt: never,
	oldestHeld: forever, bucketsDifferAt: never, renamedAt: never, split: split{time: never},
}

// add stores a target, in an unused position if there is one, indexes it by address and instance, and returns its
// position.
func (ts *targets) add(g target) uint32 {
	if ts.byAddress == nil {
		ts.byAddress = make(map[uint64]*siblingSet)
		ts.byInstance = make(map[string][]uint32)
	}
	at := uint32(len(ts.list))
	if last := len(ts.unused) - 1; last >= 0 {
		at = ts.unused[last]
		ts.unused = ts.unused[:last]
		ts.list[at] = g
	} else {
		ts.list = append(ts.list, g)
	}
	ts.join(at)
	ts.byInstance[g.instance] = append(ts.byInstance[g.instance], at)
	return at
}

// removeUnusedTargets removes the targets to which no series belongs any more.
func (t *Table) removeUnusedTargets() {
	ts := &t.targets
	for instance, positions := range ts.byInstance {
		ts.byInstance[instance] = slices.DeleteFunc(positions, func(at uint32) bool { return !ts.list[at].isUsed })
		if len(ts.byInstance[instance]) == 0 {
			delete(ts.byInstance, instance)
		}
	}
	for address, set := range ts.byAddress {
		before := len(set.positions)
		set.positions = slices.DeleteFunc(set.positions, func(at uint32) bool {
			g := &ts.list[at]
			if g.isUsed {
				return false
			}
			// Rows refer to targets by position, so the list cannot shrink. The position is kept for reuse.
			t.charge(-targetBytes - int64(cap(g.scrapes))*scrapeBytes - int64(len(g.labels))*labelBytes)
			*g = blankTarget
			ts.unused = append(ts.unused, at)
			return true
		})
		if len(set.positions) == 0 {
			delete(ts.byAddress, address)
		} else if len(set.positions) < before {
			ts.forgetRemoved(set)
		}
	}
	slices.Sort(ts.unused) // not in the order of the map
}

// interval returns the scrape interval. Until that is known, it returns Prometheus' default, or a long one if the target
// has gone without a second scrape for longer than the default.
func (g *target) interval() int64 {
	if g.step.seemsSlow {
		return cmp.Or(g.step.interval(), slowestInterval)
	}
	return cmp.Or(g.step.interval(), holes.PresumedInterval)
}

// reviewUnknownInterval marks a target as probably slow (seemsSlow) if no source has scraped it twice, although its
// first scrape was more than slowAfter, a little over a minute, before the sample time reached. Its interval is then
// presumed to be five minutes, so that the pauses between its scrapes do not look like holes.
func (g *target) reviewUnknownInterval(reached int64) {
	if g.step.usual == 0 && !g.wasRemoved && !g.step.seemsSlow {
		g.step.seemsSlow = slices.ContainsFunc(g.sources, func(p presence) bool { return reached-p.first > slowAfter })
	}
}

const slowAfter = holes.PresumedInterval + holes.PresumedInterval/8

// hasScrapes reports whether the group has the metric `up` of the target.
func (g *target) hasScrapes() bool { return len(g.sources) > 0 }

// presenceOf returns when a source has scraped the target. For a source that has never had the target, first is forever
// and the other times are never.
func (g *target) presenceOf(source sourceID) presence {
	for _, p := range g.sources {
		if p.source == source {
			return p
		}
	}
	return presence{
		source: source, first: forever, lastScrape: never, lastGood: never, goodSince: never, lastFailed: never,
	}
}

// changePresence returns a source's presence for modification, and adds it if it is new.
func (g *target) changePresence(source sourceID) *presence {
	i := slices.IndexFunc(g.sources, func(p presence) bool { return p.source == source })
	if i < 0 {
		i = len(g.sources)
		g.sources = append(g.sources, g.presenceOf(source))
	}
	return &g.sources[i]
}

// recordUp updates a source's presence from a sample of `up`, and learns the target's interval from the distance to the
// source's previous scrape.
func (g *target) recordUp(from, current sourceID, s wire.Sample) {
	own := g.presenceOf(current)
	currentHasIt := own.newest() != never && !own.hasRemoved
	// A standby may be configured with another interval. It counts only while the current source does not show one.
	maySetInterval := from == current || !currentHasIt || !g.step.isConfirmed
	p := g.changePresence(from)
	last := p.newest()
	if s.Time <= last { // a retry, or a request that is read again
		return
	}
	if s.Time > g.sharesUpUntil { // nothing has lately shown that several endpoints share this `up`
		g.step.slowest = 0
	}
	switch {
	case s.Kind == wire.StaleMarker: // the source has removed the target, which is not a scrape
	case last == never || p.hasRemoved: // the source has discovered the target, or discovered it again
		p.first = s.Time
		p.lastDistance = 0
	default:
		p.lastDistance = min(s.Time-last, stepMax)
		// All sources see the same outage. If each reported its length, that would be confirmed as the interval.
		isLong := s.Time-last > slowAfter
		isSameOutage := isLong && last < g.longDistanceEnd
		if maySetInterval && !isSameOutage {
			g.step.record(s.Time - last)
			if isLong {
				g.longDistanceEnd = s.Time
			}
		}
	}
	if s.Kind != wire.StaleMarker {
		p.lastScrape = s.Time
	}
	p.hasRemoved = s.Kind == wire.StaleMarker
	g.wasRemoved = g.wasRemoved || p.hasRemoved
	if s.Kind != wire.Scraped {
		p.lastFailed = s.Time
		return
	}
	if holes.IsHole(s.Time-p.lastGood, g.interval()) { // it reaches the target again after missed or failed scrapes
		p.goodSince = s.Time
	}
	p.lastGood = s.Time
}
