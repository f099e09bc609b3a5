package fill

import (
	"cmp"
	"math"
	"net/netip"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
)

// sourceID stands for a source within a table. 0 is no source.
type sourceID uint8

// someSource stands for a source that is not known any more.
const someSource sourceID = math.MaxUint8

// source is what a table knows about a source as a whole. Its times are sample times.
type source struct {
	name string
	// replicaSet is the same for sources that have shared a target, directly or through others. Only those are replicas.
	replicaSet    int
	first, newest int64 // of all its requests
	heard         int64 // the current source's time when the first of them came
	// overlapped is the current source's time when the two last had a target in common, or one of them had no good one.
	overlapped int64
	isUnnamed  bool // its name is an address
	splits     splits
	buffered   int64 // the newest in the requests that Hold has seen
	newestUp   int64
	resumed    int64 // when it began to send or to scrape, or began again after a pause
	round      int64 // the shortest distance between two scrapes of a target; 0: not known
}

// sourceList has the sources of a table, and knows which of them are replicas.
type sourceList struct {
	sources []source // a sourceID is a position in this list plus one
	current sourceID
	// The number of replica sets, and the last one that was made; see source.replicaSet.
	replicaSets, lastReplicaSet int
	hasAddresses                bool // some source is the current one under another address
}

func (ss *sourceList) source(id sourceID) *source { return &ss.sources[id-1] }

// sourceID returns the id of a source, or 0 if the table has too many sources. The paths of a server are one source
// here, so the caller shows the table only one of them.
func (ss *sourceList) sourceID(name string) sourceID {
	name = fsm.ServerOf(name)
	if i := slices.IndexFunc(ss.sources, func(s source) bool { return s.name == name }); i >= 0 {
		return sourceID(i + 1)
	}
	if len(ss.sources) == sourcesMax {
		return 0
	}
	id := sourceID(len(ss.sources) + 1)
	_, err := netip.ParseAddr(name)
	ss.sources = append(ss.sources, source{
		name: name, replicaSet: ss.newReplicaSet(), isUnnamed: err == nil,
		first: forever, heard: forever, newest: never, buffered: never, newestUp: never, resumed: never, overlapped: never,
	})
	return id
}

const sourcesMax = int(someSource) - 1

// HasRoomForSources says whether the table can tell many more sources from those that it knows.
func (ss *sourceList) HasRoomForSources() bool { return len(ss.sources) < sourcesMax*3/4 }

func (ss *sourceList) newReplicaSet() int {
	ss.replicaSets++
	ss.lastReplicaSet++
	return ss.lastReplicaSet
}

// resumeEvery bounds how often a pause in a source's requests counts as a start. A source that has lost its fast targets
// pauses all the time.
const resumeEvery = 3 * 60_000

// recordRequest records the newest sample time of a request. A server that starts may send rules before its first `up`.
// heard is the current source's time when the request came, or before never if there is none yet.
func (t *Table) recordRequest(from sourceID, newest, heard int64) {
	s := t.source(from)
	hasPaused := newest-s.newest > cmp.Or(s.round, holes.PresumedInterval)*9/8+t.Delay.Milliseconds()
	if hasPaused && newest-s.resumed > resumeEvery {
		s.resumed = newest
	}
	s.first = min(s.first, newest)
	s.heard = min(s.heard, heard)
	s.newest = max(s.newest, newest)
}

// recordSourceUp records what a sample of `up` says about its source, before the target records it.
func (t *Table) recordSourceUp(g *target, from sourceID, at int64) {
	if from == 0 {
		return
	}
	s := t.source(from)
	if at-s.newestUp > g.interval()*9/8 {
		s.resumed = max(s.resumed, at)
	}
	s.newestUp = max(s.newestUp, at)
	for _, p := range g.sources {
		switch distance := at - p.newest(); {
		case p.source == from:
			if distance > 0 && distance <= stepMax {
				s.round = min(distance, cmp.Or(s.round, distance))
			}
		case t.replicaSets == 1: // all are replicas already
		case !t.areKnownUnrelated(from, p.source):
			t.join(from, p.source)
		case p.scraped-g.presenceOf(from).first >= g.interval() && !holes.IsHole(distance, g.interval()):
			t.join(from, p.source) // both have gone on scraping it for an interval, so it has not merely moved
		}
	}
}

// areKnownUnrelated says whether two sources have been compared for long enough, and share nothing. A target that moves from one
// to the other does not change that: both must go on scraping it.
func (ss *sourceList) areKnownUnrelated(a, b sourceID) bool {
	isSettled := func(id sourceID) bool { return id != 0 && (id == ss.current || ss.isUnrelated(id)) }
	return isSettled(a) && isSettled(b)
}

// joinIfShared records that a source has a series, which another one may have had before. Where there are targets, a rule
// proves nothing: unrelated servers may have one with the same labels, such as a watchdog.
func (t *Table) joinIfShared(r *row, from sourceID) {
	if t.replicaSets == 1 || r.has(isAlert) {
		return
	}
	if r.has(isRule) && len(t.targets.byMoment) > 0 {
		return
	}
	for _, other := range [...]sourceID{r.lastBy, r.seenBy} {
		if other != from && (!t.targetOf(r).hasScrapes() || !t.areKnownUnrelated(from, other)) {
			t.join(from, other)
		}
	}
}

func (ss *sourceList) join(a, b sourceID) {
	if a == 0 || b == 0 || ss.source(a).replicaSet == ss.source(b).replicaSet {
		return
	}
	kept := ss.source(a).replicaSet
	ended := ss.source(b).replicaSet
	for i := range ss.sources {
		if ss.sources[i].replicaSet == ended {
			ss.sources[i].replicaSet = kept
		}
	}
	ss.replicaSets--
}

// isReplica says whether a source has been seen to overlap with the current one.
func (ss *sourceList) isReplica(id sourceID) bool {
	return ss.current == 0 || ss.source(id).replicaSet == ss.source(ss.current).replicaSet
}

// isUnrelated says whether a source has shared nothing while the current one went through two rounds of scrapes, however
// little it has sent. All that such a source sends is filled.
func (ss *sourceList) isUnrelated(id sourceID) bool {
	if ss.isReplica(id) {
		return false
	}
	s := ss.source(id)
	current := ss.source(ss.current)
	round := max(cmp.Or(s.round, holes.PresumedInterval/2), cmp.Or(current.round, holes.PresumedInterval/2))
	return current.newest-max(s.heard, current.first) >= 2*round
}

func (ss *sourceList) roleOf(id sourceID) Role {
	switch {
	case ss.isAddressOfCurrent(id):
		return SameServer
	case ss.isReplica(id):
		return Replica
	case ss.isUnrelated(id):
		return Unrelated
	}
	return Undecided
}

// startMax is how long a server may take from its first rule to its first scrape.
const startMax = 5 * 60_000

// mayBeStarting says whether a source may be a replica that has evaluated rules, and has not scraped yet.
func (ss *sourceList) mayBeStarting(id sourceID) bool {
	s := ss.source(id)
	if ss.isReplica(id) || s.newestUp != never {
		return false
	}
	current := ss.source(ss.current)
	return current.newestUp != never && current.newest-max(s.heard, current.first) < startMax
}

// overlap is what a comparison has found of the present targets of a standby and the current source.
type overlap struct {
	hasCommon                      bool // one is shared or renamed
	currentScrapes, standbyScrapes bool // it has a good one
}

// overlapMemory is how long two sources stay replicas while each scrapes well, and none of the other's targets.
const overlapMemory = 3 * 60_000

// reviewReplica ends the memory that a source is a replica. Agents that share out targets look like replicas when one
// moves. A new external label does not end it, because it only renames.
func (t *Table) reviewReplica(id sourceID, o overlap) {
	s := t.source(id)
	areDisjoint := o.currentScrapes && o.standbyScrapes && !o.hasCommon
	switch {
	case !areDisjoint, !t.isReplica(id), s.overlapped == never:
		s.overlapped = t.clock
	case t.clock-s.overlapped >= overlapMemory && t.current != 0:
		s.replicaSet = t.newReplicaSet()
	}
}

// isAlone says whether no other source overlaps with one.
func (ss *sourceList) isAlone(id sourceID) bool {
	for i := range ss.sources {
		if sourceID(i+1) != id && ss.sources[i].replicaSet == ss.source(id).replicaSet {
			return false
		}
	}
	return true
}

// hasNoReplica says whether a source shares no target with any other, so that its samples need no wait.
func (ss *sourceList) hasNoReplica(id sourceID) bool { return ss.isUnrelated(id) && ss.isAlone(id) }

// LooksScraped says whether most series have a job and an instance, and are no results of rules.
func (t *Table) LooksScraped() bool { return t.ofTargets > 0 }

// HasTargets says whether any source has lately sent the metric `up`.
func (t *Table) HasTargets() bool {
	return slices.ContainsFunc(t.sources, func(s source) bool { return s.newestUp > max(never, t.clock-stepMax) })
}
