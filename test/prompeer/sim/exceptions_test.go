package sim

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// This file has all that the checks excuse. docs/guarantees.md lists the same exceptions under the same numbers.
//
//  1. Without fills, only times decide at a switchover.
//  2. A server that dies has sent a part of its last scrapes. So has a standby whose buffer is lost.
//  3. A standby's scrape comes too late: after the current source's next one.
//  4. While the clocks of a group's servers differ by more than the guard, it gets no fills, and a reset may count twice.
//  5. While the nodes and a server have the same wrong clock, they are believed, until the nodes are corrected.
//     Nodes that start with a wrong clock may fill nothing at first, and let a standby repeat a scrape.
//  6. Where the server changes, the old version of a series ends at the next scrape of the one that wrote it last.
//     The rules of a new source count from the last sample of the old one. A series is forgotten after 15 minutes.
//  7. A stale marker or `up` = 0 that waits for its evidence is lost with the leader's memory.
//  8. A counter is not filled beside a reset that leaves it more than half of its value, or between two resets.
//     A reset that follows another one too soon to show looks like a wrong clock.
//  9. With one tenant, a failing group looks like an outage if all other waiting samples are 15 minutes newer.
//     It also holds up its tenant if that has a cursor of its own already.
//  10. In the first two minutes of a group or a leader, the pause between two rounds of scrapes may count as a silence.
//      Federated samples that are older than the group may then be backfilled in part.
//  11. Each batch with samples that the storage refuses takes several round trips, for which later samples wait.
//  12. A storage with error texts of its own may get a gap in the one series that is probed ahead.

// skew returns how much the clocks of the group's servers differ.
func (g *group) skew() time.Duration {
	var least, most time.Duration
	for _, s := range g.servers {
		least, most = min(least, s.skew), max(most, s.skew)
	}
	return most - least
}

// isOwnClockWrong says whether a server of the group had a clock that was off by hours around a moment.
func (v *view) isOwnClockWrong(at time.Duration) bool {
	return v.lasting == lastsClock && at > v.calm || slices.ContainsFunc(v.story, func(e event) bool {
		return e.kind == eventClocks && e.group == v.group && e.at <= at+v.group.late+time.Minute && e.until >= at-v.group.late-time.Minute
	})
}

// areClocksWrong is exceptions 4 and 5.
func (v *view) areClocksWrong(at time.Duration) bool {
	return v.group.skew() > guard || v.isMajorityWrong(at)
}

func (v *view) isMajorityWrong(at time.Duration) bool {
	wrong := 0
	for _, e := range v.story {
		isWrong := e.kind == eventNodeClock || e.kind == eventClocks && e.group == v.group
		if isWrong && e.at <= at+v.group.late+2*time.Minute && e.until >= at-v.group.late-2*time.Minute {
			wrong++
		}
	}
	// What a server has left in the state stays for as long as the nodes confirm it.
	isConfirmed := slices.ContainsFunc(v.story, func(e event) bool {
		return e.kind == eventNodeClock && e.at <= at && e.until+time.Minute >= at && v.isOwnClockWrong(e.at)
	})
	return wrong > 1 && v.isOwnClockWrong(at) || isConfirmed
}

// excusesWait is exception 9, for a group whose oldest missing sample has a time.
func (o *outcome) excusesWait(g *group, waiting time.Duration) bool {
	_, hasCursor := o.counters.Tenants[g.id.Tenant]
	if o.lasting == lastsGroup && hasCursor && slices.ContainsFunc(o.story, func(e event) bool { return e.kind == eventHeadDown && e.until >= o.calm-time.Minute }) {
		return true
	}
	if o.lasting != lastsGroup || slices.ContainsFunc(o.groups, func(g *group) bool { return g.id.Tenant != o.groups[0].id.Tenant }) {
		return false
	}
	stuck := o.groups[slices.IndexFunc(o.groups, func(g *group) bool { return g.isStuck })]
	for key := range stuck.series {
		if slices.ContainsFunc(o.direct[key], func(p point) bool {
			return momentOf(p.time) > 0 && momentOf(p.time) < waiting-15*time.Minute && !o.stored.has(key, p)
		}) {
			return true
		}
	}
	return false
}

// excusesAgeLimit is exception 5 for `sample_age_limit`: the nodes and a server of any group were ahead together.
func (o *outcome) excusesAgeLimit() bool {
	return o.ageLimit > 0 && slices.ContainsFunc(o.story, func(node event) bool {
		return node.kind == eventNodeClock && slices.ContainsFunc(o.story, func(e event) bool {
			return e.kind == eventClocks && e.group != nil && e.at <= node.until && e.until+time.Minute >= node.at
		})
	})
}

// isLost is exception 2, for a scrape.
func (v *view) isLost(sc *scrape) bool {
	first, last, isWhole := sc.acked()
	wasBuffered := slices.ContainsFunc(sc.samples, func(m *sample) bool { return m.status == 202 })
	isBufferLost := slices.ContainsFunc(v.story, func(e event) bool {
		return e.kind == eventBufferLost && e.at >= first && e.at <= last+3*time.Minute
	})
	// A server that is cut off is as good as dead, although the rest comes later.
	isCutOff := slices.ContainsFunc(v.switchovers[v.group.id], func(s fsm.PastSwitchover) bool {
		const formerWaitMax = 40 * time.Second
		at := momentOf(s.At)
		isSilent := s.Reason == fsm.ReasonSilence || v.happened(eventCutOff, at, at) && last-first > 15*time.Second
		return at >= first && (isSilent && at <= last || at+formerWaitMax <= last)
	})
	return !isWhole || wasBuffered && isBufferLost || isCutOff
}

func (v *view) hasLostScrape(t *target, from, to time.Duration) bool {
	for _, s := range v.group.servers {
		for scraped, list := range s.scrapes {
			isLost := func(sc *scrape) bool { return sc.began >= from && sc.began <= to && v.isLost(sc) }
			if (scraped == t || scraped.upstream == t) && slices.ContainsFunc(list, isLost) {
				return true
			}
		}
	}
	return false
}

// isLate is exception 3: a standby's scrape was not there as a whole when the first part of another scrape was offered.
func (v *view) isLate(sc, other *scrape) bool {
	_, last, _ := sc.acked()
	return v.isLost(sc) || slices.ContainsFunc(other.samples, func(m *sample) bool { return m.offered > 0 && m.offered <= last })
}

func (v *view) excusesFall(last, m *sample) bool {
	isResetTwice := v.group.skew() > guard && m.series.target.wasReset(readAt(m), readAt(last))
	return last.from != m.from && (!v.group.isFill || isResetTwice) || v.isMajorityWrong(momentOf(m.time)) ||
		v.isMajorityWrong(v.loggedAt(m)) || v.isMajorityWrong(v.loggedAt(last))
}

func (v *view) excusesTornScrape(t *target, m *sample) bool {
	at, reach := momentOf(m.time), 2*max(t.interval, v.group.targets[0].interval)+v.group.skew()+guard
	return !v.group.isFill && v.switchedOver(at-2*time.Minute, at+3*time.Minute+v.group.late) ||
		v.hasLostScrape(t, at-reach, at+reach) || v.isMajorityWrong(at) || v.isMajorityWrong(v.loggedAt(m))
}

// excusesTwoVersions is for a sample of one version of a series, at whose time a query sees an older sample of another.
func (v *view) excusesTwoVersions(old, m *sample) bool {
	if from := v.loggedAt(old); v.loggedAt(m)-from > 15*time.Minute && v.switchedOver(from+15*time.Minute, v.loggedAt(m)) {
		return true // the table had forgotten the series
	}
	// A server does not end the series that it had before its restart, or that only another server had.
	interval := max(m.series.target.interval, ruleInterval)
	ends := between(old.series.samples, old.time, m.time+1)
	if old.from == m.from && !slices.ContainsFunc(ends, func(e *sample) bool { return e.from == m.from && e.isMarker() && e.acked > 0 }) {
		return true
	}
	if old.from != m.from {
		isEnded := slices.ContainsFunc(ends, func(e *sample) bool {
			isUsable := e.from == old.from || old.series.kind != ruleInfo // a standby's markers of rules are no fills
			isInTime := e.acked > 0 && e.acked <= v.loggedAt(m) && !v.happened(eventBufferLost, e.acked, e.acked+2*interval)
			return isUsable && isInTime && e.isMarker() && e.time > old.time+guard.Milliseconds() && e.time < m.time-interval.Milliseconds()
		})
		return !isEnded || !v.group.isFill || v.areClocksWrong(momentOf(m.time)) || v.excusesLostMarker(old)
	}
	return v.areClocksWrong(momentOf(m.time)) || v.excusesLostMarker(old) || v.hasLateWitness(old, m) ||
		v.switchedOver(momentOf(old.time), momentOf(m.time)+2*time.Minute)
}

// hasLateWitness is exception 3 for a standby's good scrape between two samples, of which only a part came in time.
func (v *view) hasLateWitness(old, m *sample) bool {
	isLate := func(sc *scrape) bool {
		return sc.isGood && sc.began > momentOf(old.time) && sc.began < momentOf(m.time) && v.isLate(sc, m.scrape)
	}
	return m.scrape != nil && slices.ContainsFunc(v.group.servers, func(s *server) bool {
		return s != m.from && slices.ContainsFunc(s.scrapes[m.series.target], isLate)
	})
}

// excusesRuleResult is for a standby's result. Its rules count from the last sample of the source that it replaces.
func (v *view) excusesRuleResult(m *sample) bool {
	return v.areClocksWrong(momentOf(m.time)) || slices.ContainsFunc(v.switchovers[v.group.id], func(s fsm.PastSwitchover) bool {
		return s.To == m.from.name && s.Boundary < m.time && m.time <= s.At
	})
}

// excusesLostMarker is exception 7.
func (v *view) excusesLostMarker(m *sample) bool {
	from, to := m.acked-time.Second, m.acked+3*max(m.series.target.interval, ruleInterval)
	return v.happened(eventLeader, from, to) || v.happened(eventBufferLost, from, to) || v.isMajorityWrong(momentOf(m.time))
}

// excusesTornStart is exception 4: a backfill ends a target's hole with the oldest scrape of the standby buffer. It is
// also exception 10, for federated samples that are older than the group.
func (v *view) excusesTornStart(m *sample) bool {
	earlier := between(v.stored[m.series], m.time-2*m.series.target.interval.Milliseconds(), m.time)
	isOlderThanGroup := m.series.target.isFederated && m.time < v.switchovers[v.group.id][0].At
	return m.status == 202 && len(earlier) == 0 && (isOlderThanGroup || v.group.skew() > guard && v.loggedAt(m) > m.acked+90*time.Second)
}

// excusesTornMarkers is exception 7 for the stale markers of one scrape, of which the old leader had left out some.
func (v *view) excusesTornMarkers(other *series, m *sample) bool {
	isLeftOut := func(e *sample) bool {
		return e.from == m.from && e.isMarker() && e.acked > 0 && v.happened(eventLeader, e.acked-time.Second, m.acked)
	}
	return m.isMarker() && slices.ContainsFunc(between(other.samples, m.time-1, m.time+1), isLeftOut)
}

// excusesFalseDown is for `up` = 0 between two good scrapes of another server.
func (v *view) excusesFalseDown(m *sample, before, after *scrape) bool {
	at := momentOf(m.time)
	return !v.group.isFill || v.areClocksWrong(at) || v.isMajorityWrong(v.loggedAt(m)) || v.isLate(before, m.scrape) || v.isLost(after) ||
		v.switchedOver(at-2*time.Minute, at+2*time.Minute+v.group.late) || v.isLateForNext(after, m)
}

// isLateForNext is isLate for the scrape that follows a sample at its server. Without one, two intervals count.
func (v *view) isLateForNext(sc *scrape, m *sample) bool {
	t := m.series.target
	_, next := m.from.around(t, m.time)
	_, last, _ := sc.acked()
	return next != nil && v.isLate(sc, next) || last > m.acked+2*t.interval
}

func (v *view) excusesMissingDown(m *sample, failures []*scrape) bool {
	at := momentOf(m.time)
	return v.areClocksWrong(at) || v.excusesLostMarker(m) || v.switchedOver(at-time.Minute, m.acked+2*time.Minute) ||
		slices.ContainsFunc(failures, func(sc *scrape) bool { return v.isLateForNext(sc, m) })
}

// isSmallFall is exception 8.
func isSmallFall(from, to *sample) bool {
	return from.series.kind.isCounter() && to.value < from.value && to.value >= from.value/2 &&
		from.series.target.wasReset(readAt(from), readAt(to))
}

// wasResetTwice is exception 8: two resets of a target were at most so far apart, the second one between two moments.
func (t *target) wasResetTwice(within, from, to time.Duration) bool {
	for i := 1; i < len(t.resets); i++ {
		if at := t.resets[i]; at-t.resets[i-1] <= within && at >= from && at <= to {
			return true
		}
	}
	return false
}

// excusesHole is for a standby's sample that fits between two stored ones.
func (v *view) excusesHole(last, m, next *sample) bool {
	at := momentOf(m.time)
	if v.isHoleOfLostScrape(m) || v.isHoleOfWrongNode(m, next) || isHoleAtReset(last, m, next) || v.isHoleOfSwitchover(last, m, next) {
		return true
	}
	// A group that is silent for long waits for its standbys, and switches over.
	silence := (3*max(v.group.targets[0].interval, 15*time.Second) + v.group.skew()).Milliseconds()
	if v.isGroupSilent(m.time-silence/2, m.time+silence/2) {
		isInBacklog := (!v.group.isFill || v.isLate(m.scrape, next.scrape)) && next.offered-last.offered < time.Second // only the start of a request shows a silence
		return m.offered > v.resumedAt(m, next)+10*time.Second || isInBacklog || v.switchedOver(at, v.loggedAt(next)) && v.isLate(m.scrape, next.scrape)
	}
	failures := between(v.stored[v.seriesOf(m.series.target, up)[0]], m.time, next.time)
	isLate := v.isLate(m.scrape, next.scrape) || len(failures) > 0 && v.isLate(m.scrape, failures[0].scrape)
	return !v.group.isFill || v.areClocksWrong(at) || isLate
}

// isHoleOfLostScrape is exception 2. A series that has ended does not begin again with a stand-in for a part of a scrape.
func (v *view) isHoleOfLostScrape(m *sample) bool {
	t, at := m.series.target, momentOf(m.time)
	return v.isLost(m.scrape) || v.visibleAt(m.series, m.time) == nil && v.hasLostScrape(t, at-t.interval/2, at+t.interval/2)
}

// isHoleOfWrongNode is exception 5. A new leader whose clock is wrong does not know how long the outage was, and believes
// no sample far behind it.
func (v *view) isHoleOfWrongNode(m, next *sample) bool {
	at := next.offered
	return v.isMajorityWrong(momentOf(m.time)) || v.happened(eventNodeClock, at, at) && v.happened(eventBufferLost, at-time.Minute, at)
}

// isHoleAtReset is exception 8.
func isHoleAtReset(last, m, next *sample) bool {
	t, at := m.series.target, momentOf(m.time)
	return t.wasResetTwice(t.interval*3/2, at-5*time.Minute, at) ||
		slices.ContainsFunc(between(m.series.samples, last.time, next.time), func(o *sample) bool {
			return isSmallFall(last, o) || isSmallFall(o, next) || o.value < last.value && next.value < o.value
		})
}

// isHoleOfSwitchover is exceptions 1, 4 and 6. Without fills only the new source has a backfill, which after a long silence
// begins at the group's newest sample. What a replaced source sends afterwards can only be a fill.
func (v *view) isHoleOfSwitchover(last, m, next *sample) bool {
	return slices.ContainsFunc(v.switchovers[v.group.id], func(s fsm.PastSwitchover) bool {
		at := momentOf(s.At)
		isForgotten := at > last.acked+15*time.Minute && m.time <= s.Boundary+guard.Milliseconds()
		isPassedOver := at > last.acked && at <= v.loggedAt(next) && (isForgotten || !v.group.isFill && at < m.offered && s.To != m.from.name)
		isOfFormer := s.From == m.from.name && at >= momentOf(m.time) && at <= m.offered
		return isPassedOver || isOfFormer && (!v.group.isFill || v.areClocksWrong(momentOf(m.time)))
	})
}

// resumedAt returns when the server of a sample first offered anything that is newer than another one.
func (v *view) resumedAt(after, next *sample) time.Duration {
	first := next.offered
	for _, s := range v.all {
		for _, m := range between(s.samples, after.time, next.time) {
			if m.from == next.from && m.offered > 0 && m.status == 204 {
				first = min(first, m.offered)
			}
		}
	}
	return first
}

// excusesDeduplicated is for a good sample of the current source that is missing. A source that has just become current
// sends samples from before its time, for which the old one had a stale marker or nothing.
func (v *view) excusesDeduplicated(m *sample) bool {
	before := slices.DeleteFunc(slices.Clone(between(v.stored[m.series], m.time-lookback.Milliseconds(), m.time)), (*sample).isMarker)
	if len(before) > 0 && v.group.skew() > guard && m.series.kind.isCounter() { // exceptions 4 and 8
		last, at := before[len(before)-1], momentOf(m.time)
		isTwice := m.series.target.wasResetTwice(2*time.Minute, at-time.Minute-v.group.skew(), at+v.group.skew())
		if last.from != m.from && (isSmallFall(last, m) || isTwice) {
			return true
		}
	}
	return v.switchedOver(momentOf(m.time)-v.group.skew()-2*guard, m.acked) || v.isMajorityWrong(momentOf(m.time))
}

// excusesLag is for a series of which the storage lacks the last minutes. A tiny source's own target is a fill. Alerts
// are never filled, and a server's own database refuses a series until its clock has reached one that was ahead.
func (v *view) excusesLag(newest *sample) bool {
	if newest.series.kind != alert && v.group.isFill {
		return newest.from.isTiny && v.group.skew() > guard
	}
	changes := slices.DeleteFunc(slices.Clone(v.switchovers[v.group.id]), func(s fsm.PastSwitchover) bool { return momentOf(s.At) > v.end })
	if len(changes) == 0 {
		return false
	}
	last := changes[len(changes)-1]
	wasAhead := func(s *server) bool {
		return slices.ContainsFunc(v.story, func(e event) bool { return e.kind == eventClocks && e.server == s })
	}
	if last.To == "tiny" && !slices.ContainsFunc(v.group.servers, func(s *server) bool { return !s.isTiny && (s.isAgent || !wasAhead(s)) }) {
		return true // the others are as small for now
	}
	isKept := last.Reason == fsm.ReasonPromote || !v.group.isFill // without fills, no source is replaced for a few series
	return isKept && slices.ContainsFunc(newest.series.samples, func(m *sample) bool {
		return m.from.name == last.To && momentOf(m.time) > v.end && m.made < momentOf(last.At)
	})
}

// excusesSlowSearch is exception 11, for a server whose clock was wrong for minutes.
func (o *outcome) excusesSlowSearch() bool {
	return o.lasting == lastsSlowStorage && slices.ContainsFunc(o.story, func(e event) bool {
		return e.kind == eventClocks && e.group != nil && e.until-e.at > time.Minute
	})
}

// excusesSilence is exception 10.
func (v *view) excusesSilence(at time.Duration) bool {
	return at < momentOf(v.switchovers[v.group.id][0].At)+2*time.Minute ||
		v.happened(eventLeader, at-2*time.Minute, at) || v.happened(eventBufferLost, at-2*time.Minute, at)
}

// excusesPartial is exception 4 for a source that is replaced because it lacks targets.
func (v *view) excusesPartial(at time.Duration) bool {
	return v.isOwnClockWrong(at) || v.group.skew() > guard
}

// excusesProbedSeries is exception 12, for a late group of which the storage refuses minutes in a row after a wrong clock.
func (o *outcome) excusesProbedSeries(g *group, lacking int) bool {
	return o.storage.ownWords && g.late > 0 && o.hadWrongClock(g) && lacking == 1 && o.counters.DeadLetter > 0
}

// excusesDisorder is exception 5 for a sample that is older than the one before it, which a leader with a wrong clock
// did not believe. Within one request, Prometheus drops it with a 2xx.
func (o *outcome) excusesDisorder(last, p loggedPoint) bool {
	return p.time < last.time && slices.ContainsFunc(o.story, func(e event) bool {
		return e.kind == eventNodeClock && e.at <= last.at && e.until >= last.at
	})
}
