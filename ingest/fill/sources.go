package fill

import (
	"cmp"
	"math"
	"net/netip"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// sourceID identifies a source within a table. 0 means no source.
type sourceID uint8

// someSource stands for a source that is not known any more.
const someSource sourceID = math.MaxUint8

// source is what a table knows about a source as a whole. Its times are sample times.
type source struct {
	name string
	// replicaSet is the same for sources that have shared a target, directly or through others. Only those are replicas.
	replicaSet    int
	first, newest int64 // of all its requests
	firstHeardAt  int64 // the current source's time when the first of them came
	// overlappedAt is the current source's time when the two last had a target in common, or one of them had no target
	// that it scraped successfully.
	overlappedAt        int64
	isUnnamed           bool // its name is an address
	splits              splits
	newestBuffered      int64 // the newest in the requests that Hold has seen
	newestUp            int64
	resumedAt           int64 // when it began to send or to scrape, or began again after a pause
	round               int64 // the shortest distance between two scrapes of a target; 0: not known
	ups                 upTimes
	isCheckedForRenames bool // Compare has looked for renamed targets since the source caught up
}

// sourceList has the sources of a table, and knows which of them are replicas.
type sourceList struct {
	sources []source // a sourceID is a position in this list plus one
	current sourceID
	// The number of replica sets, and the last one that was made; see source.replicaSet.
	replicaSets, lastReplicaSet int
	hasSeveralAddresses         bool // some source is the current one under another address
	hadReplicas                 bool // see SetHadReplicas
	needsRereading              bool

	inherited    []string // see InheritReplicas
	deduplicated []string // see RecallDeduplicated
}

func (ss *sourceList) source(id sourceID) *source { return &ss.sources[id-1] }

// sourceID returns the id of a source, or 0 if the table has too many sources. The paths of a server count as one
// source here, so the caller must pass the requests of only one path.
func (ss *sourceList) sourceID(name string) sourceID {
	name = fsm.ServerOf(name)
	if i := slices.IndexFunc(ss.sources, func(s source) bool { return s.name == name }); i >= 0 {
		return sourceID(i + 1)
	}
	if len(ss.sources) == sourcesMax {
		return 0
	}
	id := sourceID(len(ss.sources) + 1)
	ss.sources = append(ss.sources, source{
		name: name, replicaSet: ss.newReplicaSet(), isUnnamed: IsUnnamed(name),
		first: forever, firstHeardAt: forever, newest: never, newestBuffered: never, newestUp: never,
		resumedAt: never, overlappedAt: never,
	})
	ss.joinIfInherited(id)
	return id
}

// IsUnnamed reports whether a source is known only by its address.
func IsUnnamed(source string) bool {
	_, err := netip.ParseAddr(fsm.ServerOf(source))
	return err == nil
}

const sourcesMax = int(someSource) - 1

// HasRoomForSources reports whether less than three quarters of the table's source IDs are used. IDs are never freed,
// so otherwise the caller should replace the table before they run out.
func (ss *sourceList) HasRoomForSources() bool { return len(ss.sources) < sourcesMax*3/4 }

// newReplicaSet counts a new replica set, and returns a number that no other set has had.
func (ss *sourceList) newReplicaSet() int {
	ss.replicaSets++
	ss.lastReplicaSet++
	return ss.lastReplicaSet
}

// resumeEvery bounds how often a pause in a source's requests counts as a start.
const resumeEvery = 3 * 60_000

// recordRequest records the newest sample time of a source's request. heard is the current source's time when the
// request came, or before never if there is none yet.
func (t *Table) recordRequest(from sourceID, newest, heard int64) {
	s := t.source(from)
	hasPaused := newest-s.newest > cmp.Or(s.round, holes.PresumedInterval)*9/8+t.Delay.Milliseconds()
	// A source that has lost its fast targets pauses all the time, and must not count as starting each time.
	if hasPaused && newest-s.resumedAt > resumeEvery {
		// It has probably restarted, so no earlier scrape counts as missed. `up` would show that too late, because a
		// server that starts may send rules first.
		s.resumedAt = newest
	}
	s.first = min(s.first, newest)
	s.firstHeardAt = min(s.firstHeardAt, heard)
	s.newest = max(s.newest, newest)
}

// recordSourceUp records what a sample of `up` says about its source, before the target records it. It updates when the
// source resumed scraping, and its shortest interval. The source also becomes a replica of the other sources that have
// scraped the target, unless the target has merely moved between unrelated sources.
func (t *Table) recordSourceUp(g *target, from sourceID, at int64) {
	if from == 0 { // the table has no ID left for the source
		return
	}
	s := t.source(from)
	if at-s.newestUp > g.interval()*9/8 { // it has scraped nothing for over an interval, as during a restart
		s.resumedAt = max(s.resumedAt, at)
	}
	s.newestUp = max(s.newestUp, at)
	for _, p := range g.sources {
		switch distance := at - p.newest(); {
		case p.source == from:
			if distance > 0 && distance <= stepMax { // neither a retry nor a long outage shows an interval
				s.round = min(distance, cmp.Or(s.round, distance))
			}
		case t.replicaSets == 1: // all are replicas already
		case !t.areKnownUnrelated(from, p.source): // one target in common is enough for a source without a role
			t.join(from, p.source)
		case p.lastScrape-g.presenceOf(from).first >= g.interval() && !holes.IsHole(distance, g.interval()):
			// They were unrelated, but both have kept scraping the target for an interval. So it has not merely moved
			// from one agent to another.
			t.join(from, p.source)
		}
	}
}

// LooksScraped reports whether most series have a job and an instance, and are not results of rules.
func (t *Table) LooksScraped() bool { return t.scrapedVotes > 0 }

// LooksScrapedWithoutInstance reports whether most series would look scraped if they had an instance. The results of
// rules often have only a job too, and not always a colon in their names. So some name must end in `_total`.
func (t *Table) LooksScrapedWithoutInstance() bool {
	return t.withOnlyJob.counters > 0 && t.scrapedVotes+2*t.withOnlyJob.series > 0
}

// HasTargets reports whether any source has recently sent the metric `up`.
func (t *Table) HasTargets() bool {
	return slices.ContainsFunc(t.sources, func(s source) bool { return s.newestUp > max(never, t.clock-stepMax) })
}

// A server without a name is identified by its address, so behind several proxies it looks like several sources. This
// can be detected, because each address delivers different series of the same scrape. Equal timestamps alone are not
// enough: two servers that federate have them too, but they deliver the same samples.

// split is the last scrape of a target that has come from the current source and from another address.
type split struct {
	time       int64
	source     sourceID
	hasRepeats bool // both have sent the same sample, or each has sent an `up`
}

// splits counts the scrapes that a source has split with the current one.
type splits struct{ complementary, repeated uint8 }

// detectSplitScrape checks whether the sample at time at belongs to a scrape that arrives partly from the current
// source and partly from another IP address, and whether both have sent the same sample (g.split). When the target's
// next scrape begins, the result is added to that address's counts, from which isAddressOfCurrent decides whether both
// addresses are one server. It must be called before the sample is recorded in its row.
func (t *Table) detectSplitScrape(r *row, from sourceID, at int64) {
	g := t.targetOf(r)
	if g.split.source != 0 && at > g.split.time { // a new scrape: all shards had time to send the last one
		t.source(g.split.source).splits.add(g.split.hasRepeats)
		t.hasSeveralAddresses = t.hasSeveralAddresses || t.isAddressOfCurrent(g.split.source)
		g.split.source = 0
	}
	for i := g.search(at); i < len(g.scrapes) && g.scrapes[i].time == at; i++ {
		other := g.scrapes[i].source
		if (from == t.current) == (other == t.current) { // exactly one of the two must be the current source
			continue
		}
		standby := from
		if from == t.current {
			standby = other
		}
		if !t.source(standby).isUnnamed { // a source with a name of its own is another server
			continue
		}
		if at > g.split.time { // the first sample that shows this scrape to be split
			g.split = split{time: at, source: standby}
		}
		ofOther := moment{at, other}
		isRepeat := r.loggedMoment() == ofOther || r.seenMoment() == ofOther
		isSecondUp := r.has(isUp) && g.scrapes[i].has(hasUp) // a scrape has one, whatever labels its server adds
		if (isRepeat || isSecondUp) && at == g.split.time {
			// One server sends each sample once. These are two servers with equal timestamps, as when both federate.
			g.split.hasRepeats = true
		}
	}
}

// add counts one scrape that came from two addresses: as repeated if both sent the same sample, as two servers would,
// and otherwise as complementary. Halving the counts lets old evidence fade.
func (s *splits) add(hasRepeats bool) {
	const memory = 64
	if s.complementary+s.repeated >= memory {
		s.complementary /= 2
		s.repeated /= 2
	}
	if hasRepeats {
		s.repeated++
	} else {
		s.complementary++
	}
}

// isAddressOfCurrent reports whether a source is the current one under another address: in most of the scrapes that
// both have sent, they sent different series. A majority is enough, because retries cause a few repeats.
func (ss *sourceList) isAddressOfCurrent(id sourceID) bool {
	s := ss.source(id).splits
	return id != ss.current && s.complementary > s.repeated
}

// looksForAddresses reports whether the current source may have another address. That is possible only if it is
// identified by its address and not by a name.
func (ss *sourceList) looksForAddresses() bool {
	return ss.current != 0 && ss.source(ss.current).isUnnamed
}

// swapAddresses gives the former source the new source's counts of scrapes that the two have split between them. If
// these counts showed both to be one server behind two IP addresses, that is then still known after the switchover.
func (ss *sourceList) swapAddresses(former sourceID) {
	if former != 0 && ss.current != 0 {
		ss.source(former).splits = ss.source(ss.current).splits
	}
	ss.reviewAddresses()
}

// reviewAddresses recomputes hasSeveralAddresses: whether any standby is really the current source under another IP
// address.
func (ss *sourceList) reviewAddresses() {
	ss.hasSeveralAddresses = false
	for i := range ss.sources {
		ss.hasSeveralAddresses = ss.hasSeveralAddresses || ss.isAddressOfCurrent(sourceID(i+1))
	}
}

// admitBesideAddresses reports whether a sample stays in the request of a current source that also sends from other IP
// addresses. All samples come from one server, so none can replace or contradict another, and only their order matters.
// It first writes the series' held samples that are older than s.
func (a *admission) admitBesideAddresses(r *row, s *inspected) bool {
	a.applyHeld(r, s.Time, &s.Reading, a)
	if s.Time <= r.last {
		// A retry of the newest sample is kept. Anything else is out of order, or has come through another address.
		return r.lastBy == a.current && s.Time == r.last
	}
	g := a.targetOf(r)
	if sc := g.find(a.current, s.Time); sc != nil && s.Kind == wire.Scraped { // no scrape competes with it
		a.take(g, sc, false)
	}
	r.recordLogged(g, a.current, s.Reading)
	return true
}
