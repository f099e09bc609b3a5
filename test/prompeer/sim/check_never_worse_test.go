package sim

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// checkDelivered compares the storage with one that got each batch at once and without a fault. It says whether the
// storage has all that the other has.
func (o *outcome) checkDelivered(g *group) (isWhole bool) {
	missing, first, example, lacking := 0, time.Duration(0), "", map[string]bool{}
	overtaken := o.findOvertakenBatches(g)
	for key := range g.series {
		for _, p := range o.direct[key] {
			at := momentOf(p.time)
			if isShifted := at < 0 || at > o.end+30*time.Minute; isShifted || o.stored.has(key, p) || overtaken[o.acceptedAt(key, p)] {
				continue
			}
			lacking[key] = true
			if missing++; missing == 1 || at < first {
				first, example = at, key
			}
		}
	}
	switch {
	case missing == 0 || g.isStuck || o.excusesAgeLimit() || o.excusesProbedSeries(g, len(lacking)):
		return missing == 0 && !g.isStuck
	case o.counters.Backlog.Entries > 0 && (o.excusesWait(g, first) || o.excusesSlowSearch()):
		g.isStuck = true
		return false
	case o.counters.Backlog.Entries > 0:
		o.fail("live: delivery is behind"+o.causeOfBacklog(), g, first, "%d samples are missing, first %s; %+v", missing, example, o.counters)
		return false
	}
	cause := ""
	switch {
	case o.ageLimit > 0 && o.counters.Dropped[fsm.DroppedTooOld] > 0 && o.hasEvent(eventNodeClock):
		cause = ", by an age limit and a wrong clock"
	case o.lasting == lastsLateGroup:
		cause = ", beside a late group"
	case o.hasEvent(eventClocks) || o.lasting == lastsClock:
		cause = ", after a wrong clock"
	}
	o.fail("never worse: delivery loses samples"+cause, g, first, "%d are missing, first %s; dead letters %d, dropped %v",
		missing, example, o.counters.DeadLetter, o.counters.Dropped)
	return false
}

// findOvertakenBatches returns when the log accepted the batches that this storage would refuse from their source too.
func (o *outcome) findOvertakenBatches(g *group) map[time.Duration]bool {
	batches := map[time.Duration]bool{}
	for key, s := range g.series {
		for _, p := range o.direct[key] {
			if !o.stored.has(key, p) && o.isOvertaken(g, s, p) {
				batches[o.acceptedAt(key, p)] = true
			}
		}
	}
	return batches
}

// acceptedAt returns when the log accepted a sample, or the end of time.
func (o *outcome) acceptedAt(key string, p point) time.Duration {
	for _, l := range o.logged[key] {
		if l.time == p.time {
			return l.at
		}
	}
	return math.MaxInt64
}

// isOvertaken says whether the storage has a newer sample than the direct one, which refused it together with the samples
// of a wrong clock. That one has a timestamp of its own, or was accepted first.
func (o *outcome) isOvertaken(g *group, s *series, p point) bool {
	hasOwnTime := s.kind == ownTime || s.target != nil && s.target.isFederated
	position := func(at int64) int {
		return slices.IndexFunc(o.logged[s.key], func(l loggedPoint) bool { return l.time == at })
	}
	return o.hadWrongClock(g) && slices.ContainsFunc(o.stored[s.key], func(q point) bool {
		return q.time > p.time && (hasOwnTime && !o.direct.has(s.key, q) || position(q.time) < position(p.time))
	})
}

func (o *outcome) hadWrongClock(g *group) bool {
	return o.lasting == lastsClock || slices.ContainsFunc(o.story, func(e event) bool { return e.kind == eventClocks && e.group == g })
}

// loggedDatabase returns what the log has accepted, as a storage would have it that refuses nothing.
func (o *outcome) loggedDatabase() database {
	d := database{}
	for key, list := range o.logged {
		for _, p := range list {
			d[key] = append(d[key], p.point)
		}
		slices.SortStableFunc(d[key], func(a, b point) int { return cmp.Compare(a.time, b.time) })
		d[key] = slices.CompactFunc(d[key], func(a, b point) bool { return a.time == b.time })
	}
	return d
}

func (o *outcome) hasEvent(kind string) bool {
	return slices.ContainsFunc(o.story, func(e event) bool { return e.kind == kind })
}

// checkNeverWorse compares the storage with the samples that got 204. Those are what it would have with `fill: false`,
// or if the current server wrote to it directly.
func (v *view) checkNeverWorse() {
	for _, s := range v.all {
		if s.kind == report || s.kind == native && v.storage.dropsHistograms {
			continue
		}
		for _, m := range s.samples {
			if m.status != 204 || m.isShifted() || v.isStored(m) || v.isRefusedDirectly(m) {
				continue
			}
			if m.isGood() && !v.hasStandIn(m) {
				v.fail("never worse: a sample of the current source is missing", v.group, momentOf(m.time), "%s: %v", s.key, m)
			}
			if m.isMarker() && v.isLeftOpen(m) && !v.excusesLostMarker(m) {
				v.fail("never worse: a series does not end", v.group, momentOf(m.time), "%s: %v", s.key, m)
			}
		}
	}
	v.checkSwitchoversAreNeeded()
	v.checkSilencesAreReal()
}

// isRefusedDirectly says whether the log has a sample, and the storage refuses it whoever sends it: in one request with
// those of a wrong clock.
func (v *view) isRefusedDirectly(m *sample) bool {
	return v.loggedAt(m) <= v.now() && !v.direct.has(m.series.key, point{m.time, m.value}) && v.isOwnClockWrong(m.acked)
}

// hasStandIn says whether another server's sample is stored in the place of one. The servers may have different series
// and results at the same time, and a new current source sends what the old one has delivered long ago.
func (v *view) hasStandIn(m *sample) bool {
	interval := ruleInterval
	if m.scrape != nil {
		interval = max(m.series.target.interval, 15*time.Second)
	}
	within := (interval + 2*guard + v.group.skew()).Milliseconds()
	for _, s := range v.all {
		if s.target != m.series.target && (m.scrape != nil || s.kind != alert) {
			continue
		}
		isComparable := s == m.series || m.series.kind >= info && m.series.kind != up
		if isComparable && slices.ContainsFunc(between(v.stored[s], m.time-within, m.time+within), func(o *sample) bool { return o.from != m.from }) {
			return true
		}
	}
	return v.excusesDeduplicated(m)
}

// isLeftOpen says whether a series that a marker ended has neither a marker nor a sample for minutes.
func (v *view) isLeftOpen(marker *sample) bool {
	const patience = 4 * time.Minute
	later := between(v.stored[marker.series], marker.time, marker.time+patience.Milliseconds())
	return len(later) == 0 && v.visibleAt(marker.series, marker.time) != nil && momentOf(marker.time) < v.end-v.group.late-patience
}

// replacedBy returns the server that a switchover has replaced, or nil for the first one.
func (v *view) replacedBy(change fsm.PastSwitchover) *server {
	if i := slices.IndexFunc(v.group.servers, func(s *server) bool { return s.name == change.From }); i >= 0 {
		return v.group.servers[i]
	}
	return nil
}

// checkSwitchoversAreNeeded looks for a source that was replaced for lacking targets, and had missed only one scrape.
func (v *view) checkSwitchoversAreNeeded() {
	for _, change := range v.switchovers[v.group.id] {
		at, old := momentOf(change.At), v.replacedBy(change)
		if change.Reason != fsm.ReasonPartial || old.isTiny || v.excusesPartial(at) {
			continue
		}
		reached := at - v.group.late // a sample with an old timestamp takes the newer ones before it along
		for _, s := range v.all {
			for _, m := range s.samples {
				if m.from == old && m.acked > 0 && m.acked <= at && !m.isShifted() {
					reached = max(reached, m.made)
				}
			}
		}
		missedTwo := func(t *target) bool {
			last := max(at-v.group.late-5*time.Minute, 0)
			for _, sc := range old.scrapes[t] {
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
			return reached-last > t.interval*2+10*time.Second || !slices.ContainsFunc(old.scrapes[t], isBack)
		}
		if !slices.ContainsFunc(v.group.targets, missedTwo) {
			v.fail("never worse: a needless switchover", v.group, at, "from %s to %s", change.From, change.To)
		}
	}
}

// checkSilencesAreReal looks for a source that was replaced as silent, and had only made the pause of each round.
func (v *view) checkSilencesAreReal() {
	for _, change := range v.switchovers[v.group.id] {
		at := momentOf(change.At)
		isNear := func(e event) bool {
			return e.group == v.group && e.at <= at && e.until >= at-v.group.late-2*time.Minute
		}
		if change.Reason != fsm.ReasonSilence || v.excusesSilence(at) || slices.ContainsFunc(v.story, isNear) {
			continue
		}
		old := v.replacedBy(change)
		isPunctual := func(t *target) bool {
			rounds := 0
			for _, sc := range old.scrapes[t] {
				_, acked, isWhole := sc.acked()
				isInTime := isWhole && !sc.isShifted && acked < sc.began+sc.takes+old.deadline+time.Second
				if sc.began > at-3*t.interval && sc.began <= at+t.interval && isInTime {
					rounds++
				}
			}
			return rounds == 4
		}
		if !slices.ContainsFunc(old.targets, func(t *target) bool { return !isPunctual(t) }) {
			v.fail("never worse: a healthy source counts as silent", v.group, at, "from %s to %s", change.From, change.To)
		}
	}
}
