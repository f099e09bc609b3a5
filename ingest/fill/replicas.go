package fill

import (
	"cmp"
	"maps"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
)

// This file decides which sources are replicas, for standbys and for a source that takes over.

// evidence is the result of comparing a source with the other sources of its group.
type evidence struct {
	overlaps     bool // it has a series or a target of another source
	looksRenamed bool // another source scrapes its targets under other labels
	isComplete   bool // the comparison has lasted long enough to find an overlap
	ups          upTimes
}

// judge returns the role that follows from a comparison.
//
// Suppose that server b is disconnected for an hour, and meanwhile all pods are replaced or a gets a new external
// label. b's backlog then shares nothing with a's present series, although a has delivered that hour. So in a group
// that has had replicas, only scrapes of the same period can show that a source is unrelated.
func (ss *sourceList) judge(id sourceID, e evidence) Role {
	mayBeFormerReplica := ss.mayBeFormerReplica(id, e.ups)
	switch {
	case e.overlaps, e.looksRenamed && mayBeFormerReplica: // a known pair may differ by a new external label
		return Replica
	case !e.isComplete: // an overlap may still show
		return Undecided
	case mayBeFormerReplica && !e.ups.hasCaughtUp(ss.source(id).usualRound()): // only its old backlog has been compared
		return Undecided
	}
	return Unrelated
}

// mayBeFormerReplica reports whether a source may have been a replica before the table was built. That requires a
// source that has a name and scrapes: senders that are known only by their address, and jobs that push, usually share a
// group by accident.
func (ss *sourceList) mayBeFormerReplica(id sourceID, ups upTimes) bool {
	return ss.hadReplicas && !ss.source(id).isUnnamed && ups.hasAny()
}

// SetHadReplicas tells the table whether the replicated state records that its group has had replicas.
func (ss *sourceList) SetHadReplicas(had bool) { ss.hadReplicas = had }

// RecallDeduplicated learns from the replicated counters which servers had sent mostly duplicates before the table was
// built. All samples of an unrelated standby are fills, so they soon outnumber the group's covered samples.
func (ss *sourceList) RecallDeduplicated(g *fsm.Group) {
	filled := map[string]uint64{}
	for _, s := range g.Sources {
		if s.Received > 0 || s.Standby.Discarded > 0 { // it has sent something. The paths of a server add up
			filled[fsm.ServerOf(s.Name)] += s.Filled
		}
	}
	maps.DeleteFunc(filled, func(_ string, samples uint64) bool { return samples > g.StandbySamples.Covered })
	ss.deduplicated = slices.Collect(maps.Keys(filled))
}

// HasReplicas reports whether the table has found two sources to be replicas, and not addresses of one server.
func (ss *sourceList) HasReplicas() bool {
	return ss.replicaSets < len(ss.sources) && !ss.hasSeveralAddresses
}

// Replicas returns the names of the current source and of its replicas. It leaves out unnamed sources, which may be
// addresses of one server.
func (ss *sourceList) Replicas() (names []string) {
	for i, s := range ss.sources {
		if ss.current != 0 && ss.isReplica(sourceID(i+1)) && !s.isUnnamed {
			names = append(names, s.name)
		}
	}
	return names
}

// InheritReplicas takes the result of Replicas from the table that this one replaces. A new table sees only the last
// minutes, in which two replicas may have shared no target, for example because one's service discovery is stuck.
func (ss *sourceList) InheritReplicas(names []string) {
	ss.inherited = names
	for i := range ss.sources {
		ss.joinIfInherited(sourceID(i + 1))
	}
}

// joinIfInherited marks a source as a replica of the other sources that InheritReplicas has named, if it is one of them.
func (ss *sourceList) joinIfInherited(id sourceID) {
	isInherited := func(s source) bool { return slices.Contains(ss.inherited, s.name) }
	if isInherited(*ss.source(id)) {
		ss.join(sourceID(slices.IndexFunc(ss.sources, isInherited)+1), id)
	}
}

// usualRound returns the source's shortest scrape interval in milliseconds, or 30 s if that is not known yet.
func (s *source) usualRound() int64 { return cmp.Or(s.round, holes.PresumedInterval/2) }

// areKnownUnrelated reports whether two sources have been compared for long enough, and share nothing. A target that
// moves from one to the other does not make them replicas, unless both keep scraping it.
func (ss *sourceList) areKnownUnrelated(a, b sourceID) bool {
	isSettled := func(id sourceID) bool { return id != 0 && (id == ss.current || ss.isUnrelated(id)) }
	return isSettled(a) && isSettled(b)
}

// joinIfShared marks a source as a replica of any other source that has sent the same series. A shared alert is not
// evidence, and neither is a shared rule in a group with targets: unrelated servers may have one with the same labels,
// such as a watchdog.
func (t *Table) joinIfShared(r *row, from sourceID) {
	if t.replicaSets == 1 { // the usual case: all sources are replicas already
		return
	}
	groupHasTargets := len(t.targets.byMoment) > 0
	if r.has(isAlert) || r.has(isRule) && groupHasTargets {
		return
	}
	for _, other := range [...]sourceID{r.lastBy, r.seenBy} {
		if other == from {
			continue
		}
		if t.targetOf(r).hasScrapes() && t.areKnownUnrelated(from, other) {
			continue // the target may have moved from one agent to another; recordSourceUp checks that with its `up`
		}
		t.join(from, other)
	}
}

// join records that two sources are replicas, by merging their replica sets.
func (ss *sourceList) join(a, b sourceID) {
	if a == 0 || b == 0 || ss.source(a).replicaSet == ss.source(b).replicaSet {
		// One is no source, or they are replicas already.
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

// isReplica reports whether a source has been seen to overlap with the current one. The overlap may be through a third
// source. If the table has no current source, every source counts as a replica.
func (ss *sourceList) isReplica(id sourceID) bool {
	return ss.current == 0 || ss.source(id).replicaSet == ss.source(ss.current).replicaSet
}

// isUnrelated reports whether a standby has been shown not to be a replica of the current source. All that it sends is filled.
func (ss *sourceList) isUnrelated(id sourceID) bool {
	return !ss.isReplica(id) && ss.judge(id, ss.evidenceOf(id)) == Unrelated
}

// evidenceOf returns what the table has seen of a standby that shares nothing with the current source. The comparison
// is complete after two rounds of the current source, however little the standby has sent.
func (ss *sourceList) evidenceOf(id sourceID) evidence {
	s := ss.source(id)
	current := ss.source(ss.current)
	round := max(s.usualRound(), current.usualRound())
	if current.round == 0 && current.newestUp != never && s.newestUp != never {
		// Both scrape, and the current source has scraped no target twice. They may have only slow jobs, so the two
		// rounds must last a little over five minutes.
		round = max(round, slowestInterval*9/16)
	}
	isCompared := current.newest-max(s.firstHeardAt, current.first) >= 2*round
	// A former replica may only have a new external label, which must be ruled out first.
	mayBeRenamed := !s.isCheckedForRenames && ss.mayBeFormerReplica(id, s.ups)
	return evidence{isComplete: isCompared && !mayBeRenamed, ups: s.ups}
}

// roleOf returns how a standby relates to the current source, by what the table has seen so far.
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

// mayBeStarting reports whether a source may be a replica that has evaluated rules, but has not scraped yet. It has
// shared no target only because it has sent no `up`, so its rules and alerts wait, for at most startMax, instead of
// being stored as those of an unrelated source.
func (ss *sourceList) mayBeStarting(id sourceID) bool {
	s := ss.source(id)
	if ss.isReplica(id) || s.newestUp != never {
		return false
	}
	current := ss.source(ss.current)
	return current.newestUp != never && current.newest-max(s.firstHeardAt, current.first) < startMax
}

// overlap is the result of comparing the present targets of a standby and the current source.
type overlap struct {
	hasCommon                      bool // a target is shared or renamed
	currentScrapes, standbyScrapes bool // the source has a target that it scrapes successfully
	// For a standby that is not known to be a replica, ownTargets counts its targets, and renamedTargets counts those
	// that the current source has under other labels.
	ownTargets, renamedTargets int
}

// overlapMemory is how long two sources remain replicas while both scrape successfully but have no target in common.
const overlapMemory = 3 * 60_000

// reviewRenamed recognizes a replica that shares no series because all of its targets have other labels. A standby that
// may have been a replica cannot be found unrelated until this check has run after it caught up (isCheckedForRenames).
//
// Two sites that each scrape localhost:9100 look renamed too, and a wrong guess would discard one site's live samples.
// So only a standby whose samples used to be duplicates, and which returns with a backlog, becomes a replica this way.
func (ss *sourceList) reviewRenamed(id sourceID, o overlap) {
	s := ss.source(id)
	if ss.isReplica(id) || ss.isUnrelated(id) { // its role is known
		return
	}
	s.isCheckedForRenames = s.ups.hasAny() && s.ups.hasCaughtUp(s.usualRound())
	isReturning := s.ups.hasOld && slices.Contains(ss.deduplicated, s.name)
	isMostlyRenamed := 2*o.renamedTargets > o.ownTargets
	if isReturning && ss.judge(id, evidence{looksRenamed: isMostlyRenamed, ups: s.ups}) == Replica {
		ss.join(ss.current, id)
	}
}

// reviewReplica stops treating a source as a replica once it has had no target in common with the current source for
// overlapMemory. Agents that divide targets among themselves look like replicas when a target moves. A new external
// label does not end the role, because it only renames the targets.
func (t *Table) reviewReplica(id sourceID, o overlap) {
	s := t.source(id)
	// A source that reaches no target at all, as during an outage, shows nothing by sharing none.
	areDisjoint := o.currentScrapes && o.standbyScrapes && !o.hasCommon
	switch {
	case !areDisjoint, !t.isReplica(id), s.overlappedAt == never:
		// They overlap, or there is no role to lose, or this is the first comparison. The time starts again.
		s.overlappedAt = t.clock
	case t.clock-s.overlappedAt >= overlapMemory && t.current != 0: // they have been apart for three minutes
		s.replicaSet = t.newReplicaSet()
	}
}

// isAlone reports whether a source overlaps with no other source.
func (ss *sourceList) isAlone(id sourceID) bool {
	for i := range ss.sources {
		if sourceID(i+1) != id && ss.sources[i].replicaSet == ss.source(id).replicaSet {
			return false
		}
	}
	return true
}

// hasNoReplica reports whether a source shares no target with any other, so that its samples need not wait.
func (ss *sourceList) hasNoReplica(id sourceID) bool { return ss.isUnrelated(id) && ss.isAlone(id) }
