package faults

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// The backlog outgrows the witness, while each node is killed in turn, and then all of them. For a release it is ten
// times the witness's limit, and is also counted at a real Prometheus.
func TestWitnessDoesNotLimitTheBacklog(t *testing.T) {
	r, step := newWitnessRig(t), witnessLimit/2
	if harness.TestsForRelease() {
		r.addRealStorage(t)
		step = witnessLimit * 5 / 2
	}
	r.Start()
	r.wire.Split("lts")
	for _, n := range r.Nodes {
		r.write(step)
		// The witness needs two polls to learn that the previous outage is over, and has room for only four seconds.
		r.n3.WaitMetric("highlander_wal_bytes", func(size float64) bool { return size <= witnessLimit/2 })
		n.Kill()
		r.write(witnessLimit / 8)
		n.Start().WaitReady()
	}
	r.Kill()
	r.Start()
	r.write(step + step/8) // requests are a little smaller than bulkBytes, by an amount that varies between runs
	r.awaitSmallWitness()
	waiting := r.Destination(r.Storage.Name).Backlog
	expect.Equal(t, "the backlog has every accepted sample", waiting.Samples >= uint64(r.bulk.Next*r.bulk.Series), true)
	backlog := waiting.Bytes
	t.Logf("the backlog has %d MiB, and the witness's log had at most %d MiB", backlog>>20, r.peak>>20)
	expect.Equal(t, "the backlog is as large as planned", backlog >= 4*uint64(step), true)
	r.deliver()
}

// A full node is down until the witness is full. With drop_oldest, a drop would cost the old backlog.
func TestFullWitnessOnlyRejectsWrites(t *testing.T) {
	r := newWitnessRig(t)
	r.Set("storage", "when_full", "drop_oldest")
	r.startBacklog(witnessLimit / 2)
	r.n2.Stop()
	r.awaitProblem(r.n1, "node_down", "only n1 has the whole backlog", "The witness n3 ", "replace it")
	r.fillWitness()
	r.bulk.WaitAnswer("waits for n2")
	r.awaitProblem(r.n1, "disk_short", "The log of the witness n3 is full: writes are rejected", "Start or replace n2")
	if harness.TestsForRelease() {
		time.Sleep(20 * time.Second) // Raft's own pause between attempts would now be at its maximum
	}
	began := time.Now()
	r.n2.Start()
	r.bulk.WaitAccepted(1)
	t.Logf("writes resume %s after the start of n2", time.Since(began).Round(10*time.Millisecond))
	r.bulk.Stop()
	r.deliver()
}

// One group holds nearly all of the log, but a nearly full witness is no reason to reject only its writes.
func TestFullWitnessEnforcesNoShare(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	r.startBacklog(bulkBytes)
	small := r.Source("a")
	small.Group = "small"
	small.Burst(1)
	r.n2.Stop()
	r.fillWitness()
	r.awaitProblem(r.n1, "disk_short", "writes are rejected, and it waits for n2")
	expect.Equal(t, "a share is enforced", strings.Contains(r.n1.Process.Output(), "share_used_up"), false)
	r.bulk.Kill()
	r.deliver()
}

// The witness has no credentials, and each command that would endanger the backlog is refused with its remedy.
func TestWitnessRefusals(t *testing.T) {
	r := newWitnessRig(t)
	to := r.Storage.Destination()
	to["basic_auth"] = harness.Map{"username": "site", "password_file": filepath.Join(t.TempDir(), "password")}
	to["tls_config"] = harness.Map{"ca_file": filepath.Join(t.TempDir(), "ca.crt")}
	r.n3.SetDestinations(to)
	r.startBacklog(bulkBytes)
	r.n3.Reload()
	harness.MustRun(t, "config", "check", r.n3.ConfigFile())
	checkOutput(t, r.n1, "cluster transfer-leadership n3", 1, "is a witness", "name a full node")
	awaitOutput(t, r.n2, "cluster leave", 1, "add another full node first")
	r.n3.Set("sources", "max_lag", "7m")
	r.n3.Reload()
	r.awaitProblem(r.n1, "configuration_differs", "n3 has a different configuration from n1 and n2: sources.max_lag |")
	delete(r.n3.Config["sources"].(harness.Map), "max_lag")
	r.n3.Reload()
	r.WaitStatus("no problem with the witness", func(s harness.Status) error {
		isOfWitness := func(p harness.Problem) bool { return strings.Contains(p.Text, "n3") }
		return expect.ErrorUnless(!slices.ContainsFunc(s.Problems, isOfWitness), "%+v", s.Problems)
	})

	r.n3.Stop()
	checkOutput(t, r.n3, "cluster recover --config.file "+r.n3.ConfigFile(), 1, "recover a full node instead")
	r.n3.Set("node", "witness", false)
	r.n3.SetDestinations(r.Storage.Destination())
	r.n3.Start().WaitEnd("belongs to a witness", "set node.witness")
	r.n3.Set("node", "witness", true)
	r.Start()

	r.n2.Stop()
	awaitOutput(t, r.n1, "cluster remove n2", 1, "replace it", "--force")
	r.n2.Wipe()
	r.n2.Set("node", "witness", true)
	r.n2.Start().Process.WaitOutput(t, "if n2 became a witness")
	r.n2.Stop()
	awaitOutput(t, r.n1, "cluster remove n2 --force", 0, "n2")
	r.awaitProblem(r.n1, "too_few_full_nodes", "only n1 has the whole backlog")
	r.n2.Wipe()
	r.n2.Set("node", "witness", false)
	r.deliver()
}

var witnessLed = regexp.MustCompile(`no longer leads.*after=(\S+)`)

// Only the witness has the last entries of a leader that dies, so it must win the election, and pass them on.
func TestWitnessPassesTheNewestEntriesOn(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	r.startBacklog(2 * witnessLimit)
	for round, pair := range [][]*harness.Node{{r.n1, r.n2}, {r.n2, r.n1}, {r.n1, r.n2}} {
		leader, other := pair[0], pair[1]
		r.Start().MakeLeader(leader)
		r.bulk.URLs = []string{leader.WriteURL()}
		r.wire.SetBetween([]string{leader.ID}, []string{other.ID}, Link{Cut: true})
		r.write(5 * bulkBytes)
		leader.Kill()
		r.wire.Heal()
		r.bulk.URLs = []string{other.WriteURL()}
		t.Logf("writes resume after %s", r.timeWrite())
		expect.Eventually(t, "the witness's leadership to end", func() error {
			return expect.ErrorUnless(len(witnessLed.FindAllString(r.n3.Process.Output(), -1)) > round, "it has not")
		})
	}
	for _, match := range witnessLed.FindAllStringSubmatch(r.n3.Process.Output(), -1) {
		t.Logf("the witness led for %s", match[1])
	}
	r.Storage.Up()
	r.WaitDrained(r.Storage.Name)
	r.Check(r.Storage) // without the last leader
}

// Both full nodes have the whole log when the leader dies, so the witness wins about half of the elections.
func TestWitnessWinsAnElection(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	r.startBacklog(bulkBytes)
	for round, wins := 0, 0; wins < 3; round++ {
		expect.Equal(t, "the witness wins in time", round < 40, true)
		r.Start().WaitSameLog()
		leader := r.Leader()
		r.bulk.URLs = []string{r.Others(leader)[0].WriteURL()}
		leader.Kill()
		took, winner := r.timeWrite(), "a full node won"
		expect.Equal(t, "the witness leads", r.Leader() == r.n3, false)
		if all := witnessLed.FindAllStringSubmatch(r.n3.Process.Output(), -1); len(all) > wins {
			wins = len(all)
			winner = "the witness led for " + all[wins-1][1]
		}
		t.Logf("writes resume after %s; %s", took, winner)
	}
	r.deliver()
}

func TestWitnessAndRebuiltNodeWaitForTheLeader(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	r.startBacklog(2 * witnessLimit)
	r.n2.Kill()
	r.n2.Wipe()
	r.setLink(r.n2, slowLink)
	r.n2.Start().WaitMetric("highlander_wal_bytes", func(size float64) bool { return size > 2<<20 })
	r.n1.Kill()
	r.wire.Heal()
	r.bulk.URLs = r.bulk.URLs[1:]
	r.bulk.Start().WaitAnswer("503")
	for _, n := range []*harness.Node{r.n2, r.n3} {
		r.awaitProblem(n, "no_majority", "has not been rebuilt yet", "Start n1 with its old data directory")
	}
	r.bulk.Kill()
	r.deliver()
}

func TestWitnessNamesANodeFromAnOldBackup(t *testing.T) {
	harness.OnlyForRelease(t)
	r, backup := newWitnessRig(t), filepath.Join(t.TempDir(), "backup")
	r.startBacklog(bulkBytes)
	r.n2.Stop()
	copyDir(t, r.n2.Dir, backup)
	r.Start()
	r.write(witnessLimit)
	r.awaitSmallWitness()
	r.n1.Kill()
	r.n2.Kill()
	r.n2.Wipe()
	copyDir(t, backup, r.n2.Dir)
	r.n2.Start()
	for _, n := range []*harness.Node{r.n2, r.n3} {
		r.awaitProblem(n, "no_majority", "the log of n2 is too old", "Start n1")
	}
	r.deliver()
}

// The advice of `cluster recover` for a witness that is the last node.
func TestWitnessIsRepairedIntoASingleNode(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	r.startBacklog(witnessLimit)
	r.awaitSmallWitness()
	r.Kill()
	r.n3.Set("node", "witness", false)
	r.Cluster = harness.ClusterOf(t, r.n3)
	r.n3.WriteConfig()
	output := r.n3.Must("wal", "repair", "--force", "--config.file", r.n3.ConfigFile())
	var kept int
	_, err := fmt.Sscanf(output, "Batches kept: %d", &kept)
	expect.NoError(t, err, expect.ErrorUnless(kept > 0 && strings.Contains(output, "Samples are missing before"), "%s", output))
	firstKept := r.bulk.Point(0, r.bulk.Next-kept).Time
	r.Rules.Missing = func(s history.Sample) bool { return s.Time < firstKept }
	r.deliver()
}

func TestWitnessWithFullNodesOfTheLastRelease(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	old := harness.ReleaseBinary(t, harness.Release1110)
	r.n1.Program, r.n2.Program = old, old
	r.Set("storage", "when_full", "drop_oldest")
	r.startBacklog(2 * witnessLimit)
	r.n1.Kill()
	r.fillWitness()
	time.Sleep(5 * time.Second) // a drop would happen now
	r.n1.Start()
	r.bulk.WaitAccepted(1)
	r.bulk.Stop()

	r.n3.Stop()
	r.n3.Program = old
	delete(r.n3.Config["node"].(harness.Map), "witness")
	r.n3.Start().WaitEnd("version 2")
	t.Log(r.n3.Process.Output())
	r.n3.Program = ""
	makeWitness(r.n3)
	r.deliver()
}

func TestTwoWitnessesTolerateAnyTwoLosses(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t, "n1", "n2", "n3", "n4", "n5")
	makeWitness(r.Node("n5"))
	r.startBacklog(2 * witnessLimit)
	for i, one := range r.Nodes {
		for _, other := range r.Nodes[i+1:] {
			one.Kill()
			other.Kill()
			t.Logf("without %s and %s, a write takes %s", one.ID, other.ID, r.timeWrite())
			r.Start()
		}
	}
	r.n1.Kill()
	r.n2.Kill()
	r.Storage.Up()
	r.WaitDrained(r.Storage.Name)
	r.Check(r.Storage)
}

// A real pair switches over between partitions and power cuts, with the witness 50 ms away.
func TestWitnessWithARealPair(t *testing.T) {
	harness.OnlyForRelease(t)
	disks := map[*harness.Node]*Disk{}
	p := startRealPair(t, func(nodes []*harness.Node) {
		for _, n := range nodes {
			disks[n] = putOnDisk(t, n, 160)
			n.Set("sources", "failover_timeout", "15s")
		}
		makeWitness(nodes[2])
	})
	witness := p.Nodes[2]
	heal := func() {
		p.wire.Heal()
		p.wire.SetBetween([]string{witness.ID}, []string{"n1", "n2"}, Link{Delay: 50 * time.Millisecond})
	}
	cutPower := func(nodes ...*harness.Node) {
		for _, n := range nodes {
			n.Kill()
		}
		for _, n := range nodes {
			disks[n].CutPower()
		}
	}
	heal()
	p.startServers((*realServer).usePaths)
	for _, n := range p.Nodes {
		p.wire.Split(n.ID)
		time.Sleep(2 * pairInterval)
		heal()
		p.WaitReady()
	}
	p.expectNoHole("partitions")

	p.wire.SetBetween([]string{"lts"}, []string{"n1", "n2", "n3"}, Link{Cut: true})
	time.Sleep(2 * pairInterval)
	cutPower(p.Nodes...)
	p.Start().WaitReady()
	heal()
	p.expectNoHole("a power cut of all nodes during a backlog")

	p.servers["a"].process.Kill()
	time.Sleep(pairInterval)
	cutPower(p.Leader())
	p.WaitCurrent("prod", "b")
	p.expectNoHole("a switchover without the old leader")
	p.Start().WaitReady()

	// The servers scrape at different offsets, so the scrapes at the switchover may be close together.
	times, near := p.storedTimes("up"), []string{}
	for i := 1; i < len(times); i++ {
		if distance := times[i] - times[i-1]; distance < 0.9*pairInterval.Seconds() {
			near = append(near, fmt.Sprintf("%.2f s", distance))
		}
	}
	t.Logf("%d scrapes in %.0f s; short distances: %v", len(times), times[len(times)-1]-times[0], near)
	expect.Equal(t, "no scrape is doubled", len(near) <= 1, true)
}
