package system

import (
	"fmt"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// While the storage is down, the log of one node after the other is damaged. The node refuses to start, and joins again with an empty disk.
// At the end none of the first disks is left, and every accepted sample arrives. The nodes use TLS.
func TestReplaceEachNodeWhileStorageIsDown(t *testing.T) {
	r := harness.NewRig(t, 3)
	r.CreateCertificates()
	a, _ := r.Start().Pair()
	r.Storage.Down()
	r.WaitBacklog(500)
	for _, n := range r.Nodes {
		before, _ := r.Status().FindNode(n.ID)
		r.WaitSameLog()
		n.Stop()
		damageLog(t, n)
		n.Start().WaitEnd("corrupt segment", "segment 1 at offset", "index", "move "+n.Dir+" away and start again with the same configuration")
		r.Replace(n, func() { a.WaitAccepted(10) })
		if now, _ := r.Status().FindNode(n.ID); now.UUID == before.UUID {
			t.Errorf("node %s has its old UUID on a new disk", n.ID)
		}
		a.WaitAccepted(10)
	}
	r.Storage.Up()
	a.WaitAccepted(10)
	r.Finish()
	stopAndVerifyLogs(r)
}

// damageLog changes one byte of a batch in the middle of a stopped node's log.
func damageLog(t *testing.T, n *harness.Node) {
	t.Helper()
	for _, file := range n.Segments() {
		data, err := os.ReadFile(file)
		expect.NoError(t, err)
		middle := len(strings.TrimRight(string(data), "\x00")) / 2
		if at := strings.Index(string(data[middle:]), "numbered_total"); at >= 0 {
			data[middle+at] ^= 0x40
			expect.NoError(t, os.WriteFile(file, data, 0o644))
			return
		}
	}
	t.Fatal("no batch in the log")
}

// stopAndVerifyLogs stops every node, and runs `wal verify` on its log.
func stopAndVerifyLogs(r *harness.Rig) {
	for _, n := range r.Running() {
		n.Stop()
		n.Must("wal", "verify")
		n.Must("wal", "info")
	}
}

// Two of three nodes are lost. `cluster recover` makes the last one a cluster of one node that has every accepted sample. An old node that
// returns is refused until its disk is empty.
func TestRecoverAfterMajorityIsLost(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	a, _ := r.Pair()
	r.Storage.Down()
	r.WaitBacklog(500)
	r.StopSources()
	// The last node may lack entries that only the others have acknowledged, so wait until it has them.
	r.WaitSameLog()
	r.WaitCounters()
	before, _ := r.Status().Group("g")
	last, lost, returns := r.Nodes[0], r.Nodes[1], r.Nodes[2]
	last.Kill()
	for _, args := range [][]string{{"cluster", "recover"}, {"cluster", "recover", "--force"}} {
		if got := last.Command(args...); got.Code != 1 || !strings.Contains(got.Stderr, "have a leader: start this node") {
			t.Errorf("%v beside two nodes that go on: status %d, %s", args, got.Code, got.Stderr)
		}
	}
	r.Cluster.Kill()
	lost.Wipe()
	if out := last.Must("cluster", "recover"); out == "" {
		t.Error("recover says nothing")
	}
	last.Start().WaitReady()
	r.WaitVoters(1)
	r.WaitGroup("g", "to have the counters of before", func(g harness.Group) bool { return reflect.DeepEqual(g.Samples, before.Samples) })

	returns.Start().Process.WaitOutput(t, "refuses it: node")
	if returns.Ready() == nil {
		t.Errorf("an old node is ready after recover")
	}
	returns.Kill()
	r.WaitVoters(1)
	returns.Wipe()
	r.Start().WaitVoters(3)
	r.WaitSameCluster()

	r.Storage.Up()
	a.Burst(20)
	r.Finish()
	waitCountersMatchStorage(r, "recover", r.Storage)
	stopAndVerifyLogs(r)
}

// While a source writes, a single node becomes a cluster of three. Then the leader leaves the cluster, and a restart alone does not bring
// it back.
func TestJoinAndLeaveUnderLoad(t *testing.T) {
	t.Parallel()
	t.Run("immediate promotion", func(t *testing.T) { joinAndLeaveUnderLoad(t, false) })
	t.Run("promotion with backfill", func(t *testing.T) { joinAndLeaveUnderLoad(t, true) })
}

// joinAndLeaveUnderLoad ends with the promotion of source b. With needsBackfill, b first buffers samples that are newer
// than the clock skew guard.
func joinAndLeaveUnderLoad(t *testing.T, needsBackfill bool) {
	const guard = 500 * time.Millisecond // the default of standby.clock_skew_guard
	r := harness.NewRig(t, 3).Set("cluster", "join", []string{})
	r.Rules = history.Rules{PerSource: true, Backfill: true}
	first := r.Nodes[0].Start().WaitReady()
	a := r.Source("a", first).Start()
	a.WaitAccepted(10)
	for i, n := range r.Nodes[1:] {
		n.Start().WaitReady()
		said := n.Must("cluster", "join", first.ClusterAddr)
		for _, member := range r.Nodes[:i+2] {
			expect.Equal(t, member.ID+" in "+said, strings.Contains(said, `- "`+member.ClusterAddr+`"`), true)
		}
		n.WaitReady()
		a.WaitAccepted(10)
	}
	r.WaitVoters(3)
	r.WaitSameCluster()
	r.WaitEverywhere("the identity after the join", func(s harness.Status) error {
		return expect.ErrorUnless(strings.Contains(fmt.Sprint(s.Cluster.Nodes), s.Node.UUID), "%+v is none of %+v", s.Node, s.Cluster.Nodes)
	})

	// Source b writes to the nodes that stay.
	b := r.Source("b", r.Nodes[1:]...)
	r.MakeLeader(first)
	a.WaitAccepted(10)
	a.Stop()
	b.Next = a.Next
	first.Must("cluster", "leave")
	r.WaitStatus("two nodes", func(s harness.Status) error {
		return expect.ErrorUnless(len(s.Cluster.Nodes) == 2 && s.Cluster.Leader != "n1", "%+v", s.Cluster)
	})
	// A node that has left ends by itself.
	if code, err := first.Process.WaitExit(expect.Patience); err != nil || code != 0 {
		t.Errorf("the node that left ended with status %d, %v", code, err)
	}
	first.Start().WaitEnd("--cluster.rejoin")
	first.Args = []string{"--cluster.rejoin"}
	first.Start().WaitEnd("needs cluster.join")
	r.Nodes = r.Nodes[1:]
	b.Start().WaitStandby(1)
	if needsBackfill {
		b.WaitStandby(int64(guard/b.Step) + 5)
	}
	r.Nodes[0].Must("source", "promote", "g", "b")

	// The promotion may come less than 500 ms (the clock skew guard) after a's last sample. Samples of b in that time are
	// acknowledged and deduplicated, so b sends ten more requests than the guard can cover.
	last := a.Point(0, a.Next-1).Time
	r.Rules.Missing = func(s history.Sample) bool { return last < s.Time && s.Time <= last+guard.Milliseconds() }
	b.WaitAccepted(int64(guard/b.Step) + 10)
	r.Finish()
	backfilled := checkStoredAfter(r, b, last+guard.Milliseconds())
	if needsBackfill && backfilled == 0 {
		t.Error("no sample after the guard got 202, so the backfill was not tested")
	}
}

// checkStoredAfter fails the test unless the storage has every sample of the source that is newer than the cutoff, in
// Unix milliseconds. Unlike Rig.Finish, it also requires the samples that got 202, which a switchover must backfill.
// It returns the number of those samples.
func checkStoredAfter(r *harness.Rig, source *harness.Source, cutoff int64) int {
	r.T.Helper()
	stored := map[history.Sample]bool{}
	for _, s := range r.Storage.Log.History().Received {
		stored[s] = true
	}
	var expected, buffered int
	var missing []history.Sample
	for _, request := range r.Log.History().Requests {
		for _, s := range request.Samples {
			if request.Source != source.Name || s.Time <= cutoff {
				continue
			}
			expected++
			if slices.Contains(request.Answers, http.StatusAccepted) {
				buffered++
			}
			if !stored[s] {
				missing = append(missing, s)
			}
		}
	}
	r.T.Logf("%s sent %d samples after the cutoff, and %d of them got 202", source.Name, expected, buffered)
	if expected == 0 {
		r.T.Errorf("%s sent no sample after the cutoff", source.Name)
	}
	if len(missing) > 0 {
		r.T.Errorf("%d samples of %s are missing from the storage, first %+v", len(missing), source.Name, missing[0])
	}
	return buffered
}

// A new destination gets the samples that are accepted after the reload. A destination with a new name is a new one, and the old name is
// blocked until an operator forgets it. A destination with a new URL keeps its name and its cursor.
func TestReloadChangesDestinations(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	a, _ := r.Pair()
	checkBadFileIsRejected(r, r.Nodes[0])
	second := harness.NewStorage(t, "second", &history.Log{})
	reloadDestinations(r, r.Storage.Destination(), second.Destination())
	waitDestinations(r, "lts", "second")
	a.WaitAccepted(10)

	// The leader's configuration file lacks the destination: it is blocked, and every node says so. The next leader delivers everything.
	poor := r.Nodes[2]
	poor.SetDestinations(r.Storage.Destination())
	poor.Reload()
	expect.Eventually(t, "a destination that the leader does not know", func() error {
		r.MakeLeader(poor)
		const why = "not in the leader's configuration"
		for _, n := range r.Nodes {
			if out := n.Must("destination", "list", "--wide"); !strings.Contains(out, "blocked") || !strings.Contains(out, why) {
				return fmt.Errorf("%s does not say what is wrong: %s", n.ID, out)
			}
		}
		s := r.Status()
		return expect.ErrorUnless(s.Problem("configuration_differs").Text != "" && s.Problem("destination_unconfigured").Subject == "second", "%+v", s.Problems)
	})
	a.WaitAccepted(10)
	r.MakeLeader(r.Nodes[0])
	waitDestinationState(r, "second", "up")
	a.Stop()
	r.WaitDrained("second")
	checkCompleteSinceFirst(r, second)
	a.Start().WaitAccepted(10)

	// A rename: "second" is gone from the files, "third" has its URL.
	third := harness.NewStorage(t, "third", &history.Log{})
	reloadDestinations(r, r.Storage.Destination(), harness.DestinationAt("third", third.URL()))
	waitDestinations(r, "lts", "second", "third")
	second.Down()
	a.WaitAccepted(10)
	waitDestinationState(r, "second", "blocked")
	a.WaitAccepted(10) // by now the last cursor from before is committed
	cursor := r.Destination("second").Cursor
	a.WaitAccepted(10)
	if d := r.Destination("second"); d.Cursor != cursor || d.Backlog.Samples == 0 {
		t.Errorf("a blocked destination moved from %d to %+v", cursor, d)
	}
	if out := r.Nodes[1].CommandAfterElection("destination", "forget", "secnd"); out.Code != 0 || !strings.Contains(out.Stdout, "second") {
		t.Errorf("forget of a wrong name: %+v, want status 0 and the right names", out)
	}
	r.Nodes[1].Must("destination", "forget", "second")
	waitDestinations(r, "lts", "third")

	// The destination gets a new URL and keeps its name: no sample is lost or repeated.
	moved := harness.NewStorage(t, "lts", r.Log)
	r.Storage.Down()
	r.WaitBacklog(200)
	reloadDestinations(r, harness.DestinationAt("lts", moved.URL()), harness.DestinationAt("third", third.URL()))
	a.WaitAccepted(10)
	changeLeader(r)
	a.WaitAccepted(10)
	r.Cluster.Kill()
	r.Start()
	a.WaitAccepted(10)
	if d := r.Destination("lts"); d.URL != moved.URL() {
		t.Errorf("after a restart destination lts is at %s, want the new URL", d.URL)
	}
	r.Finish()
	r.WaitDrained("third")
	checkCompleteSinceFirst(r, third)
}

// checkBadFileIsRejected reloads a node with a wrong configuration file. The node names the error, and its metrics show the failed reload
// until a correct file is loaded.
func checkBadFileIsRejected(r *harness.Rig, n *harness.Node) {
	r.T.Helper()
	const successful = "highlander_config_last_reload_successful"
	n.Config["nonsense"] = 1
	n.WriteConfig()
	if code, body, err := n.Post("/-/reload", "", nil); err != nil || code < 400 || !strings.Contains(body, "nonsense") {
		r.T.Errorf("reload of a bad file answers %d %q, %v", code, body, err)
	}
	n.WaitMetric(successful, func(v float64) bool { return v == 0 })
	delete(n.Config, "nonsense")
	n.ReloadBySignal()
	n.WaitMetric(successful, func(v float64) bool { return v == 1 })
}

// reloadDestinations gives every node these destinations. Some nodes reload by SIGHUP, the others over HTTP.
func reloadDestinations(r *harness.Rig, destinations ...harness.Map) {
	const when = "highlander_config_last_reload_success_timestamp_seconds"
	for i, n := range r.Nodes {
		n.SetDestinations(destinations...)
		if i%2 == 0 {
			n.Reload()
			continue
		}
		before := n.WaitMetric(when, func(float64) bool { return true })
		n.ReloadBySignal()
		n.WaitMetric(when, func(v float64) bool { return v > before })
	}
}

// waitDestinations waits until every node shows exactly these destinations.
func waitDestinations(r *harness.Rig, names ...string) {
	r.WaitEverywhere(fmt.Sprintf("destinations %v", names), func(s harness.Status) error {
		var have []string
		for _, d := range s.Destinations {
			have = append(have, d.Name)
		}
		return expect.ErrorUnless(slices.Equal(have, names), "it shows %v", have)
	})
}

// checkCompleteSinceFirst checks a storage that was added later: from the first sample of each series that it has, no accepted sample may
// be missing.
func checkCompleteSinceFirst(r *harness.Rig, lts *harness.Storage) {
	first := map[string]int64{}
	for _, s := range lts.Log.History().Received {
		if t, ok := first[s.Series]; !ok || s.Time < t {
			first[s.Series] = s.Time
		}
	}
	r.Rules.Missing = func(s history.Sample) bool { return s.Time < first[s.Series] }
	r.Check(lts)
	r.Rules.Missing = nil
}
