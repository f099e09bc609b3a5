package sim

import (
	"cmp"
	"fmt"
	"math/bits"
	"net/http"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// This file has servers that write to every node, with a queue for each.

const (
	eventNodeAway = "a node is away"

	kindRepeated     = "once: the log has a sample twice"
	kindPathLoses    = "never worse: a change of path loses a sample"
	kindServerChange = "quiet: another server takes over, although only a node was away"

	// anyNode is the path of a server that writes through a load balancer.
	anyNode = -1
)

// queues are those of one process of a server.
type queues []*queue

func (s *server) startQueues() (all queues) {
	if !s.group.hasPaths {
		return queues{s.startQueue(anyNode)}
	}
	for path := range s.world.cluster.nodes {
		all = append(all, s.startQueue(path))
	}
	return all
}

func (all queues) append(samples []*sample) {
	for _, q := range all {
		q.append(samples)
	}
}

func (all queues) stop(flushes bool) {
	for _, q := range all {
		q.stop(flushes)
	}
}

// process returns the process to which a queue writes, or nil.
func (q *queue) process() *process {
	c := q.server.world.cluster
	if q.path == anyNode {
		return c.reachableNode(q.server.via)
	}
	return c.nodes[q.path].process.Load()
}

// drawPaths lets the servers of some groups write to every node.
func (w *world) drawPaths() {
	for _, g := range w.groups {
		g.hasPaths = !g.isOfCrowd() && !g.servers[0].isCollector && w.oneIn(5)
	}
}

// watchPaths records whether the path that stands for a standby changes. The requests that the new one has in the buffer are
// counted, although the old one has brought a part of their samples. It looks as often as the leader decides, until stop is called.
func (w *world) watchPaths() (stop func()) {
	return w.watchLeader(500*time.Millisecond, w.recordPaths)
}

func (w *world) recordPaths(leader *ingest.Handler) {
	for _, g := range w.groups {
		before := g.pathInUse
		g.pathInUse = map[string]string{}
		for _, s := range leader.Sources(g.id) {
			if s.IsSpare {
				continue
			}
			server := fsm.ServerOf(s.Name)
			g.hasChangedPath = g.hasChangedPath || cmp.Or(before[server], s.Name) != s.Name
			if s.State != tracker.StateCurrent {
				g.pathInUse[server] = s.Name
			}
		}
	}
}

// isOfStandby says whether a sample may count as a standby's, and whether it must. With paths the two differ for the seconds
// around a switchover or a crash, in which only some of them have brought it as that.
func (v *view) isOfStandby(m *sample) (may, must bool) {
	if !v.group.hasPaths {
		return m.status == http.StatusAccepted, m.status == http.StatusAccepted
	}
	return m.asStandby != 0, bits.OnesCount8(m.asStandby) == len(v.cluster.nodes)
}

// takeAway kills a node of three, and starts it again after a while.
func (c *cluster) takeAway(n *node, away time.Duration) {
	c.world.changeCluster(eventNodeAway, func() {
		if began := c.world.now(); c.leader.Load().node == n {
			c.changeLeader(true)
			c.world.note(event{at: began, until: c.world.now(), kind: eventLeader})
		}
		n.kill()
		time.Sleep(away)
		c.boot(n)
		time.Sleep(2 * time.Second) // until it has the standby buffer again
	})
}

func drawNodeAway(w *world, _ *server) (event, func()) {
	n, away := pick(w, w.cluster.nodes...), w.between(5*time.Second, 4*time.Minute)
	return event{text: fmt.Sprint(n.number)}, func() {
		if len(w.cluster.nodes) > 1 {
			w.cluster.takeAway(n, away)
		}
	}
}

// checkPaths demands, where only nodes were away, that the first server stays current, and that the log has each of its
// good samples once: also those of alerts and rules, and whichever response they got.
func (v *view) checkPaths() {
	isOtherFault := func(e event) bool { return e.kind != eventNodeAway && e.kind != eventLeader }
	tenures := v.tenures()
	if !v.group.hasPaths || v.group.isLopsided() || len(tenures) == 0 || slices.ContainsFunc(v.causes(), isOtherFault) {
		return
	}
	if len(tenures) > 1 {
		v.fail(kindServerChange, v.group, tenures[1].from, "%s, for %s", tenures[1].server.name, tenures[1].reason)
		return
	}
	for _, s := range v.all {
		if s.kind == ownTime || s.target != nil && s.target.isFederated { // the server repeats those itself
			continue
		}
		copies := map[int64]int{}
		for _, p := range v.logged[s.key] {
			copies[p.time]++
		}
		for _, m := range s.samples {
			switch {
			case m.from != tenures[0].server, m.made > v.end-time.Minute:
			case copies[m.time] > 1:
				v.blame(m, noExcuse, kindRepeated, "%s: %v", s.key, m)
			case copies[m.time] == 0 && m.isGood():
				v.blame(m, noExcuse, kindPathLoses, "%s: %v", s.key, m)
			}
		}
	}
}

func nodesAwayInTurn(isFill bool, servers ...string) scenario {
	return func(w *world, s *setup) {
		s.nodes = 3
		g := w.addGroup("one", changingApps(3)...)
		g.hasPaths = true
		g.isFill = isFill
		for _, name := range servers {
			w.addServer(g, name, false).shards = 2
		}
		w.script = func() {
			for _, n := range w.cluster.nodes {
				w.cluster.takeAway(n, 2*time.Minute)
				time.Sleep(20 * time.Second)
			}
		}
	}
}

var ofPaths = map[string]scenario{
	"a single server has paths, and each node is away in turn":      nodesAwayInTurn(true, "a"),
	"a pair has paths, and each node is away in turn":               nodesAwayInTurn(true, "a", "b"),
	"a pair without fills has paths, and each node is away in turn": nodesAwayInTurn(false, "a", "b"),
	"a pair has paths, and the current server lacks a target and then dies": func(w *world, s *setup) {
		s.nodes = 3
		g := w.addPair(2, changingApps(3)...)
		g.hasPaths = true
		w.script = func() {
			w.cannotReach(w.currentOf(g), 2*usual, g.targets[0])
			time.Sleep(2 * time.Minute)
			w.kill(w.currentOf(g))
		}
	},
}
