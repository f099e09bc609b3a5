package fill

import (
	"cmp"
	"math"
	"net/netip"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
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
