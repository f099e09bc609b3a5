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
		if !isChecked || newest == nil || newest.made < v.end-g.late-2*time.Minute {
			continue
		}
		interval := ruleInterval
		if s.target != nil {
			interval = s.target.interval
		}
		if newest.from.isTiny || g.isNoPair { // a fill waits for the current source's next round
			interval *= 2
		}
		due := newest.time - (lagMax + v.deadline + interval + g.skew()).Milliseconds()
		isRecent := func(p point) bool { return p.time >= due && p.time < newest.time+lagMax.Milliseconds() }
		if slices.ContainsFunc(v.atEnd[s.key], isRecent) {
			continue
		}
		kind := kindNotAccepted
		isLogged := slices.ContainsFunc(v.logged[s.key], func(p loggedPoint) bool { return isRecent(p.point) && p.at < v.end })
		if isLogged {
			kind = kindBehind
		}
		v.blame(newest, v.excuseForLag(newest, due, isLogged), kind, "%s lacks %v", s.key, newest)
	}
}

// checkCounted checks that the counters add up, and that `delivered` is what the storage has.
func (o *outcome) checkCounted() {
	c := &o.counters
	var logged, stored, disordered, accepted uint64
	for _, g := range o.groups {
		for key, s := range g.series {
			for i, p := range o.logged[key] {
				logged++
				// A storage that drops a sample with a 2xx has confirmed it. A histogram may be stored in another form.
				isDropped := o.storage.IsVictoria || s.form != 0 || s.kind == native && o.storage.DropsHistograms
				if isDropped || o.stored.has(key, p.point) {
					stored++
				} else if i > 0 && o.isDisorderOfWrongNode(o.logged[key][i-1], p) {
					disordered++
				}
			}
		}
	}
	for _, g := range o.groupCounters {
		if accepted += g.Samples.Accepted; !g.Samples.Balanced() || !g.Standby.Balanced() {
			o.fail(kindUnbalanced, nil, o.end, "group %s: %+v", g.ID.Name, g.Samples)
		}
	}
	if !c.Balanced() || accepted != logged || c.Accepted != logged {
		o.fail(kindUnbalanced, nil, o.end, "the log has %d samples, the groups count %d, the destination %+v", logged, accepted, c)
	}
	if c.Delivered > stored {
		why := excuseIf(c.Delivered <= stored+disordered, wrongMajority)
		o.failUnless(why, kindOvercounted, nil, o.end, "%d and %d", c.Delivered, stored)
	}
}
