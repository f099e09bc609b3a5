package sim

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
)

// This file has pairs whose servers are not quite alike. That is no fault, so ordinary worlds have them.

const eventRollout = "the configurations differ"

// unlike is how the servers of a group differ, and what follows from that for the checks.
type unlike struct {
	// withholds says whether the storage must not have a sample that is a standby's.
	withholds func(m *sample) bool
	// excuses says whether it may or may not have it.
	excuses      func(m *sample) bool
	keepsCurrent bool      // there must be no switchover
	mustEnd      []*target // no series of these is visible when the world is calm
}

func (u *unlike) isWithheld(m *sample) bool { return u.withholds != nil && u.withholds(m) }

// mayLack says whether a hole at a standby's sample is right.
func (u *unlike) mayLack(m *sample) bool { return u.isWithheld(m) || u.excuses != nil && u.excuses(m) }

// rollout adds a pair to a world, and returns its script. The script ends with the servers alike again.
type rollout func(w *world, interval time.Duration, shards int) (script func())

var rollouts = map[string]rollout{
	"a target label reaches the current source first":    renaming(addLabel, false, true),
	"a target label reaches the standby first":           renaming(addLabel, false, false),
	"a job name reaches the current source first":        renaming(changeJob, false, true),
	"a job name reaches the standby first":               renaming(changeJob, false, false),
	"an external label reaches the current source first": renaming(addLabel, true, true),
	"an external label reaches the standby first":        renaming(addLabel, true, false),
	"the standby misses a reload":                        missingReload,
	"the standby's discovery is stuck":                   stuckDiscovery,
	"the standby spells a bucket differently":            respelling,
	"a longer interval reaches the current source first": lengthening(true),
	"a longer interval reaches the standby first":        lengthening(false),
	"each server scrapes itself":                         scrapingItself,
}

// ofRollouts has each rollout as a scenario.
func ofRollouts() map[string]scenario {
	all := map[string]scenario{}
	for name, r := range rollouts {
		all[name] = func(w *world, _ *setup) { w.script = r(w, usual, 2) }
	}
	all["the standby spells a bucket differently, at scrapes of 30 s"] = func(w *world, _ *setup) {
		w.script = respelling(w, 30*time.Second, 2)
	}
	return all
}

// drawRollout adds a rollout to a world without faults. It leaves the seed's other draws as they are.
func (w *world) drawRollout() {
	names := slices.Sorted(maps.Keys(rollouts))
	interval := []time.Duration{5, 15, 15, 30, 60}[w.hash("interval")%5] * time.Second
	w.script = rollouts[names[w.hash("rollout")%uint64(len(names))]](w, interval, 1<<(w.hash("shards")%3))
}

// differ notes that the servers of a group differ while do runs.
func (w *world) differ(g *group, text string, do func()) {
	began := w.now()
	do()
	w.note(event{at: began, until: w.now(), kind: eventRollout, text: text, group: g})
}

func (s *server) changeTargets(targets []*target, do func(*trouble)) {
	for _, t := range targets {
		s.changeTrouble(t, do)
	}
}

// inOrder returns the servers of a pair in the order in which a change reaches them.
func (w *world) inOrder(g *group, isCurrentFirst bool) (first, second *server) {
	if isCurrentFirst {
		return w.currentOf(g), w.standbyOf(g)
	}
	return w.standbyOf(g), w.currentOf(g)
}

func addLabel(t *target) {
	t.label = "team"
	t.value = "db"
}

func changeJob(t *target) { t.job = "service" }

// renaming gives targets other labels, on one server after the other. A new external label renames all of them, and
// Prometheus then ends no series.
func renaming(rename func(*target), isExternal, isCurrentFirst bool) rollout {
	return func(w *world, interval time.Duration, shards int) func() {
		all := apps(4, interval)
		old := all[:2]
		if isExternal {
			old = all
		}
		renamed := apps(len(old), interval)
		for _, t := range renamed {
			rename(t)
		}
		g := w.addPair(shards, slices.Concat(renamed, all)...)
		g.unlike.keepsCurrent = true
		for _, s := range g.servers {
			s.changeTargets(renamed, func(t *trouble) { t.undiscovered++ })
		}
		reload := func(s *server) {
			s.changeTargets(old, func(t *trouble) {
				t.undiscovered++
				t.endsSilently = isExternal
			})
			s.changeTargets(renamed, func(t *trouble) { t.undiscovered-- })
		}
		return func() {
			first, second := w.inOrder(g, isCurrentFirst)
			w.differ(g, "other labels, first on "+first.name, func() {
				reload(first)
				time.Sleep(90 * time.Second)
				reload(second)
				time.Sleep(2*time.Minute + 4*interval)
			})
			g.unlike.withholds = func(m *sample) bool { return hasTwinAround(w.currentOf(g), m) }
			g.unlike.excuses = func(m *sample) bool { return slices.Contains(renamed, m.series.target) }
			if !isExternal {
				g.unlike.mustEnd = old
			}
		}
	}
}

// hasTwinAround says whether a server has scraped a sample's instance under other labels, both before and after it.
func hasTwinAround(s *server, m *sample) bool {
	t := m.series.target
	if m.scrape == nil || m.isMarker() {
		return false
	}
	return slices.ContainsFunc(s.targets, func(twin *target) bool {
		before, after := s.around(twin, m.time)
		return twin != t && twin.instance == t.instance && before != nil && before.isGood && after != nil && after.isGood
	})
}

func nameOf(m *sample) string { return m.series.labels.Get(model.MetricNameLabel) }

// missingReload removes a target, drops a metric and adds a rule. Then the current source misses two scrapes.
func missingReload(w *world, interval time.Duration, shards int) func() {
	g := w.addPair(shards, apps(4, interval)...)
	g.unlike.keepsCurrent = true
	g.hasNewRule = true
	reload := func(s *server) {
		s.changeTargets(g.targets[:1], func(t *trouble) { t.undiscovered++ })
		s.changeTargets(g.targets[1:], func(t *trouble) { t.dropsGauge = true })
		s.hasNewRule.Store(true)
	}
	return func() {
		began := w.now()
		w.differ(g, "the standby misses a reload", func() {
			reload(w.currentOf(g))
			time.Sleep(3*time.Minute + 4*interval)
			w.cannotReach(w.currentOf(g), min(2*interval, time.Minute), g.targets[1])
			time.Sleep(3 * time.Minute)
			reload(w.standbyOf(g))
		})
		g.unlike.withholds = func(m *sample) bool {
			return nameOf(m) == "temperature" && m.series.target != g.targets[0] && m.made > began+interval && !m.isMarker()
		}
	}
}

// stuckDiscovery replaces pods, which respond for a while longer.
func stuckDiscovery(w *world, interval time.Duration, shards int) func() {
	var old, all []*target
	for i, address := range []string{"p0", "p1", "p2"} {
		pod, next := newPod(address, "old", interval), newPod("next-"+address, "new", interval)
		pod.deleted = warmUp + time.Duration(10+9*i)*time.Second
		pod.grace = 20 * time.Second
		next.born = pod.deleted - 5*time.Second
		old, all = append(old, pod), append(all, pod, next)
	}
	g := w.addPair(shards, append(apps(int(w.hash("others")%3), interval), all...)...)
	g.unlike = unlike{keepsCurrent: true, mustEnd: old}
	g.unlike.withholds = func(m *sample) bool { return m.series.kind == up && m.value == 0 }
	return func() {
		standby := w.standbyOf(g)
		w.differ(g, "the standby's discovery is stuck", func() {
			stuckAt := w.now()
			standby.changeTargets(all, func(t *trouble) { t.discoveredAt = stuckAt })
			time.Sleep(6 * time.Minute)
			standby.changeTargets(all, func(t *trouble) { t.discoveredAt = 0 })
		})
	}
}

// respelling lets the standby write le="1.0" for le="1". Then the current source misses two scrapes.
func respelling(w *world, interval time.Duration, shards int) func() {
	g := w.addPair(shards, apps(3, interval)...)
	g.unlike.keepsCurrent = true
	g.unlike.withholds = func(m *sample) bool { return m.series.kind == respelled }
	g.unlike.excuses = func(m *sample) bool { return m.series.kind == bucket }
	return func() {
		standby := w.standbyOf(g)
		w.differ(g, "the standby spells a bucket differently", func() {
			standby.changeTargets(g.targets, func(t *trouble) { t.respells = true })
			time.Sleep(time.Minute + 4*interval)
			w.cannotReach(w.currentOf(g), min(2*interval, time.Minute), g.targets...)
			time.Sleep(3 * time.Minute)
			standby.changeTargets(g.targets, func(t *trouble) { t.respells = false })
		})
	}
}

// lengthening makes the interval two or four times as long. Nothing tells the current source's first longer distance from
// a hole, and the second one may be longer than the first.
func lengthening(isCurrentFirst bool) rollout {
	return func(w *world, interval time.Duration, shards int) func() {
		interval = min(interval, usual)
		changed := apps(4, interval)
		// Another job goes on as before, so the server does not fall silent.
		g := w.addPair(shards, append(slices.Clip(changed), &target{job: "other", instance: "other", interval: 5 * time.Second})...)
		g.unlike.keepsCurrent = true
		stretch := 2 << (w.hash("stretch") % 2)
		longer := time.Duration(stretch) * interval
		return func() {
			first, second := w.inOrder(g, isCurrentFirst)
			lengthen := func(s *server) { s.changeTargets(changed, func(t *trouble) { t.stretch = stretch }) }
			began := w.now()
			w.differ(g, "a longer interval, first on "+first.name, func() {
				lengthen(first)
				time.Sleep(90 * time.Second)
				lengthen(second)
				time.Sleep(3 * time.Minute)
			})
			if !isCurrentFirst {
				began += 90 * time.Second
			}
			g.unlike.excuses = func(*sample) bool { return true }
			g.unlike.withholds = func(m *sample) bool { return m.scrape != nil && m.made > began+2*longer }
		}
	}
}

// scrapingItself gives each server a target of its own in one job.
func scrapingItself(w *world, interval time.Duration, shards int) func() {
	g := w.addPair(shards, apps(3, interval)...)
	g.unlike.keepsCurrent = true
	shared := g.targets
	for _, s := range g.servers {
		own := &target{job: selfJob, instance: "prometheus-" + s.name, interval: interval}
		s.targets = append(slices.Clip(shared), own)
		g.targets = append(slices.Clip(g.targets), own)
	}
	return func() {}
}

const selfJob = "prometheus"

// reconfigure returns the lines of a response as a server's configuration leaves them.
func (t trouble) reconfigure(lines []exposed) []exposed {
	if t.dropsGauge {
		lines = slices.DeleteFunc(lines, func(line exposed) bool { return line.name == "temperature" })
	}
	for i, line := range lines {
		if t.respells && line.kind == bucket && !strings.ContainsAny(line.labels[1], ".+") {
			lines[i].labels = []string{"le", line.labels[1] + ".0"}
			lines[i].kind = respelled
		}
	}
	return lines
}

// checkUnlike checks what a group's difference demands.
func (v *view) checkUnlike() {
	u, changes := &v.group.unlike, v.switchovers[v.group.id]
	if u.keepsCurrent && len(changes) > 1 && momentOf(changes[1].At) < v.end {
		v.fail(kindTakesOver, v.group, momentOf(changes[1].At), "%s, for %s", changes[1].To, changes[1].Reason)
		return
	}
	for _, s := range v.all {
		for _, m := range v.stored[s] {
			if m.status == 202 && m.made < v.end-time.Minute && u.isWithheld(m) {
				v.blame(m, noExcuse, kindOutdated, "%s has %v", s.key, m)
			}
		}
		if s.kind > report || !slices.Contains(u.mustEnd, s.target) {
			continue
		}
		if m := v.visibleAt(s, unixMilli(v.calm-time.Minute)); m != nil {
			v.blame(m, noExcuse, kindOutlives, "%s still has %v", s.key, m)
		}
	}
}
