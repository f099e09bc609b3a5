package faults

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// A file of a stopped node is damaged: one bit is flipped, or the file is cut. The node starts and has the right samples, or it ends with
// status 1 and says what is damaged and what to do. After the operator has done that, the node votes again, and no acknowledged sample is
// lost. Each kind of file is damaged once; HIGHLANDER_SOAK repeats this for a given time.
func TestDamagedFileIsNoticed(t *testing.T) {
	harness.OnlyForRelease(t)
	until := time.Now().Add(soakDuration(t))
	r := newRig(t)
	a, b := r.Set("storage", "max_bytes", "64MiB").Start().Pair()
	bulk := r.addBulkSource()
	bulk.Group = "bulk"
	v := &damager{rig: r, rand: rand.New(rand.NewPCG(r.seed, 0xda)), outcomes: map[string]int{}}
	order := v.rand.Perm(len(damagedFiles))
	for round := 0; round < len(order) || time.Now().Before(until); round++ {
		r.Storage.Down()
		bulk.Burst(6)
		v.damageAndRestart(round, damagedFiles[order[round%len(order)]])
		r.waitGroupAccepted(a)
	}
	t.Logf("outcomes: %v", v.outcomes)
	r.WaitAnswered(10, b)
	r.checkAllRun()
	r.Finish()
}

// fileKind is a kind of file in a data directory. The test damages a random file that fits the pattern, at a random place.
type fileKind struct {
	pattern string
	newest  bool // damage the last file by name, not a random one
}

// damager damages files of stopped nodes, and counts what became of the nodes.
type damager struct {
	*rig
	rand     *rand.Rand
	outcomes map[string]int
}

var damagedFiles = []fileKind{
	{"wal/*.wal", true}, {"wal/*.wal", true}, {"wal/*.wal", false}, {"snapshots/*/state.bin", true}, {"snapshots/*/meta.json", false},
	{"node.json", false}, {"raft.db", false}, {"wal/first", false}, {"wal/first", false},
}

// damageAndRestart stops or kills a random node, damages one of its files, starts the node, and lets it deliver as the leader.
func (v *damager) damageAndRestart(round int, kind fileKind) {
	n := v.Nodes[v.rand.IntN(3)]
	killed := v.rand.IntN(2) == 0
	if killed {
		n.Kill()
	} else {
		n.Stop()
	}
	files, err := filepath.Glob(filepath.Join(n.Dir, kind.pattern))
	expect.NoError(v.T, err)
	what := "nothing"
	if len(files) > 0 {
		slices.Sort(files)
		file := files[len(files)-1]
		if !kind.newest {
			file = files[v.rand.IntN(len(files))]
		}
		what = v.damageFile(n, file)
	}
	what = fmt.Sprintf("round %d: %s (killed: %v): %s", round, n.ID, killed, what)
	found := v.inspectLog(n, what)
	outcome := v.startDamagedNode(n, what)
	v.deliverFrom(n, what)
	switch {
	case outcome == "started" && !n.Running():
		v.rejoinWithEmptyDisk(n, what)
		outcome = "ended when it was read"
	case outcome == "started" && found: // nobody has read the damaged entries yet; together with the next round it would be two lost disks
		n.Stop()
		v.replaceDisk(n)
	}
	v.T.Logf("%s: wal verify found damage: %v; %s", what, found, outcome)
	v.outcomes[kind.pattern+" "+outcome]++
}

// damageFile flips a random bit of a file, or cuts the file at a random place, and describes the damage.
func (v *damager) damageFile(n *harness.Node, file string) string {
	v.T.Helper()
	data, err := os.ReadFile(file)
	expect.NoError(v.T, err)
	used := len(data)
	for used > 1 && data[used-1] == 0 {
		used-- // the zeros at the end are preallocated space: no data to damage
	}
	at := v.rand.IntN(used)
	if v.rand.IntN(4) == 0 {
		at = max(0, used-1-v.rand.IntN(200)) // the last record
	}
	name, _ := filepath.Rel(n.Dir, file)
	if v.rand.IntN(3) == 0 {
		expect.NoError(v.T, os.Truncate(file, int64(at)))
		return fmt.Sprintf("%s cut from %d to %d bytes (%d used)", name, len(data), at, used)
	}
	bit := v.rand.IntN(8)
	data[at] ^= 1 << bit
	expect.NoError(v.T, os.WriteFile(file, data, 0o600))
	return fmt.Sprintf("bit %d of byte %d of %s flipped (%d used)", bit, at, name, used)
}

// inspectLog runs `wal verify` and `wal dump` on the node's log. They must agree, and name the place of each damage.
func (v *damager) inspectLog(n *harness.Node, what string) (found bool) {
	v.T.Helper()
	verify := n.Command("wal", "verify", "--output", "json")
	var verdict struct {
		OK       bool
		Problems []string
	}
	if err := json.Unmarshal([]byte(verify.Stdout), &verdict); err != nil {
		v.T.Fatalf("%s: wal verify: %v: %+v", what, err, verify)
	}
	if verdict.OK != (verify.Code == 0) || verdict.OK != (len(verdict.Problems) == 0) {
		v.T.Errorf("%s: wal verify: status %d, %+v", what, verify.Code, verdict)
	}
	for _, problem := range verdict.Problems {
		if !namesPlace(problem) {
			v.T.Errorf("%s: wal verify does not name the place: %s", what, problem)
		}
	}
	dump := n.Command("wal", "dump")
	if dump.Code != 0 && (verdict.OK || !namesPlace(dump.Stderr)) {
		v.T.Errorf("%s: wal dump: status %d, %s; wal verify: %+v", what, dump.Code, dump.Stderr, verdict)
	}
	if output := verify.Stderr + dump.Stderr; crashOutput.MatchString(output) {
		v.T.Fatalf("%s: crashed:\n%s", what, output)
	}
	return !verdict.OK
}

var crashOutput = regexp.MustCompile("panic|goroutine |SIGBUS|fatal error")

// startDamagedNode starts a node with a damaged file. If the node refuses to start, its disk is replaced, as its message says.
func (v *damager) startDamagedNode(n *harness.Node, what string) string {
	v.T.Helper()
	n.Start()
	err := expect.Poll(expect.Patience, func() error {
		if !n.Running() {
			return nil
		}
		return n.Ready()
	})
	if err != nil {
		v.T.Fatalf("%s: neither ready nor ended: %v", what, err)
	}
	if n.Running() {
		v.WaitVoters(3)
		return "started"
	}
	v.rejoinWithEmptyDisk(n, what)
	return "refused"
}

// rejoinWithEmptyDisk waits until the node has ended because of damage. Then it does what the node's message says.
func (v *damager) rejoinWithEmptyDisk(n *harness.Node, what string) {
	v.T.Helper()
	n.WaitEnd("move " + n.Dir + " away and start again with the same configuration")
	if said := n.Process.Output(); !namesPlace(said) && !strings.Contains(said, n.Dir+"/") {
		v.T.Errorf("%s: the place is not named in\n%s", what, said)
	}
	v.replaceDisk(n)
}

// replaceDisk starts a stopped node with an empty data directory, and waits until the node has a vote again.
func (v *damager) replaceDisk(n *harness.Node) {
	v.T.Helper()
	expect.NoError(v.T, os.Rename(n.Dir, fmt.Sprintf("%s.damaged-%d", n.Dir, v.rand.Uint32())))
	n.Start().WaitReady()
	v.WaitVoters(3)
}

// deliverFrom makes the damaged node the leader, so that the storage gets the samples from this node's log.
func (v *damager) deliverFrom(n *harness.Node, what string) {
	v.T.Helper()
	expect.Eventually(v.T, what+": "+n.ID+" to lead, or to end of what it reads", func() error {
		if !n.Running() {
			return nil
		}
		return n.TryLead()
	})
	v.Storage.Up()
	v.WaitArrived(v.Storage.Name)
	if strings.Contains(n.Process.Output(), fatalMessage) { // another leader may have delivered before this process has ended
		if _, err := n.Process.WaitExit(expect.Patience); err != nil {
			v.T.Errorf("%s: %v", what, err)
		}
	}
}

// namesPlace says whether a message about a damaged log names the segment, the offset and the index.
func namesPlace(text string) bool {
	return strings.Contains(text, "segment") && strings.Contains(text, "offset") && strings.Contains(text, "index")
}

// The current source ends, and the leader's disk has changed the standby's buffered requests. The leader ends at the backfill. The next
// leader has good copies, and the standby takes over without a gap.
func TestDamagedStandbyBufferEndsTheNode(t *testing.T) {
	r := newRig(t)
	prepare := r.Prepare
	r.Prepare = func(s *harness.Source) {
		prepare(s)
		s.Padding = 4000
	}
	a, b := r.Set("sources", "failover_timeout", "10m").Start().Pair()
	r.waitForBothSources(time.Now().UnixMilli(), b.Series)
	a.Stop()
	r.WaitAnswered(int64(16<<20/(b.Padding*b.Series/b.Shards))+requestsInTwoSeconds, b) // the first 16 MiB stay in memory
	leader := r.Leader()
	open, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", leader.Process.PID()))
	expect.NoError(t, err)
	for _, file := range open {
		if name, _ := os.Readlink(file); strings.Contains(name, "standby-buffer") {
			f := expect.Value(os.OpenFile(file, os.O_WRONLY, 0))
			_, err = f.Write(make([]byte, expect.Value(f.Stat()).Size()/2))
			expect.NoError(t, err, f.Close())
		}
	}
	expect.Eventually(t, "the switchover", func() error {
		if leader.Running() && leader.TryLead() == nil {
			leader.Command("source", "promote", "g", "b") // the node may end before it answers
		}
		return expect.ErrorUnless(!leader.Running(), "%s still runs", leader.ID)
	})
	leader.WaitEnd("standby buffer", "wrong checksum")
	leader.Start().WaitReady()
	r.Leader().Must("source", "promote", "g", "b") // after an election, the node may have found the damage before the first command
	b.WaitAccepted(10)
	r.Finish()
	r.checkNoGap(500 * time.Millisecond) // the default of standby.clock_skew_guard
}
