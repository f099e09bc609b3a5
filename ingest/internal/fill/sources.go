package fill

import (
	"cmp"
	"math"
	"slices"
)

// sourceID stands for a source within a table. 0 is no source.
type sourceID uint8

// someSource stands for a source that is not known any more.
const someSource sourceID = math.MaxUint8

// source is what a table knows about a source as a whole. Its times are sample times.
type source struct {
	name string
	// family is the same for sources that have shared a target, directly or through others. Only those are replicas.
	family        sourceID
	first, newest int64 // of all its requests
	buffered      int64 // the newest in the requests that Hold has seen
	newestUp      int64
	resumed       int64 // when it began to send or to scrape, or began again after a pause
	round         int64 // the shortest distance between two scrapes of a target; 0: not known
}

func (t *Table) source(id sourceID) *source { return &t.sources[id-1] }

// sourceID returns the id of a source, or 0 if the table has too many sources.
func (t *Table) sourceID(name string) sourceID {
	if i := slices.IndexFunc(t.sources, func(s source) bool { return s.name == name }); i >= 0 {
		return sourceID(i + 1)
	}
	if !t.HasRoomForSources() {
		return 0
	}
	id := sourceID(len(t.sources) + 1)
	t.sources = append(t.sources, source{
		name: name, family: id, first: forever, newest: never, buffered: never, newestUp: never, resumed: never,
	})
	t.families++
	return id
}

// HasRoomForSources says whether the table can tell another source from those that it knows.
func (t *Table) HasRoomForSources() bool { return len(t.sources) < int(someSource)-1 }

// resumeEvery bounds how often a pause in a source's requests counts as a start. A source that has lost its fast targets
// pauses all the time.
const resumeEvery = 3 * 60_000

// noteRequest notes the newest sample time of a request. A server that starts may send rules before its first `up`.
func (t *Table) noteRequest(from sourceID, newest int64) {
	s := t.source(from)
	hasPaused := newest-s.newest > cmp.Or(s.round, presumedStep)*9/8+t.Delay.Milliseconds()
	if hasPaused && newest-s.resumed > resumeEvery {
		s.resumed = newest
	}
	s.first = min(s.first, newest)
	s.newest = max(s.newest, newest)
}

// noteSourceUp notes what a sample of `up` says about its source, before the target notes it.
func (t *Table) noteSourceUp(g *target, from sourceID, at int64) {
	if from == 0 {
		return
	}
	s := t.source(from)
	if at-s.newestUp > g.interval()*9/8 {
		s.resumed = max(s.resumed, at)
	}
	s.newestUp = max(s.newestUp, at)
	for _, p := range g.sources {
		if p.source != from {
			t.join(from, p.source)
		} else if distance := at - p.newest(); distance > 0 && distance <= stepMax {
			s.round = min(distance, cmp.Or(s.round, distance))
		}
	}
}

// noteShared notes that a source has a series, which another one may have had before. Where there are targets, a rule
// proves nothing: unrelated servers may have one with the same labels, such as a watchdog.
func (t *Table) noteShared(r *row, from sourceID) {
	if t.families == 1 || r.has(isAlert) || r.has(isRule) && len(t.targets.byMoment) > 0 {
		return
	}
	t.join(from, r.lastBy)
	t.join(from, r.seenBy)
}

func (t *Table) join(a, b sourceID) {
	if a == 0 || b == 0 || t.source(a).family == t.source(b).family {
		return
	}
	kept := t.source(a).family
	ended := t.source(b).family
	for i := range t.sources {
		if t.sources[i].family == ended {
			t.sources[i].family = kept
		}
	}
	t.families--
}

// isReplica says whether a source has been seen to overlap with the current one.
func (t *Table) isReplica(id sourceID) bool {
	return t.current == 0 || t.source(id).family == t.source(t.current).family
}

// isStranger says whether a source and the current one have both sent for two rounds of scrapes, and share nothing. All
// that such a source sends is filled.
func (t *Table) isStranger(id sourceID) bool {
	if t.isReplica(id) {
		return false
	}
	s := t.source(id)
	current := t.source(t.current)
	round := max(cmp.Or(s.round, presumedStep/2), cmp.Or(current.round, presumedStep/2))
	return min(s.newest-s.first, current.newest-current.first) >= 2*round
}

// Strangers returns the names of the sources that share nothing with the current one.
func (t *Table) Strangers() (names []string) {
	for i := range t.sources {
		if t.isStranger(sourceID(i + 1)) {
			names = append(names, t.sources[i].name)
		}
	}
	return names
}

// isAlone says whether no other source overlaps with one.
func (t *Table) isAlone(id sourceID) bool {
	for i := range t.sources {
		if sourceID(i+1) != id && t.sources[i].family == t.source(id).family {
			return false
		}
	}
	return true
}

// isUnrivalled says whether a source is a stranger whose samples no other source can stand for, so that they need no wait.
func (t *Table) isUnrivalled(id sourceID) bool { return t.isStranger(id) && t.isAlone(id) }

// HasTargets says whether any source has lately sent the metric `up`.
func (t *Table) HasTargets() bool {
	return slices.ContainsFunc(t.sources, func(s source) bool { return s.newestUp > max(never, t.clock-stepMax) })
}
