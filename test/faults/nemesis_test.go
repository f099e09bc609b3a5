package faults

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// roundTime is how long the nemesis breaks things, before all nodes must recover and all samples must be accounted for.
const roundTime = 55 * time.Second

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
	// witness always makes n3 a witness, and lets a backlog grow throughout the round, so that it deletes undelivered entries.
	witness bool
}

var profiles = []profile{
	{name: "one buffer lost", failover: "2s", oneLoss: true, switchovers: true},
	{name: "both buffers lost", failover: "2s", switchovers: true},
	{name: "no switchover", failover: "10m"},
	{name: "degraded nodes", failover: "10m", degrades: true},
	{name: "witness", failover: "2s", oneLoss: true, switchovers: true, witness: true},
}

// fixedSeeds are the sites of every `make test-integration`. TestFixedSitesHaveTheMainFeatures says what they must have.
var fixedSeeds = []uint64{44, 230}

// No acknowledged sample is lost, none is false or reaches another tenant, and all commands and switchovers fit together, while faults
// strike a random site, one to three at a time. A release runs a fresh site of each profile.
func TestNemesis(t *testing.T) {
	t.Parallel()
	seeds := chooseSites(t)
	until := time.Now().Add(soakDuration(t))
	for round := 0; round == 0 || time.Now().Before(until); round++ {
		passed := t.Run(fmt.Sprint("round ", round), func(t *testing.T) {
			for _, seed := range seeds {
				seed += uint64(round * len(seeds))
				t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runNemesisRound(t, seed) })
			}
		})
		if !passed {
			return
		}
	}
}

// chooseSites returns the seeds of the first round, as the environment asks for them.
func chooseSites(t *testing.T) (seeds []uint64) {
	var count uint64
	switch text := os.Getenv("HIGHLANDER_SITES"); {
	case text != "":
		var err error
		if count, err = strconv.ParseUint(text, 10, 16); err != nil || count == 0 {
			t.Fatalf("HIGHLANDER_SITES is %q, want a number of sites", text)
		}
	case os.Getenv("HIGHLANDER_SEED") != "" || soakDuration(t) > 0:
		count = 1
	case harness.TestsForRelease():
		count = uint64(len(profiles))
	default:
		return fixedSeeds
	}
	first := randomSeed(t)
	for i := range count {
		seeds = append(seeds, first+i)
	}
	return seeds
}

// runNemesisRound lets the nemesis break the site of a seed, waits until all nodes have recovered, and checks everything.
func runNemesisRound(t *testing.T, seed uint64) {
	t.Parallel()
	n := newNemesis(t, seed)
	defer n.logFaults()
	n.startSite()
	running := slices.Clone(n.Sources)
	if n.profile.witness {
		n.addBallast()
	}
	n.operators = n.startOperators()
	n.strike()
	n.operators.stop()
	n.WaitAnswered(10, running...)
	for _, c := range n.clusters {
		c.WaitReady().WaitVoters(len(c.Nodes))
	}
	n.StopSources()
	if n.profile.witness {
		n.checkWitness()
	}
	n.drain()
	n.Finish()
	if n.profile.witness {
		n.checkLateStorage()
	}
	n.checkRound(n.operators)
	if n.hasCentre() {
		n.checkCentre()
	}
	n.checkRequests()
}

// newNemesis draws a site, and configures its clusters.
func newNemesis(t *testing.T, seed uint64) *nemesis {
	s := drawSite(seed)
	t.Logf("HIGHLANDER_SEED=%d repeats this site:\n%v", seed, s)
	n := &nemesis{
		rig: newSeededRig(t, seed, []string{"n1", "n2", "n3"}, s.centralNodes()), site: s,
		rand: rand.New(rand.NewPCG(seed, 0x666)), counts: map[string]int{},
	}
	n.clusters = []*harness.Cluster{n.Cluster}
	n.Storage.Speak(s.dialect)
	n.Rules.Backfill, n.Rules.AnyOrder, n.CountedMayMiss = s.profile.switchovers, s.mayReorder(), false
	if s.profile.switchovers {
		n.Rules.Missing = anySample // checkMissingSamples knows the cutoffs
	}
	n.Set("sources", "failover_timeout", s.profile.failover).Set("sources", "preempt_after", "1s")
	n.Set("standby", "margin", margin.String()).Set("standby", "clock_skew_guard", guard.String())
	if s.profile.degrades {
		n.prepareDegradation()
	}
	if s.hops[0].hasWitness {
		makeRoomyWitness(n.Node("n3"))
	}
	if s.profile.witness {
		n.prepareLateStorage()
	}
	if s.hasCentre() {
		n.prepareCentre()
	}
	n.configureDestinations()
	return n
}

// startSite starts all nodes and both sources, and waits until samples arrive.
func (n *nemesis) startSite() {
	if n.hasCentre() {
		n.centre().Start()
	}
	n.Start()
	n.startPair()
	if n.hasCentre() {
		n.checkLink()
	}
}

// strike causes faults for roundTime, changes a member once, and leaves everything repaired.
func (n *nemesis) strike() {
	n.began = time.Now()
	strikeUntil := func(end time.Duration) {
		for time.Since(n.began) < end {
			if n.profile.degrades {
				n.degradeAndOperate()
			} else {
				n.breakAndMend()
			}
		}
	}
	n.continueOutage()
	strikeUntil(time.Duration(n.membership.after * float64(roundTime)))
	n.changeMember()
	strikeUntil(roundTime)
	n.outage = noOutage
	n.mendAll()
}

// changeMember makes the site's change of members while the storage is down, so that the node must fetch a backlog.
func (n *nemesis) changeMember() {
	n.waitCopies()
	n.noteFault("change of members", "")
	n.Storage.Down()
	switch {
	case n.membership.atCentre:
		n.changeCentralMember()
	case n.membership.isReplace:
		n.replaceNode(func(*harness.Node) {})
	default:
		n.leaveAndRejoin()
	}
	n.mendAll()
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
	site
	clusters  []*harness.Cluster // by hop
	late      *harness.Storage   // a destination that is down throughout the round, or nil
	rand      *rand.Rand
	began     time.Time
	trace     []string
	counts    map[string]int
	lost      *harness.Node // the node that has lost its part of the standby buffer; nil: each buffered request is on two nodes
	operators *operators
}

// startPair starts two sources with the same series. In two of three runs they scrape at different moments.
func (n *nemesis) startPair() {
	newSource := func(name string) *harness.Source {
		s := n.Source(name)
		s.Protocol, s.Histograms, s.BothForms = n.protocol, n.histograms, n.bothForms
		return s
	}
	a := newSource("a").Start()
	n.waitGroupAccepted(a)
	b := newSource("b")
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
			if time.Since(n.began) < outageTime { // a lossy or slow link must not replace the cut one
				n.continueOutage()
			}
			n.waitRandomly(0, 500)
		}
		if n.hasCentre() && n.rand.IntN(3) > 0 {
			n.breakCentre()
		}
		n.waitRandomly(100, 4000)
	}
	n.mendAll()
	n.waitRandomly(0, 2000)
}

func (n *nemesis) noteFault(name, victim string) {
	n.counts[name]++
	n.note("%s %s", name, victim)
}

// note adds a line to the trace, with the time of day as the nodes' logs have it.
func (n *nemesis) note(format string, args ...any) {
	n.trace = append(n.trace, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// waitRandomly waits for a random number of milliseconds between two values: the duration of a fault is no condition that a test could wait
// for.
func (n *nemesis) waitRandomly(from, to int) {
	waitMilliseconds(n.T.Context(), from+n.rand.IntN(to-from))
}

// mendAll repairs all links and the storage except for a lasting outage, and starts or resumes all nodes. It fails the test if a node has ended by itself.
func (n *nemesis) mendAll() {
	n.wire.Heal()
	for _, v := range n.allNodes() {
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
	n.continueOutage()
	n.note("all repaired")
}
