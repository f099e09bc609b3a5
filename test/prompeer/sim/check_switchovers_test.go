package sim

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// The product's defaults.
const (
	failoverTimeout = 15 * time.Second
	maxLag          = time.Minute
)

// tenure is the time for which a server was current.
type tenure struct {
	server      *server
	from, until time.Duration
	reason      string // why it became current
}

// tenures returns the group's tenures up to the moment at which the servers stopped.
func (v *view) tenures() (list []tenure) {
	for _, change := range v.switchovers[v.group.id] {
		at := momentOf(change.At)
		if at >= v.end {
			break
		}
		if len(list) > 0 {
			list[len(list)-1].until = at
		}
		list = append(list, tenure{v.group.findServer(change.To), at, v.end, change.Reason})
	}
	return list
}

// currentAt returns the server that was current at a moment, or nil.
func (v *view) currentAt(at time.Duration) (current *server) {
	for _, change := range v.switchovers[v.group.id] {
		if momentOf(change.At) <= at {
			current = v.group.findServer(change.To)
		}
	}
	return current
}

// isOfCurrent says whether a server made a sample and got its 204 within one tenure. What it made as a standby, and sent
// only later, counts as a standby's.
func (v *view) isOfCurrent(m *sample) bool {
	hasSwitched := slices.ContainsFunc(v.switchovers[v.group.id], func(s fsm.PastSwitchover) bool {
		return s.Reason != fsm.ReasonFirst && momentOf(s.At) >= m.made && momentOf(s.At) <= m.acked
	})
	return m.status == 204 && !hasSwitched
}

// checkSwitchovers checks that each switchover has a cause, and that each one that is due comes in time.
func (v *view) checkSwitchovers() {
	list := v.tenures()
	for i, t := range list {
		v.checkFailoverIsPrompt(t)
		v.checkPartialIsReplaced(t)
		if i == 0 {
			continue
		}
		old := list[i-1].server
		switch {
		case t.from < v.healthyUntil() && !v.group.isLopsided():
			v.fail(kindNoCause+t.reason, v.group, t.from, "from %s to %s, before any fault", old.name, t.server.name)
		case t.reason == fsm.ReasonPartial && !old.isTiny && !v.hasMissedScrapes(old, t.from):
			why := v.excuseForPartial(t.from)
			v.failUnless(why, kindNoCause+t.reason, v.group, t.from, "from %s to %s", old.name, t.server.name)
		case t.reason == fsm.ReasonSilence && v.wasPunctual(old, t.from):
			v.fail(kindNoCause+t.reason, v.group, t.from, "from %s to %s", old.name, t.server.name)
		}
	}
}

// hasMissedScrapes says whether a server had missed more than one scrape of a target shortly before a moment.
func (v *view) hasMissedScrapes(s *server, at time.Duration) bool {
	reached := at - v.group.late // a sample with an old timestamp takes the newer ones before it along
	for _, series := range v.all {
		for _, m := range series.samples {
			if m.from == s && m.acked > 0 && m.acked <= at && !m.isShifted() {
				reached = max(reached, m.made)
			}
		}
	}
	missedTwo := func(t *target) bool {
		if t.isPod() && v.healthyUntil() > max(t.born, t.deleted) && !t.existsAt(at) {
			return false // a target that has ended is not lacked
		}
		last := max(at-v.group.late-5*time.Minute, t.born)
		for _, sc := range s.scrapes[t] {
			first, acked, isWhole := sc.acked()
			if sc.isShifted || first > at || sc.isGood && (!isWhole || acked > at) || sc.began < last {
				continue
			}
			if sc.began-last > t.interval*5/2 || !sc.isGood && sc.began-last > t.interval*3/2 {
				return true
			}
			if sc.isGood {
				last = sc.began
			}
		}
		isBack := func(sc *scrape) bool { return sc.isGood && sc.began > last && sc.began-last <= t.interval*5/2 }
		return reached-last > t.interval*2+10*time.Second || !slices.ContainsFunc(s.scrapes[t], isBack)
	}
	return slices.ContainsFunc(v.group.targets, missedTwo)
}

// wasPunctual says whether a server had only made the pause of each round at a moment, with no fault of its group near.
func (v *view) wasPunctual(s *server, at time.Duration) bool {
	isNear := func(e event) bool {
		return e.kind != eventWorld && e.group == v.group && e.at <= at && e.until >= at-v.group.late-2*time.Minute
	}
	isUnpunctual := func(t *target) bool {
		rounds := 0
		for _, sc := range s.scrapes[t] {
			_, acked, isWhole := sc.acked()
			isInTime := isWhole && !sc.isShifted && acked < sc.began+sc.takes+s.deadline+time.Second
			if sc.began > at-3*t.interval && sc.began <= at+t.interval && isInTime {
				rounds++
			}
		}
		return rounds < 4 && !t.isPod()
	}
	return !slices.ContainsFunc(v.story, isNear) && !slices.ContainsFunc(s.targets, isUnpunctual)
}

// canDecide says whether one leader had heard the group for a while, with right clocks, between two moments. Only then
// is a switchover due at a known time.
func (v *view) canDecide(from, until time.Duration) bool {
	from -= 3 * time.Minute
	for _, kind := range []string{eventLeader, eventBufferLost, eventLogFails, eventClocks, eventNodeClock, lastsClock} {
		if v.happened(kind, from, until) {
			return false
		}
	}
	return v.group.late == 0
}

// scrapesWell says whether a server has scraped a target and sent it promptly, each time between two moments.
func (s *server) scrapesWell(t *target, from, until time.Duration) bool {
	last := from
	for _, sc := range s.scrapes[t] {
		if sc.began < from || sc.began > until {
			continue
		}
		_, acked, isWhole := sc.acked()
		if !sc.isGood || !isWhole || acked > sc.began+sc.takes+s.deadline+time.Second || sc.began-last > t.interval {
			return false
		}
		last = sc.began
	}
	return until-last <= t.interval
}

// findHealthyStandby returns another server that has had all lasting targets of the group between two moments, or nil.
func (v *view) findHealthyStandby(current *server, from, until time.Duration) *server {
	for _, s := range v.group.servers {
		lacks := func(t *target) bool { return !t.isPod() && !s.scrapesWell(t, from, until) }
		if s != current && !slices.ContainsFunc(v.group.targets, lacks) {
			return s
		}
	}
	return nil
}

// checkFailoverIsPrompt looks for a silence of the current source that outlasts its timeout beside a healthy standby.
func (v *view) checkFailoverIsPrompt(t tenure) {
	arrivals := slices.Sorted(slices.Values(append(slices.Clone(t.server.arrivals), v.end)))
	round := v.group.targets[0].interval + 5*time.Second // a standby sends something newer within this time
	for i := 1; i < len(arrivals); i++ {
		silent, until := max(arrivals[i-1], t.from, warmUp), min(arrivals[i], t.until)
		if until-silent < failoverTimeout {
			continue
		}
		// The timeout is twice the source's usual pause, which is at most its longest one of the last minutes.
		pause := round
		for k := i - 1; k > 0 && arrivals[k] > silent-10*time.Minute; k-- {
			pause = max(pause, arrivals[k]-arrivals[k-1])
		}
		due := silent + max(failoverTimeout, 2*pause) + v.group.skew() + 3*time.Second
		if until <= due || !v.canDecide(silent, due) {
			continue
		}
		if standby := v.findHealthyStandby(t.server, silent-round, due); standby != nil {
			v.fail(kindLateFailover, v.group, due, "%s is silent from %v, and stays current beside %s until %v at least",
				t.server.name, silent, standby.name, until)
		}
	}
}

// checkPartialIsReplaced looks for a current source that lacks a target for much longer than max_lag, beside a standby
// that has all. Fills cannot mend its rules and alerts.
func (v *view) checkPartialIsReplaced(t tenure) {
	if !v.group.getsFills() || v.happened(eventPromotion, 0, t.until) {
		return // an operator's choice stays
	}
	for _, lacked := range v.group.targets {
		if lacked.isPod() {
			continue
		}
		goodAt := []time.Duration{t.from}
		for _, sc := range t.server.scrapes[lacked] {
			if sc.isGood && sc.began > t.from && sc.began < t.until {
				goodAt = append(goodAt, sc.began)
			}
		}
		goodAt = append(goodAt, t.until)
		for i := 1; i < len(goodAt); i++ {
			v.checkLackEnds(t.server, lacked, max(goodAt[i-1], warmUp), goodAt[i])
		}
	}
}

// patienceFor returns how long a source may stay current after its last good scrape of a target. The first missed
// scrape is an interval later, and the leader needs two more to be sure of the lack.
func (v *view) patienceFor(lacked *target) time.Duration {
	return maxLag + 3*max(lacked.interval, v.group.targets[0].interval) + failoverTimeout + v.group.skew()
}

// checkLackEnds is for a current source that has no good scrape of a target between two moments.
func (v *view) checkLackEnds(current *server, lacked *target, began, until time.Duration) {
	patience := v.patienceFor(lacked)
	for from := began; from+patience < until && !v.group.unlike.keepsCurrent; from += time.Minute {
		due := from + patience
		if standby := v.findHealthyStandby(current, from-2*time.Minute, due); standby != nil && v.canDecide(from, due) {
			why := v.excuseForKeptSource(current, lacked, due)
			v.record(failure{kind: kindLatePartial, group: v.group, target: lacked, at: due}, why,
				"%s lacks %s from %v, and stays current beside %s", current.name, lacked, began, standby.name)
			if why == noExcuse {
				return
			}
		}
	}
}
