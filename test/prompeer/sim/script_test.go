package sim

import (
	"fmt"
	"slices"
	"time"
)

// This file has the words in which scenarios are written. Each fault starts at once, and heals by itself.

const usual = 15 * time.Second // the scrape interval of most scenarios

// apps returns plain targets.
func apps(count int, interval time.Duration) (targets []*target) {
	for i := range count {
		targets = append(targets, &target{job: "app", instance: fmt.Sprint("t", i), interval: interval})
	}
	return targets
}

// changingApps returns targets with series that begin and end every few scrapes.
func changingApps(count int) []*target {
	targets := apps(count, usual)
	for i, t := range targets {
		t.versionEvery = time.Duration(47+6*i) * time.Second
	}
	return targets
}

// addPair adds a group of two servers.
func (w *world) addPair(shards int, targets ...*target) *group {
	g := w.addGroup("one", targets...)
	w.addServer(g, "a", false).shards = shards
	w.addServer(g, "b", false).shards = shards
	return g
}

// addSingle adds a group of one agent.
func (w *world) addSingle(tenant string, interval time.Duration) *server {
	return w.addServer(w.addGroup(tenant, apps(3, interval)...), "a", true)
}

// standbyOf returns the first server of a group that is not current.
func (w *world) standbyOf(g *group) *server {
	current := w.currentOf(g)
	return g.servers[slices.IndexFunc(g.servers, func(s *server) bool { return s != current })]
}

// repeat calls do so many times, and pauses after each.
func repeat(times int, pause time.Duration, do func()) {
	for range times {
		do()
		time.Sleep(pause)
	}
}

func (w *world) cannotReach(s *server, lasts time.Duration, targets ...*target) {
	e, do := troubleFor(s, targets, lasts, func(t *trouble) *int { return &t.unreachable })
	w.strike(eventUnreachable, e, do)
}

func (w *world) scrapesSlowly(s *server, lasts time.Duration, targets ...*target) {
	e, do := troubleFor(s, targets, lasts, func(t *trouble) *int { return &t.slow })
	w.strike(eventSlowScrapes, e, do)
}

func (w *world) loseAllTargets(s *server, lasts time.Duration) {
	e, do := troubleFor(s, s.targets, lasts, func(t *trouble) *int { return &t.undiscovered })
	w.strike("a server loses targets in its discovery", e, do)
}

func (w *world) restartServer(s *server, away time.Duration) {
	w.strike(eventRestart, event{until: away, text: s.name, group: s.group, server: s}, func() { s.restart(false, away) })
}

func (w *world) kill(s *server) {
	w.strike("a server dies", event{until: time.Hour, text: s.name, group: s.group}, func() { s.stop(false) })
}

func (w *world) cutOff(s *server, lasts time.Duration) {
	w.strike(eventCutOff, event{until: lasts, text: s.name, group: s.group}, counted(&s.cut, lasts))
}

func (w *world) loseRequest(s *server) {
	w.strike(eventUnanswered, event{until: remoteTimeout, text: s.name, group: s.group}, func() { s.unanswered.Store(1) })
}

func (w *world) skipRules(s *server, lasts time.Duration) {
	w.strike(eventSkipsRules, event{until: lasts, text: s.name, group: s.group}, counted(&s.skipsRules, lasts))
}

func (w *world) stepClock(s *server, by, lasts time.Duration) {
	w.strike(eventClocks, event{until: lasts, text: s.name, group: s.group, server: s}, func() {
		s.shift.Store(int64(by))
		time.Sleep(lasts)
		s.shift.Store(0)
	})
}

func (w *world) takeTargetsDown(g *group, lasts time.Duration) {
	w.strike(eventAllDown, event{until: lasts, group: g}, func() { w.keepDown(g.targets, lasts, false) })
}

func (w *world) takeDown(g *group, t *target, lasts time.Duration) {
	w.strike(eventOneDown, event{until: lasts, text: t.String(), group: g}, func() { w.keepDown([]*target{t}, lasts, false) })
}

func (w *world) resetCounters(g *group, t *target) {
	w.strike(eventReset, event{text: t.String(), group: g}, func() { t.resetAt(w.now()) })
}

func (w *world) promote(s *server) {
	w.strike(eventPromotion, event{text: s.name, group: s.group}, func() { w.cluster.promote(s) })
}

func (w *world) holdElection() {
	w.strike(eventElection, event{}, func() { w.changeCluster(eventLeader, func() { w.cluster.changeLeader(false) }) })
}

func (w *world) cutPower(away time.Duration) {
	w.strike(eventPower, event{}, func() { w.changeCluster(eventBufferLost, func() { w.cluster.restart(away) }) })
}

// loseMajority leaves the cluster without a leader for a while. Its nodes keep running.
func (w *world) loseMajority(away time.Duration) {
	w.strike(eventElection, event{}, func() {
		w.changeCluster(eventLeader, func() {
			leader := w.cluster.depose()
			time.Sleep(away)
			w.cluster.elect(leader)
		})
	})
}

func (w *world) failProposals() {
	w.strike(eventLogFails, event{until: proposalsFailFor}, w.cluster.failProposals)
}

func (w *world) takeHeadDown(lasts time.Duration) {
	w.strike(eventHeadDown, event{until: lasts}, counted(&w.storage.Down[0], lasts))
}

func (w *world) loseResponses() {
	w.strike(eventResponsesLost, event{}, func() { w.storage.lostResponses.Store(3) })
}

// failFor makes the storage fail for a group or its tenant, until the servers stop. kind is lastsGroup or lastsTenant.
func (w *world) failFor(kind, how string, victim *group) {
	w.failForGood(kind, how, func(g *group) bool { return g == victim })
}
