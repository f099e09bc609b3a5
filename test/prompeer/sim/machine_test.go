package sim

import (
	"fmt"
	"slices"
	"time"
)

// This file has a busy pair, whose current source runs on the leader's machine.

const (
	eventMachineDies = "a server dies with the leader"
	kindLateTakeover = "live: a source that died with the leader stays current"

	machineAway = 2 * time.Minute
	// takeoverMax is how long a new leader may keep a busy source that it has never heard.
	takeoverMax = failoverTimeout + 10*time.Second
)

// addBusyPair adds two agents with so many targets that they send a request every few seconds.
func (w *world) addBusyPair() {
	g := w.addGroup(w.groups[0].id.Tenant)
	g.sharesMachine = true
	for i := range 40 {
		g.targets = append(g.targets, &target{job: "probe", instance: fmt.Sprint("b", i), interval: time.Minute, isProbe: true})
	}
	for _, name := range []string{"a", "b"} {
		w.addServer(g, name, true).deadline = 2 * time.Second
	}
}

// victims returns the groups among which faults choose.
func (w *world) victims() []*group {
	return slices.DeleteFunc(slices.Clone(w.groups), func(g *group) bool { return g.sharesMachine })
}

// killLeadersMachine kills the current source of the busy pair, the first time that a leader goes.It comes back later.
func (w *world) killLeadersMachine() {
	for _, g := range w.groups {
		s := w.currentOf(g)
		if g.sharesMachine && s != nil && !w.hasLostMachine {
			w.hasLostMachine = true
			w.note(event{at: w.now(), until: w.now() + machineAway, kind: eventMachineDies, text: s.name, group: g, server: s})
			w.background.Go(func() { s.restart(false, machineAway) })
		}
	}
}

// checkTakeover demands a switchover soon after the election, unless another fault of the nodes is near.
func (v *view) checkTakeover() {
	for _, death := range v.story {
		if death.kind != eventMachineDies || death.group != v.group {
			continue
		}
		due := death.at + electionTime + takeoverMax
		isDisturbed := v.happened(eventLogFails, death.at-3*time.Minute, due) || v.happened(eventNodeClock, death.at-3*time.Minute, due) ||
			slices.ContainsFunc(v.story, func(e event) bool {
				return (e.kind == eventLeader || e.kind == eventBufferLost) && e.at != death.at && e.until > death.at-time.Minute && e.at <= due
			})
		if !isDisturbed && v.currentAt(due) == death.server {
			v.fail(kindLateTakeover, v.group, due, "%s has died at %v", death.server.name, death.at)
		}
	}
}
