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
	federating []uint32 // see recordFederation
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
	bucketLoggedAt  int64 // time of the newest value of a classic bucket in the log, until those have ended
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
	oldestHeld: forever, bucketsDifferAt: never, bucketLoggedAt: never, renamedAt: never, split: split{time: never},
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

const (
	stepMax = 10 * 60_000
	// slowestInterval is the longest scrape interval that the waits for a standby allow for.
	slowestInterval = 5 * 60_000
	// A confirmed interval is replaced when another distance between scrapes occurs this many times in a row. A longer
	// interval is accepted sooner, because a standby's scrapes are stored between the current source's until it is
	// known. Two consecutive holes of the same length are rare.
	repeatsToShorten  = 3
	repeatsToLengthen = 2
)

// step learns the interval of a target from the distances between the scrapes of a source. Neither a late scrape
// nor a hole changes it.
type step struct {
	usual int32 // milliseconds; 0: not known
	// other is the last distance that differed from usual, or 0. Until isConfirmed, it is the distance before usual.
	other int32
	// slowest is the interval of the slowest endpoint if several share the target's `up`, or 0; see endpoints.go.
	slowest int32
	// ofSeries is the last distance between two samples of an exposed series before the interval was confirmed, or 0.
	ofSeries int32
	repeats  uint8 // how often other has occurred in a row
	// isConfirmed means that the same distance has occurred twice in a row, so that usual is more than a guess.
	isConfirmed bool
	// isThinned means that a healthy source leaves out single scrapes; see recordFederation.
	isThinned bool
	// seemsSlow means that the target has been known for over a minute before any source scraped it twice.
	seemsSlow bool
}

// interval returns the time that a source usually takes from one scrape to the next, in milliseconds, or 0.
func (s step) interval() int64 {
	if s.isThinned {
		return s.measured() * 3 / 2
	}
	return max(s.measured(), int64(s.slowest))
}

// measured returns the target's scrape interval in milliseconds, or 0, without the allowance for federation. Until the
// interval is confirmed, it is the shorter of the last two distances, because the longer one may be a hole.
func (s step) measured() int64 {
	if s.isConfirmed || s.other == 0 {
		return int64(s.usual)
	}
	return int64(min(s.usual, s.other))
}

// isAbout reports whether the distance d is within an eighth of usual.
func isAbout(d, usual int32) bool { return max(d-usual, usual-d) <= usual/8 }

// record learns from the distance between two consecutive scrapes of one source.
func (s *step) record(distance int64) {
	d := int32(min(distance, stepMax))
	switch {
	case isAbout(d, s.usual) && d < offsetMax && !s.isConfirmed && s.repeats == 0:
		// A second endpoint in the middle of an interval also gives the same short distance twice, so a third is
		// needed.
		s.other = d
		s.repeats = 1
		return
	case isAbout(d, s.usual): // the scrape is on time
		s.confirm()
		return
	case !s.isConfirmed: // the target is new, and its latest distance is the best guess
		s.other = s.usual
		s.repeats = 0
		s.usual = d
		return
	}
	// A late scrape or a hole causes such a distance once. Only a changed scrape_interval causes it again and again.
	repeats := uint8(1)
	if isAbout(d, s.other) {
		repeats += s.repeats
	}
	needed := uint8(repeatsToShorten)
	if d > s.usual {
		needed = repeatsToLengthen
	}
	if repeats >= needed {
		s.usual = d
		s.confirm()
		return
	}
	s.other = d
	s.repeats = repeats
}

// confirm accepts usual as the interval, and forgets any other distance.
func (s *step) confirm() {
	s.isConfirmed = true
	s.other = 0
	s.repeats = 0
}

// Suppose that a pair federates every 15 s from a server that scrapes every 10 s. Each replica gets two out of three
// scrapes, so its samples are alternately 10 s and 20 s apart, and the other replica often has the scrape in between.
// Neither has missed anything. This happens whenever the federation interval is between one and two scrape intervals.
//
// A federated target is recognized by a scrape that has the same timestamp in two sources. The target that federates it
// has no samples with the timestamps of its own scrapes.

// federatingMax bounds the targets that are remembered as federating. Only their intervals matter.
const federatingMax = 16

// mayFederate reports whether a target looks like a /federate endpoint: some source scrapes it successfully, but no
// recent sample has the timestamp of its scrapes, because federated samples keep their original timestamps.
func (g *target) mayFederate() bool {
	hasSamples := g.fullness.now.samples > 0 || g.fullness.before.samples > 0
	return !hasSamples && slices.ContainsFunc(g.sources, presence.isUp)
}

// recordFederation updates what is known about federation from a scrape of the target at position. It is called when
// the scrape's first sample or its `up` arrives. If two sources have had a scrape of the target with the same
// timestamp, and some federating target has an interval that would skip scrapes, the target is marked as thinned. Its
// interval then counts as 1.5 times as long, so that a skipped scrape is not a hole.
func (ts *targets) recordFederation(position uint32, sc *scrape) {
	g := &ts.list[position]
	if g.mayFederate() && !slices.Contains(ts.federating, position) {
		// This target looks like a /federate endpoint. It is listed in place of those that no longer do.
		ts.federating = slices.DeleteFunc(ts.federating, func(at uint32) bool { return !ts.list[at].mayFederate() })
		if len(ts.federating) < federatingMax {
			ts.federating = append(ts.federating, position)
		}
	}
	other := g.after(sc.time, func(other *scrape) bool { return other.source != sc.source || other.time > sc.time })
	if other != nil && other.time == sc.time { // two servers have the same timestamp, so both have it from a third
		g.looksFederated = !sc.contradicts(other)
	}
	// It is not known through which endpoint the target is federated, so any that skips scrapes counts.
	g.step.isThinned = g.looksFederated && slices.ContainsFunc(ts.federating, func(at uint32) bool {
		return at != position && ts.list[at].mayThin(g)
	})
}

// contradicts reports whether two scrapes with the same time are not copies of one: their sizes or durations differ.
func (sc *scrape) contradicts(other *scrape) bool {
	both := sc.flags & other.flags
	return both&hasSize != 0 && sc.size != other.size || both&hasDuration != 0 && sc.took != other.took
}

// mayThin reports whether a target may federate another one, and leave out some of its scrapes. That happens if g's
// interval is between one and two intervals of the federated target, and is assumed while g's interval is unknown.
func (g *target) mayThin(federated *target) bool {
	own, other := g.step.measured(), federated.step.measured()
	return g.mayFederate() && (own == 0 || own > other+other/16 && own < 2*other)
}
