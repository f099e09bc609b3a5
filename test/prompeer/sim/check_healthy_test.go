package sim

import (
	"slices"
	"time"
)

// causes returns the faults that the group's sources, or the leader that hears them, have suffered.
func (v *view) causes() []event {
	return slices.DeleteFunc(slices.Clone(v.story), func(e event) bool {
		return e.kind == eventWorld || e.concernsOnlyDelivery() || e.group != nil && e.group != v.group
	})
}

// isLopsided says whether the servers of the group differ from the start: in their targets, or in their clocks.
func (g *group) isLopsided() bool {
	return g.isNoPair || g.skew() > guard || slices.ContainsFunc(g.servers, func(s *server) bool { return s.isTiny })
}

// healthyUntil returns the moment of the group's first fault, or that at which the servers stopped.
func (v *view) healthyUntil() time.Duration {
	until := v.end
	for _, e := range v.causes() {
		until = min(until, e.at)
	}
	return until
}

// checkHealthy checks that a group without a fault is boring, and that one which is no pair loses nothing.
func (v *view) checkHealthy() {
	switch {
	case v.group.isNoPair:
		v.checkAllSitesArrive()
	case !v.group.isLopsided():
		v.checkOnlyCurrentIsStored()
	}
	v.checkAlarmsHaveCauses()
	v.checkMissingUpIsReported()
}

// checkOnlyCurrentIsStored compares the storage with the first source, until a fault or a switchover. checkNeverWorse
// looks for samples that are missing.
func (v *view) checkOnlyCurrentIsStored() {
	changes, until := v.switchovers[v.group.id], v.healthyUntil()
	if len(changes) == 0 {
		return
	}
	if len(changes) > 1 {
		until = min(until, momentOf(changes[1].At))
	}
	current := v.group.findServer(changes[0].To)
	for _, s := range v.all {
		for _, m := range v.stored[s] {
			isOwn := s.target != nil && s.target.job == selfJob
			if m.from != current && !isOwn && m.made < until && v.loggedAt(m) < until {
				v.blame(m, excuseForFill(m, current), kindNeedlessFill, "%s has %v, while %s is current", s.key, m, current.name)
			}
		}
	}
}

// checkAllSitesArrive demands every sample of servers that share no target, since nothing can stand for it.
func (v *view) checkAllSitesArrive() {
	until := v.healthyUntil() - v.group.late - 3*time.Minute
	for _, s := range v.all {
		if s.kind == alert || s.isNative() && v.storage.DropsHistograms {
			continue
		}
		for _, m := range s.samples {
			if m.made < until && m.acked > 0 && !v.isStored(m) {
				v.blame(m, noExcuse, kindSiteLost, "%s lacks %v", s.key, m)
			}
		}
	}
}

// checkAlarmsHaveCauses looks for a problem that nothing in the world explains.
func (v *view) checkAlarmsHaveCauses() {
	causes := v.causes()
	for _, a := range v.alarms {
		if a.group != v.group.id || v.isExplainedByGroup(a) {
			continue
		}
		// The product remembers a rate or a contradiction for five minutes, and needs a few scrapes to see its end.
		const memory = 10 * time.Minute
		isExplained := slices.ContainsFunc(causes, func(e event) bool {
			return e.at <= a.at && a.at <= e.until+v.group.late+memory && canCause(e, a)
		})
		if !isExplained {
			f := failure{kind: kindFalseAlarm + a.kind, group: v.group, alarm: a, at: a.at}
			v.record(f, noExcuse, "it names source %q and the jobs %v", a.source, a.jobs)
		}
	}
}

// isExplainedByGroup says whether an alarm tells the truth about how the group is set up.
func (v *view) isExplainedByGroup(a alarm) bool {
	switch a.kind {
	case alarmTwice, alarmOverload:
		return false
	case alarmClocks:
		return v.group.skew() > guard
	case alarmNoUp:
		return v.group.keeps == keepsNoReport
	}
	return v.group.isLopsided()
}

// canCause says whether a fault can explain an alarm.
func canCause(e event, a alarm) bool {
	isOfClock := e.kind == eventClocks || e.kind == lastsClock
	switch a.kind {
	case alarmTwice, alarmNoUp:
		return isOfClock
	case alarmClocks: // a reset that no server sees as a fall looks like a wrong clock
		return isOfClock || e.kind == eventReset || e.kind == eventAllDown
	case alarmLacks: // a server that is back, and has not reached each target yet, lacks nothing
		return e.kind != eventRestart || a.at <= e.until+discoveryDelay
	}
	return true
}

// checkMissingUpIsReported demands that a pair is told if it gets no fills because it does not send `up`.
func (v *view) checkMissingUpIsReported() {
	g := v.group
	if g.keeps != keepsNoReport || !g.isFill || len(g.servers) < 2 || v.healthyUntil() < g.late+settling {
		return
	}
	if !slices.ContainsFunc(v.alarms, func(a alarm) bool { return a.group == g.id && a.kind == alarmNoUp }) {
		v.fail(kindNoUpUnreported, g, v.end, "the servers send %s", g.keeps)
	}
}
