package sim

import (
	"slices"
	"time"
)

// checkComplete looks for holes that a standby's good scrape could have closed, and for intervals that are stored twice.
func (v *view) checkComplete() {
	for _, s := range v.all {
		isDropped := s.kind == native && v.storage.DropsHistograms
		if s.kind > up || s.kind == info || s.kind == churn || s.target.isFederated || isDropped {
			continue
		}
		byTarget := map[*target][]*sample{} // several targets may share one `up`
		for _, m := range v.stored[s] {
			if m.isGood() {
				byTarget[m.scrape.target] = append(byTarget[m.scrape.target], m)
			}
		}
		for _, good := range byTarget {
			for i := 1; i < len(good); i++ {
				v.checkHole(good[i-1], good[i])
				if i > 1 {
					v.checkStoredOnce(good[i-2], good[i-1], good[i])
				}
			}
		}
	}
}

// checkStoredOnce looks for a sample that is filled between two consecutive scrapes of another server.
func (v *view) checkStoredOnce(last, m, next *sample) {
	isConsecutive := next.scrape.began-last.scrape.began <= m.scrape.target.interval
	if last.from != next.from || m.from == last.from || !isConsecutive {
		return
	}
	if v.currentAt(v.loggedAt(m)) != m.from {
		v.blame(m, v.excuseForDouble(m), kindDouble, "%s has %v between %v and %v", m.series.key, m, last, next)
	}
}

// checkHole looks for a standby's scrape that fits between two stored samples, with the time that each took.
func (v *view) checkHole(last, next *sample) {
	s, interval := last.series, last.scrape.target.interval
	if next.time-last.time <= (interval*3/2 + guard).Milliseconds() {
		return
	}
	for _, m := range between(s.samples, last.time, next.time) {
		if !m.isGood() || m.acked == 0 || m.isShifted() || v.isOfCurrent(m) || v.group.unlike.mayLack(m) {
			continue
		}
		fits := m.scrape.target == last.scrape.target && m.scrape.fitsBetween(last.scrape, next.scrape, interval)
		isTaken := len(between(v.stored[s], m.time-guard.Milliseconds()-1, m.time+1)) > 0 // by another server's `up` = 0
		if fits && !isTaken {
			v.blame(m, v.excuseForHole(last, m, next), kindHole,
				"%s: nothing between %v and %v, though there is %v", s.key, last, next, m)
		}
	}
}

// fitsBetween says whether a scrape was surely read after one and before another, and is of a round of its own.
func (sc *scrape) fitsBetween(last, next *scrape, interval time.Duration) bool {
	return sc.began > last.began+max(interval/2, last.takes)+2*guard && next.began > sc.began+max(interval/2, sc.takes)+2*guard
}

// isGroupSilent says whether the group has no stored sample between two times.
func (v *view) isGroupSilent(after, before int64) bool {
	return !slices.ContainsFunc(v.all, func(s *series) bool { return len(between(v.stored[s], after, before)) > 0 })
}
