package sim

import (
	"fmt"
	"slices"
	"time"
)

// This file has what exceeds the leader's few minutes of history: long partitions, and jobs that are scraped every five minutes.

const slowInterval = 5 * time.Minute

// What changes during a partition.
const (
	changesNothing = "nothing changes"
	changesPods    = "all pods are replaced"
	changesLabel   = "the other server gets an external label"
)

// partition describes a pair of agents, of which one is cut off and then sends its backlog.
type partition struct {
	lasts, interval time.Duration
	change          string
	isOfCurrent     bool
	shards          int
}

// drawLongHistory may replace the one fault of an ordinary world by a partition, and may add a slow job to a group. It leaves
// the seed's other draws as they are.
func (w *world) drawLongHistory(hasOneFault bool) {
	if g := w.groups[0]; w.hash("slow job")%8 == 0 && !g.isNoPair {
		w.addSlowJob(g, 2)
		script := w.script
		if hasOneFault {
			w.script = func() { time.Sleep(2 * slowInterval); script() }
		}
		return
	}
	if !hasOneFault || w.hash("partition")%10 != 0 {
		return
	}
	p := partition{
		lasts:       6*time.Minute + w.offsetOf(20*time.Minute, "partition lasts"),
		interval:    []time.Duration{15, 30, 60}[w.hash("interval")%3] * time.Second,
		change:      []string{changesNothing, changesPods, changesLabel}[w.hash("change")%3],
		isOfCurrent: w.hash("cut off")%3 == 0,
		shards:      1 << (w.hash("shards") % 3),
	}
	if w.hash("hours")%6 == 0 {
		p.lasts = time.Hour + w.offsetOf(time.Hour, "partition lasts")
	}
	w.script = p.addTo(w)
}

func (w *world) addSlowJob(g *group, count int) (added []*target) {
	for i := range count {
		added = append(added, &target{job: "snmp", instance: fmt.Sprint("switch", i), interval: slowInterval})
	}
	g.targets = slices.Concat(g.targets, added)
	for _, s := range g.servers {
		s.targets = slices.Concat(s.targets, added)
	}
	return added
}

// addTo adds the pair to a world, and returns the script.
func (p partition) addTo(w *world) (script func()) {
	old, renamed := p.targets()
	g := w.addGroup("one", slices.Concat(old, renamed)...)
	g.isPartitioned = true
	for _, name := range []string{"a", "b"} {
		s := w.addServer(g, name, true)
		s.shards = p.shards
		s.changeTargets(renamed, func(t *trouble) { t.undiscovered++ })
	}
	reload := func(s *server) {
		s.changeTargets(old, func(t *trouble) {
			t.undiscovered++
			t.endsSilently = true
		})
		s.changeTargets(renamed, func(t *trouble) { t.undiscovered-- })
	}
	return func() {
		time.Sleep(time.Minute)
		cut, other := w.inOrder(g, p.isOfCurrent)
		w.cutOff(cut, p.lasts)
		if p.change != changesLabel {
			return
		}
		time.Sleep(p.lasts / 3)
		w.differ(g, "other labels, first on "+other.name, func() {
			reload(other)
			time.Sleep(p.lasts*2/3 + 4*time.Minute)
			reload(cut)
			time.Sleep(2*time.Minute + 4*p.interval)
		})
		g.unlike.withholds = func(m *sample) bool { return hasTwinAround(other, m) }
		g.unlike.excuses = func(m *sample) bool { return slices.Contains(renamed, m.series.target) }
	}
}

func (p partition) targets() (all, renamed []*target) {
	switch p.change {
	case changesLabel:
		renamed = apps(3, p.interval)
		for _, t := range renamed {
			addLabel(t)
		}
	case changesPods:
		for i := range 3 {
			pod, next := newPod(fmt.Sprint("p", i), "old", p.interval), newPod(fmt.Sprint("q", i), "new", p.interval)
			pod.deleted = warmUp + time.Minute + p.lasts/3 + time.Duration(9*i)*time.Second
			next.born = pod.deleted - 5*time.Second
			all = append(all, pod, next)
		}
		return all, nil
	}
	return apps(3, p.interval), renamed
}

func partitioned(p partition) scenario {
	return func(w *world, _ *setup) { w.script = p.addTo(w) }
}

var ofLongHistories = map[string]scenario{
	"the standby is cut off for 20 minutes, and misses a new label": partitioned(
		partition{lasts: 20 * time.Minute, interval: time.Minute, change: changesLabel, shards: 2}),
	"the current source is cut off for half an hour, and all pods are replaced": partitioned(
		partition{lasts: 30 * time.Minute, interval: time.Minute, change: changesPods, isOfCurrent: true, shards: 2}),
	"the current source fails one scrape of each target of a slow job": func(w *world, _ *setup) {
		g := w.addPair(2, apps(1, time.Minute)...)
		slow := w.addSlowJob(g, 3)
		w.script = func() {
			time.Sleep(2 * slowInterval)
			w.cannotReach(w.currentOf(g), slowInterval, slow...)
			time.Sleep(2 * slowInterval)
		}
	},
	"a healthy pair without up has a slow job": func(w *world, _ *setup) {
		g := w.addPair(2, apps(1, time.Minute)...)
		g.keeps = keepsNoReport
		w.addSlowJob(g, 6)
		w.script = func() { time.Sleep(2 * slowInterval) }
	},
}
