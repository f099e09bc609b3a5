package sim

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// checkStandbysAreCounted compares the counters for the standbys' samples with what the log has. A sample that the log
// lacks, with no other of its series within an interval, must not count as stored or covered.
func (v *view) checkStandbysAreCounted() {
	at := slices.IndexFunc(v.groupCounters, func(g fsm.Group) bool { return g.ID == v.group.id })
	if at < 0 || v.happened(eventBufferLost, 0, v.now()) || v.hadWrongClock(v.group) {
		return // what was lost with the buffer has no outcome
	}
	counted := &v.groupCounters[at].StandbySamples
	var sent, distinct, inNoHole uint64
	var inHoles []*sample
	for _, s := range v.all {
		for i, m := range s.samples {
			mayCount, mustCount := v.isOfStandby(m)
			if !mayCount {
				continue
			}
			sent++
			// A server that federates may send the same request again, which is buffered once.
			isRepeat := func(other *sample) bool { return other.from == m.from && other.time == m.time }
			if mustCount && !slices.ContainsFunc(s.samples[max(0, i-16):i], isRepeat) {
				distinct++
			}
			if v.isInNoHole(m, 1) {
				inNoHole++
			} else {
				inHoles = append(inHoles, m)
			}
		}
	}
	// A request that gets no response, or meets a change of leader, may be buffered twice.
	mayRepeat := slices.ContainsFunc(v.story, func(e event) bool {
		return e.kind == eventUnanswered || e.kind == eventLeader || e.kind == eventRestart || e.kind == eventLogFails
	})
	repeats := counted.Sent() - min(sent, counted.Sent())
	if v.group.hasPaths { // to count a second path all the time would double the count
		mayRepeat = mayRepeat || v.group.hasChangedPath
		if v.isOrdinary && repeats > sent/2 {
			v.fail(kindUncounted, v.group, v.end, "%d samples got 202, the counters have %d", sent, counted.Sent())
		}
	}
	if v.group.isFill && v.isOrdinary && (counted.Sent() < distinct || repeats > 0 && !mayRepeat) {
		v.fail(kindUncounted, v.group, v.end, "%d samples got 202, the counters have %d: %+v", sent, counted.Sent(), *counted)
	}
	if claimed := counted.Stored + counted.Covered; claimed > inNoHole+repeats {
		why := v.excuseForCovered(inHoles, claimed-inNoHole-repeats)
		v.record(failure{kind: kindNotCovered, group: v.group, at: v.end}, why,
			"%d count as stored or covered, %d are; not %s %v: %+v",
			claimed, inNoHole, inHoles[0].series.key, inHoles[0], *counted)
	}
}

// isInNoHole reports whether the log has a sample, or another one of its series within so many intervals. A stale marker
// has no value that could be lost.
func (v *view) isInNoHole(m *sample, intervals time.Duration) bool {
	reach := max(2*ruleInterval, m.series.evaluationInterval())
	if m.scrape != nil && !m.series.target.isFederated { // a server may federate only once a minute
		stretch := max(1, m.from.troubles[m.series.target].stretch)
		reach = m.series.target.interval * time.Duration(stretch)
	}
	return m.isMarker() || slices.ContainsFunc(v.logged[m.series.key], func(p loggedPoint) bool {
		return (momentOf(p.time) - momentOf(m.time)).Abs() <= intervals*reach
	})
}
