package sim

import (
	"fmt"
	"time"
)

// These situations show only if scrapes and requests fall at certain moments, so each names its timing.

// useTiming chooses the moments at which servers scrape and send in a scenario's first variant. They are hashes of this
// number and of the names of the group, its servers and its targets, and do not depend on the generator.
func (w *world) useTiming(number uint64, g *group, groupName string) {
	w.seed += number
	g.id.Name = groupName
}

func (s *server) tune(shards int, deadline, skew time.Duration) {
	s.shards = shards
	s.deadline = deadline
	s.skew = skew
}

const milli = time.Millisecond

// deletedPods returns pods that are deleted nine seconds apart.
func deletedPods(count int, interval, first, grace time.Duration) (pods []*target) {
	for i := range count {
		pod := newPod(fmt.Sprint("p", i), "old", interval)
		pod.deleted = first + time.Duration(9*i)*time.Second
		pod.grace = grace
		pods = append(pods, pod)
	}
	return pods
}

// replacedPods returns pods that stop at once, and their successors at the same addresses.
func replacedPods(firstDeleted time.Duration, born ...time.Duration) []*target {
	pods := deletedPods(len(born), usual, firstDeleted, 0)
	for i, at := range born {
		next := newPod(pods[i].instance, "new", usual)
		next.born = at
		pods = append(pods, next)
	}
	return pods
}

var ofTimings = map[string]scenario{
	"two standbys scrape a deleted pod once more than the current source": func(w *world, _ *setup) {
		const interval = 5 * time.Second
		g := w.addGroup("one", append(apps(4, interval), deletedPods(3, interval, 147_971*milli, 30*time.Second)...)...)
		g.targets = append(g.targets, newKubelet(interval)...)
		w.useTiming(1091416, g, "g0")
		w.addServer(g, "a", true).tune(4, 5*time.Second, 24*milli)
		w.addServer(g, "b", true).tune(2, 5*time.Second, -176*milli)
		w.addServer(g, "c", true).tune(1, 5*time.Second, 128*milli)
	},
	"a pod is replaced, and the standby ends it first": func(w *world, _ *setup) {
		g := w.addPair(2, append(apps(4, usual), replacedPods(167_463*milli, 179_643*milli, 180_151*milli, 197_083*milli)...)...)
		w.useTiming(1090558, g, "g0")
		g.servers[0].tune(2, 5*time.Second, -172*milli)
		g.servers[1].tune(2, 2*time.Second, 22*milli)
	},
	"a pod is replaced, and only the standby fails to scrape it": func(w *world, _ *setup) {
		g := w.addPair(2, append(apps(3, usual), replacedPods(150_856*milli, 165_645*milli, 168_250*milli)...)...)
		g.keeps = keepsReports
		w.useTiming(1200340, g, "g0")
		g.servers[0].tune(2, 2*time.Second, -43*milli)
		g.servers[1].tune(2, 5*time.Second, 194*milli)
	},
	"targets gain series in a hole, and the sizes of their scrapes are not sent": func(w *world, _ *setup) {
		g := w.addPair(4, apps(4, time.Minute)...)
		g.keeps = keepsUp
		w.addServer(g, "c", false).tune(1, 5*time.Second, -43*milli)
		g.targets[0].versionEvery = 299_674 * milli
		g.targets[0].hasOwnTimes = true
		w.useTiming(1091096, g, "g1")
		g.servers[0].tune(4, 2*time.Second, -44*milli)
		g.servers[1].tune(4, 5*time.Second, 135*milli)
		g.servers[1].startsAt = 30 * time.Second
		g.servers[2].startsAt = 30 * time.Second
		w.script = func() {
			time.Sleep(76 * time.Second)
			w.scrapesSlowly(w.currentOf(g), 197*time.Second, g.targets...)
		}
	},
	"a late standby has a slow target's scrape from after the gap": func(w *world, s *setup) {
		s.storage = mimir
		g := w.addPair(4, append(apps(4, usual), &target{job: "large", instance: "large", interval: time.Minute})...)
		w.useTiming(1091660, g, "g1")
		g.servers[1].startsAt = 10 * time.Second
		w.script = func() {
			time.Sleep(293 * time.Second)
			w.leaveGapToStandby(g, time.Minute, 67*time.Second, w.loseMajority)
		}
	},
	"a server catches up with federated samples that it has twice": func(w *world, _ *setup) {
		federation := newFederation(usual)
		federation.upstream.interval *= 2
		w.addPair(1, federation)
		w.script = func() { repeat(3, 200*time.Second, func() { w.loseMajority(90 * time.Second) }) }
	},
	"a leader is deposed just after it has dropped a standby's requests": func(w *world, _ *setup) {
		g := w.addSites("one", usual, 3, false)
		w.useTiming(1090220, g, "g2")
		w.script = func() {
			time.Sleep(270_550 * milli)
			w.loseMajority(time.Minute)
		}
	},
	"a single server has no targets for a minute, and goes on with its rules": func(w *world, _ *setup) {
		s := w.addServer(w.addGroup("one", apps(3, 5*time.Second)...), "a", false)
		s.deadline = 2 * time.Second
		w.script = func() { w.loseAllTargets(s, 76*time.Second) }
	},
	"a single agent has no targets for two minutes": func(w *world, _ *setup) {
		s := w.addSingle("one", usual)
		w.script = func() { w.loseAllTargets(s, 2*time.Minute) }
	},
	"the current source loses a target just after pods were deleted": func(w *world, _ *setup) {
		const interval = 30 * time.Second
		g := w.addPair(4, append(apps(3, interval), deletedPods(4, interval, 138_489*milli, 0)...)...)
		g.targets[0].versionEvery = 167_586 * milli
		w.useTiming(1200588, g, "g1")
		g.servers[0].tune(4, 5*time.Second, -56*milli)
		g.servers[1].tune(1, 5*time.Second, 74*milli)
		w.script = func() {
			time.Sleep(time.Minute)
			w.cannotReach(w.currentOf(g), 6*time.Minute, g.targets[0])
		}
	},
	// No switchover follows, and nothing makes the standby's last scrapes due. They lie between the postponed `up` = 0.
	"both servers stop while the current one lacks a target": func(w *world, _ *setup) {
		g := w.addPair(2, apps(3, 5*time.Second)...)
		g.keeps = keepsUp
		w.script = func() {
			current := w.currentOf(g)
			w.faults.Go(func() { w.cannotReach(current, 10*time.Minute, g.targets[0]) })
			time.Sleep(40 * time.Second)
			w.standbyOf(g).stop(true)
			time.Sleep(5 * time.Second)
			current.stop(true)
		}
	},
}
