package sim

import (
	"context"
	"slices"
	"time"
)

// This file has the senders that are unlike a Prometheus server with its usual settings.

const (
	// collectorTimeout is what the OpenTelemetry Collector gives a request. Up to version 0.163 that covers all attempts.
	collectorTimeout = 5 * time.Second
	collectorBatch   = 200 * time.Millisecond
	// collectorDelayMax is how long its samples may take from their scrape to their 2xx.
	collectorDelayMax = 10 * time.Second

	eventStalls = "a server stalls now and then"
	kindHeldUp  = "never worse: a sender that gives up is kept waiting"
)

// drawSenders may make the servers of a group Collectors, or let them send small requests.
func (w *world) drawSenders(g *group) {
	switch {
	case g.servers[0].isAgent && w.oneIn(2):
		g.useCollectors()
	case w.oneIn(6):
		for _, s := range g.servers {
			s.samplesPerSend = 25
		}
	}
}

// drawQuickGroup adds a group that scrapes every second, which is too often for fills.
func (w *world) drawQuickGroup(tenant string) {
	g := w.addGroup(tenant, apps(2, time.Second)...)
	for _, name := range []string{"a", "b"}[:pick(w, 1, 2)] {
		s := w.drawServer(g, name, true, false)
		s.shards = 1
		s.samplesPerSend = pick(w, 9, samplesPerSend)
	}
}

// useCollectors makes agents send as the Collector does: one request at a time, soon after each scrape, with target_info.
func (g *group) useCollectors() {
	for _, s := range g.servers {
		s.isCollector = true
		s.shards = 1
		s.samplesPerSend = 8192
	}
}

func (s *server) userAgent() string {
	if s.isCollector {
		return "opentelemetry-collector/0.163.0"
	}
	return "Prometheus/2.42.0"
}

// addTargetInfo adds what the Collector sends with each scrape, also a failed one. It lacks the target's own labels, so
// of targets that share job and instance it is modelled only for those that follow each other.
func (l *scrapeLoop) addTargetInfo(sc *scrape) {
	if t := l.target; l.server.isCollector && (t.label == "" || t.isPod()) {
		sc.add(l.find(exposed{name: targetInfo, kind: report, target: t}), 1)
	}
}

const targetInfo = "target_info"

// stall stops a server's scrapes for less than a second, again and again. Those that were due then come late and together.
func (s *server) stall(times int, every time.Duration) {
	repeat(times, every, func() { s.stalledUntil.Store(int64(s.world.now() + 700*time.Millisecond)) })
}

func (s *server) awaitStall(ctx context.Context) bool {
	return s.world.sleepUntil(ctx, time.Duration(s.stalledUntil.Load()))
}

// checkCollectorsGoOn looks for a Collector's sample that has reached a leader, and got its 2xx late or never.
func (v *view) checkCollectorsGoOn() {
	hindrances := []string{eventLeader, eventBufferLost, eventLogFails, eventUnanswered, eventCutOff, eventSlowShard, eventRestart}
	for _, s := range v.all {
		for _, m := range s.samples {
			isInTime := m.acked > 0 && m.acked-m.made <= collectorDelayMax+v.group.late
			if !m.from.isCollector || m.offered == 0 || isInTime || m.offered > v.end-collectorTimeout {
				continue
			}
			isHindered := func(kind string) bool { return v.happened(kind, m.made-collectorDelayMax, m.offered+collectorTimeout) }
			if v.group.late == 0 && !slices.ContainsFunc(hindrances, isHindered) {
				v.blame(m, noExcuse, kindHeldUp, "%s: %v", s.key, m)
			}
		}
	}
}

var ofSenders = map[string]scenario{
	"a target is down, and the standby of two Collectors stops": func(w *world, _ *setup) {
		g := w.addGroup("one", apps(4, usual)...)
		w.addServer(g, "a", true)
		w.addServer(g, "b", true)
		g.useCollectors()
		w.script = func() {
			w.takeDown(g, g.targets[0], 5*time.Minute)
			time.Sleep(time.Minute)
			w.kill(w.standbyOf(g))
		}
	},
	"a server that scrapes every second stalls, and the storage is far away": func(w *world, s *setup) {
		s.storage.Latency = 400 * time.Millisecond
		g := w.addGroup("one", apps(2, time.Second)...)
		a := w.addServer(g, "a", true)
		a.samplesPerSend = 9
		w.script = func() { a.stall(20, 3300*time.Millisecond) }
	},
}
