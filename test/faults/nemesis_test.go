package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// How long the nemesis breaks things in one round, before all nodes must recover and all samples must be accounted for.
const (
	roundTime = 10 * time.Second
	soakTime  = 60 * time.Second
)

// profile says which faults a round of the nemesis has, and what must hold after it.
type profile struct {
	name     string
	failover string // value of sources.failover_timeout
	// oneLoss protects the last copy of each buffered standby request: a node may lose its part of the buffer only when another node has
	// all of it. Then no series may have a gap.
	oneLoss bool
	// switchovers lets operators promote, pin and weigh sources during the round. Without it one source stays current, and no sample of the
	// other source may arrive.
	switchovers bool
	// degrades replaces the usual faults with nodes that respond but work badly, and an operator who relies on ok-to-stop.
	degrades bool
	// witness makes n3 a witness, and lets a backlog grow throughout the round, so that it deletes undelivered entries.
	witness bool
}

var profiles = []profile{
	{name: "one buffer lost", failover: "2s", oneLoss: true, switchovers: true},
	{name: "both buffers lost", failover: "2s", switchovers: true},
	{name: "no switchover", failover: "10m"},
	{name: "degraded nodes", failover: "10m", degrades: true},
	{name: "witness", failover: "2s", oneLoss: true, switchovers: true, witness: true},
}

// No acknowledged sample is lost, and all commands and switchovers fit together, while faults strike at random, one to three at a time.
// Every `make test-integration` runs one profile for a short time, a release all profiles for longer. With HIGHLANDER_SOAK the profiles take turns for
// a given time.
func TestNemesis(t *testing.T) {
	t.Parallel()
	length, some := roundTime, profiles[:1]
	if harness.TestsForRelease() {
		length, some = soakTime, profiles
	}
	until := time.Now().Add(soakDuration(t))
	for round := 0; round == 0 || time.Now().Before(until); round++ {
		if soakDuration(t) > 0 {
			length, some = soakTime, profiles[round%len(profiles):][:1]
		}
		passed := t.Run(fmt.Sprint("round ", round), func(t *testing.T) {
			for _, p := range some {
				t.Run(p.name, func(t *testing.T) { runNemesisRound(t, length, p) })
			}
		})
		if !passed {
			return
		}
	}
}

// runNemesisRound lets the nemesis break things for a given time, waits until all nodes have recovered, and checks everything.
func runNemesisRound(t *testing.T, length time.Duration, p profile) {
	r := newRig(t)
	n := &nemesis{rig: r, profile: p, rand: rand.New(rand.NewPCG(r.seed, 0x666)), counts: map[string]int{}}
	r.Rules.Backfill = p.switchovers
	defer n.logFaults()
	strike := n.breakAndMend
	if p.degrades {
		n.prepareDegradation()
		strike = n.degradeAndOperate
	}
	check := func() {}
	if p.witness {
		check = n.prepareWitness()
	}
	r.Set("sources", "failover_timeout", p.failover).Set("sources", "preempt_after", "1s")
	r.Set("standby", "margin", margin.String()).Set("standby", "clock_skew_guard", guard.String()).Start()
	n.startPair()
	running := slices.Clone(r.Sources)
	if p.witness {
		n.addBallast()
	}
	n.operators = n.startOperators()
	n.began = time.Now()
	for time.Since(n.began) < length {
		strike()
	}
	n.mendAll()
	n.operators.stop()
	r.WaitAnswered(10, running...)
	r.WaitReady().WaitVoters(len(r.Nodes))
	check()
	r.Finish()
	n.checkRound(n.operators)
}

func (n *nemesis) logFaults() {
	for _, line := range n.trace {
		n.T.Log(line)
	}
	n.T.Logf("faults: %v", n.counts)
}

// nemesis breaks nodes, links, sources and the storage of a rig at random, and repairs them.
type nemesis struct {
	*rig
	profile   profile
	rand      *rand.Rand
	began     time.Time
	trace     []string
	counts    map[string]int
	lost      *harness.Node // the node that has lost its part of the standby buffer; nil: each buffered request is on two nodes
	operators *operators
}

// startPair starts two sources with the same series. In two of three runs they scrape at different moments.
func (n *nemesis) startPair() {
	a := n.Source("a").Start()
	n.waitGroupAccepted(a)
	b := n.Source("b")
	b.Base = n.Base.Add(time.Duration(n.rand.IntN(3)) * step / 3)
	b.Start()
	n.WaitStandby(a, b)
	n.waitForBothSources(b.Point(0, b.Next).Time, b.Series)
}

func (n *nemesis) randomNode() *harness.Node { return n.Nodes[n.rand.IntN(len(n.Nodes))] }

// randomVictim returns a random node, and in half of the cases the leader.
func (n *nemesis) randomVictim() *harness.Node {
	if n.rand.IntN(2) == 0 {
		if leader := n.leaderSeenByOneNode(); leader != nil {
			return leader
		}
	}
	return n.randomNode()
}

// leaderSeenByOneNode asks a random node for the leader. It returns nil if that node does not answer or knows no leader.
func (n *nemesis) leaderSeenByOneNode() *harness.Node {
	s, err := statusAtOnce(n.randomNode())
	if err != nil {
		return nil
	}
	return n.Node(s.Cluster.Leader)
}

// breakAndMend causes one to three faults, lets them last for a random time, and ends them. In a third of the cases it causes one fault of
// faultsAlone instead.
func (n *nemesis) breakAndMend() {
	n.waitCopies()
	if n.rand.IntN(3) == 0 {
		f := faultsAlone[n.rand.IntN(len(faultsAlone))]
		n.noteFault(f.name, "")
		f.do(n)
	} else {
		for range 1 + n.rand.IntN(3) {
			f, victim := faults[n.rand.IntN(len(faults))], n.randomVictim()
			n.noteFault(f.name, victim.ID)
			f.do(n, victim)
			n.waitRandomly(0, 500)
		}
		n.waitRandomly(100, 4000)
	}
	n.mendAll()
	n.waitRandomly(0, 2000)
}

func (n *nemesis) noteFault(name, victim string) {
	n.counts[name]++
	n.trace = append(n.trace, fmt.Sprintf("%v %s %s", time.Since(n.began).Round(time.Millisecond), name, victim))
}

// waitRandomly waits for a random number of milliseconds between two values: the duration of a fault is no condition that a test could wait
// for.
func (n *nemesis) waitRandomly(from, to int) {
	waitMilliseconds(n.T.Context(), from+n.rand.IntN(to-from))
}

// mendAll repairs all links and the storage, and starts or resumes all nodes. It fails the test if a node has ended by itself.
func (n *nemesis) mendAll() {
	n.wire.Heal()
	for _, v := range n.Nodes {
		if !v.Running() {
			if code, err := v.Process.WaitExit(time.Second); err != nil || code != -1 {
				n.T.Errorf("node %s ended by itself: status %d, %v", v.ID, code, err)
			}
			v.Start()
		}
		v.Resume()
	}
	n.Storage.Release()
	n.Storage.Refuse(nil)
	n.Storage.Down()
	n.Storage.Up()
	n.trace = append(n.trace, fmt.Sprintf("%v all repaired", time.Since(n.began).Round(time.Millisecond)))
}
