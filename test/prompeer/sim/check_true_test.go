package sim

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// checkTrue checks that the storage has nothing that never happened. newView has checked that a server sent each sample.
func (v *view) checkTrue() {
	for _, s := range v.all {
		switch {
		case s.kind.isCounter():
			v.checkCounter(s)
		case s.kind == up && !s.target.isFederated:
			v.checkNoFalseDown(s)
			v.checkDownIsStored(s)
		case s.kind == ruleDown:
			v.checkRuleResult(s)
		case s.kind == ruleSum:
			v.checkFilledResults(s)
		}
	}
	for _, t := range v.targets() {
		v.checkHistogram(t)
		for _, k := range []kind{info, ruleInfo} {
			v.checkOneVersion(v.seriesOf(t, k))
			v.checkMarkersArePrompt(v.seriesOf(t, k))
		}
	}
}

// readAt returns the moment at which a target had a sample's value.
func readAt(m *sample) time.Duration {
	if m.time != m.scrape.time {
		return momentOf(m.time)
	}
	return m.scrape.began + m.scrape.takes
}

func (v *view) checkCounter(s *series) {
	var last *sample
	for _, m := range v.stored[s] {
		if m.isMarker() {
			continue
		}
		// A reset explains one fall. To store a value from before it after one from behind it makes another.
		isFalse := last != nil && (readAt(m) < readAt(last) && m.value != last.value ||
			m.value < last.value && !s.target.wasReset(readAt(last), readAt(m)))
		if isFalse {
			v.blame(m, v.excuseForFall(last, m), kindFall, "%s: %v, then %v", s.key, last, m)
		}
		last = m
	}
}

// checkHistogram queries the buckets of a target at the time of each of their samples.
func (v *view) checkHistogram(t *target) {
	buckets := v.seriesOf(t, bucket)
	for _, s := range buckets {
		for _, m := range v.stored[s] {
			own := v.visibleAt(s, m.time)
			for _, other := range buckets {
				seen := v.visibleAt(other, m.time)
				isSame := seen == own || seen != nil && own != nil && readAt(seen) == readAt(own)
				if !isSame {
					v.blame(m, v.excuseForTornScrape(m, other, seen), kindTorn, "%s has %v, and %s has %v", s.key, m, other.key, seen)
				}
			}
		}
	}
}

// checkOneVersion queries the versions of an info series at the time of each of their samples.
func (v *view) checkOneVersion(versions []*series) {
	for i, s := range versions {
		for _, m := range v.stored[s] {
			for _, other := range slices.Concat(versions[:i], versions[i+1:]) {
				if seen := v.visibleAt(other, m.time); seen != nil && !m.isMarker() {
					v.blame(m, v.excuseForTwoVersions(seen, m), kindTwoVersions, "%s has %v, and %s has %v", s.key, m, other.key, seen)
				}
			}
		}
	}
}

func (v *view) loggedAt(m *sample) time.Duration {
	return v.acceptedAt(m.series.key, point{m.time, m.value})
}

// checkMarkersArePrompt is checkOneVersion for a query at that moment: the marker of the old version is accepted with its
// own request, or with the first sample of the new version.
func (v *view) checkMarkersArePrompt(versions []*series) {
	for _, old := range versions {
		for _, marker := range v.stored[old] {
			if !marker.isMarker() || marker.status != 204 {
				continue
			}
			for _, s := range versions {
				for _, m := range between(v.stored[s], marker.time-1, marker.time+1) {
					due := max(marker.acked, v.loggedAt(m))
					if s != old && !m.isMarker() && v.loggedAt(marker) > due {
						v.blame(marker, v.excuseForOpenSeries(marker), kindLateMarker,
							"%s: %v is accepted at %v", old.key, marker, v.loggedAt(marker))
					}
				}
			}
		}
	}
}

// checkNoFalseDown looks for `up` = 0 between two good scrapes of another server.
func (v *view) checkNoFalseDown(s *series) {
	for _, m := range v.stored[s] {
		if m.value != 0 {
			continue
		}
		for _, other := range v.group.servers {
			before, after := other.around(m.scrape.target, m.time)
			if other == m.from || before == nil || after == nil || !before.isGood || !after.isGood {
				continue
			}
			v.blame(m, v.excuseForFalseDown(m, other, before, after), kindFalseDown, "%s: %v beside %s", s.key, m, other.name)
		}
	}
}

// checkDownIsStored looks for a failed scrape of the current source that all servers saw, and the storage did not.
func (v *view) checkDownIsStored(s *series) {
	for _, m := range s.samples {
		if m.value != 0 || !v.isOfCurrent(m) || m.isShifted() || momentOf(m.time) > v.end-3*time.Minute {
			continue
		}
		interval := m.scrape.target.interval.Milliseconds()
		haveAllFailed := true
		for _, other := range v.group.servers {
			switch before, after := other.around(m.scrape.target, m.time); {
			case other == m.from || before == nil && after == nil:
			case before != nil && !before.isGood, after != nil && !after.isGood:
			default:
				haveAllFailed = false
			}
		}
		isStored := slices.ContainsFunc(between(v.stored[s], m.time-interval-1, m.time+interval+1), func(m *sample) bool { return !m.isGood() })
		if haveAllFailed && !isStored {
			v.blame(m, noExcuse, kindHiddenOutage, "%s: %v", s.key, m)
		}
	}
}

// checkRuleResult looks for a standby's result that says that a target is down, where the stored `up` says otherwise.
func (v *view) checkRuleResult(s *series) {
	if s.target == nil {
		return
	}
	ups, interval := v.storedUp(s.target), s.target.interval.Milliseconds()
	for _, m := range v.stored[s] {
		near := between(ups, m.time-2*interval-10_000, m.time+interval+1)
		isContradicted := len(near) > 0 && near[len(near)-1].time > m.time && !slices.ContainsFunc(near, func(u *sample) bool {
			return !u.isGood() || u.from == m.from
		})
		if m.status == 202 && !m.isMarker() && isContradicted {
			v.blame(m, v.excuseForRuleResult(m), kindFalseRule, "%s: %v", s.key, m)
		}
	}
}

// checkFilledResults looks for a standby's result of a rule that fills a hole of the current source with a value
// that the results on both sides do not bear out.
func (v *view) checkFilledResults(s *series) {
	list := v.stored[s]
	for i := 1; i+1 < len(list); i++ {
		last, m, next := list[i-1], list[i], list[i+1]
		for k := i + 1; k < len(list) && next.from == m.from; k++ {
			next = list[k]
		}
		if m.status != 202 || m.from == last.from || last.from != next.from || m.isMarker() {
			continue
		}
		tookOver := slices.ContainsFunc(v.switchovers[v.group.id], func(change fsm.PastSwitchover) bool {
			return momentOf(change.At) >= last.acked && momentOf(change.At) <= v.loggedAt(next)
		})
		if !tookOver && (m.value < min(last.value, next.value) || m.value > max(last.value, next.value)) {
			v.blame(m, noExcuse, kindRuleOutside, "%s has %v between %v and %v", s.key, m, last, next)
		}
	}
}
