package sim

import (
	"slices"
	"strings"
	"time"
)

// lagMax is how far the storage may be behind a server that no lasting fault touches, beyond one interval and the
// destination's batch_send_deadline.
const lagMax = time.Minute

// checkLive checks that the storage was up to date when the servers stopped.
func (v *view) checkLive() {
	g := v.group
	for _, s := range v.all {
		isChecked := s.kind == counter && !s.target.isFederated && (s.target.job != "own" || g.isFill) ||
			s.kind == alert && !strings.Contains(s.key, "pending") // only one server may have that state
		var newest *sample
		for _, m := range s.samples {
			if m.isGood() && !m.isShifted() && m.offered > 0 && m.offered < v.end {
				newest = m
			}
		}
		if !isChecked || g.isStuck || newest == nil || newest.made < v.end-g.late-2*time.Minute {
			continue
		}
		interval := ruleInterval
		if s.target != nil {
			interval = s.target.interval
		}
		if newest.from.isTiny { // a fill waits for the current source's next round
			interval *= 2
		}
		due := newest.time - (lagMax + v.deadline + interval + g.skew()).Milliseconds()
		isRecent := func(p point) bool { return p.time >= due && p.time < newest.time+lagMax.Milliseconds() }
		wasOffered := func(m *sample) bool { return m.isGood() && m.offered > 0 && m.offered < v.end-v.deadline }
		hasJustResumed := !slices.ContainsFunc(between(s.samples, due-1, newest.time), wasOffered)
		if slices.ContainsFunc(v.atEnd[s.key], isRecent) || hasJustResumed || v.excusesLag(newest) {
			continue
		}
		isLogged := slices.ContainsFunc(v.logged[s.key], func(p loggedPoint) bool { return isRecent(p.point) && p.at < v.end })
		if isLogged && v.excusesSlowSearch() {
			continue
		}
		v.fail("live: "+v.causeOfLag(isLogged), g, v.end, "%s lacks %v", s.key, newest)
		return
	}
}

func (v *view) causeOfLag(isLogged bool) string {
	changes := v.switchovers[v.group.id]
	switch {
	case isLogged:
		return "delivery is behind" + v.causeOfBacklog()
	case len(changes) > 0 && changes[len(changes)-1].To == "tiny":
		return "a tiny source stays current"
	case v.lasting == lastsClock:
		return "a source with a wrong clock stays current"
	case v.hasEvent(eventClocks):
		return "no failover after a wrong clock"
	}
	return "a group's samples are not accepted"
}

func (o *outcome) causeOfBacklog() string {
	switch {
	case o.storage.failsDuplicates:
		return ", at a storage that responds 500 to a duplicate"
	case o.lasting == lastsTenant || o.lasting == lastsGroup:
		return ", beside a failing tenant or group"
	case o.lasting == lastsSlowLookUp:
		return ", with a slow DNS look-up"
	case o.lasting == lastsClock || o.hasEvent(eventClocks):
		return ", after a wrong clock"
	case o.lasting == lastsSlowStorage:
		return ", at a slow storage"
	}
	return ""
}

// checkCounted checks that the counters add up, and that `delivered` is what the storage has.
func (o *outcome) checkCounted() {
	c := &o.counters
	var logged, stored, accepted uint64
	for _, g := range o.groups {
		for key, s := range g.series {
			for i, p := range o.logged[key] {
				// A storage that drops a sample with a 2xx has confirmed it.
				if logged++; o.stored.has(key, p.point) || o.storage.isVictoria || s.kind == native && o.storage.dropsHistograms ||
					i > 0 && o.excusesDisorder(o.logged[key][i-1], p) {
					stored++
				}
			}
		}
	}
	for _, g := range o.groupCounters {
		if accepted += g.Samples.Accepted; !g.Samples.Balanced() || !g.Standby.Balanced() {
			o.fail("counted: the counters do not add up", nil, o.end, "group %s: %+v", g.ID.Name, g.Samples)
		}
	}
	if !c.Balanced() || accepted != logged || c.Accepted != logged {
		o.fail("counted: the counters do not add up", nil, o.end, "the log has %d samples, the groups count %d, the destination %+v", logged, accepted, c)
	}
	if c.Delivered > stored {
		o.fail("counted: more is delivered than stored", nil, o.end, "%d and %d", c.Delivered, stored)
	}
}
