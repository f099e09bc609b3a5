package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

func TestMain(m *testing.M) {
	if os.Getenv(ownMounts) == "" {
		enterOwnMounts()
	}
	os.Exit(harness.Main(m))
}

// enterOwnMounts starts this test program again in a mount namespace of its own, so that no mount outlives it. Where that is not permitted
// it returns, and the tests that need mounts are skipped.
func enterOwnMounts() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if unix.Unshare(unix.CLONE_NEWNS) != nil || unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "") != nil {
		return
	}
	if unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, "") != nil { // see withEtc
		return
	}
	_ = syscall.Exec("/proc/self/exe", os.Args, append(os.Environ(), ownMounts+"=1"))
}

// withEtc returns the prefix of a command that sees dir as /etc. The command's mount namespace starts with copies of
// other tests' disks. It follows their unmounts, or it would keep their loop devices in use.
func withEtc(dir string) []string {
	return []string{"unshare", "--mount", "--propagation", "slave", "sh", "-c", `mount --bind "$0" /etc && exec "$@"`, dir}
}

// randomSeed returns the seed of a test's random decisions, and prints it. HIGHLANDER_SEED sets the seed, to repeat a run.
func randomSeed(t testing.TB) uint64 {
	n := rand.Uint64N(1 << 32)
	if text := os.Getenv("HIGHLANDER_SEED"); text != "" {
		given, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("HIGHLANDER_SEED: %v", err)
		}
		n = given
	}
	t.Logf("seed %d", n)
	return n
}

// soakDuration returns the value of HIGHLANDER_SOAK: for how long a test repeats its rounds. It returns 0 if the variable is not set.
func soakDuration(t testing.TB) time.Duration {
	text := os.Getenv("HIGHLANDER_SOAK")
	if text == "" {
		return 0
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatalf("HIGHLANDER_SOAK: %v", err)
	}
	return d
}

// waitMilliseconds waits for a time that cannot be replaced by a condition, such as the duration of a fault. It returns false if ctx ends
// before.
func waitMilliseconds(ctx context.Context, milliseconds int) bool {
	select {
	case <-time.After(time.Duration(milliseconds) * time.Millisecond):
		return true
	case <-ctx.Done():
		return false
	}
}

// rig is a harness.Rig in which each node, the storage and each source has a network namespace of its own. Some nodes may have a small disk
// of their own.
type rig struct {
	*harness.Rig
	seed  uint64
	wire  *Wire
	disks map[*harness.Node]*Disk
}

const (
	webPort     = 6745
	clusterPort = 6746
	storagePort = 8428
)

// newRig prepares the nodes, n1 to n3 unless others are named, and starts the fake storage alone. Its rules allow that samples come twice
// after an election, and that buffered samples of a standby fill gaps.
func newRig(t *testing.T, ids ...string) *rig {
	t.Parallel()
	if len(ids) == 0 {
		ids = []string{"n1", "n2", "n3"}
	}
	return newSeededRig(t, randomSeed(t), ids, nil)
}

// newSeededRig is newRig for a test that is already parallel and has a seed. The wire also connects otherSpaces.
func newSeededRig(t *testing.T, seed uint64, ids, otherSpaces []string) *rig {
	r := &rig{seed: seed, disks: map[*harness.Node]*Disk{}}
	r.wire = NewWire(t, r.seed, slices.Concat(ids, []string{"lts", "a", "b"}, otherSpaces)...)
	at := r.wire.Space("lts")
	lts := harness.NewStorageAt(t, "lts", &history.Log{}, at.AddressOf(storagePort), at.Listen)
	lts.Timeout = "5s" // a cut link gives no error, so only this timeout ends a request
	var nodes []*harness.Node
	for _, id := range ids {
		nodes = append(nodes, newNode(t, r.wire.Space(id), lts.Destination()))
	}
	r.Rig = harness.RigOf(lts, harness.ClusterOf(t, nodes...))
	r.Rules, r.CountedMayMiss = history.Rules{Repeats: true, Backfill: true}, true
	r.Prepare = func(s *harness.Source) {
		s.Shards, s.Dial = 2, r.wire.Space("a").Dial
		if strings.HasSuffix(s.Name, "b") {
			s.Dial = r.wire.Space("b").Dial
		}
	}
	return r
}

func newNode(t testing.TB, space *Space, destination harness.Map) *harness.Node {
	n := harness.NewNode(t, space.Name, destination)
	n.Web, n.ClusterAddr = space.AddressOf(webPort), space.AddressOf(clusterPort)
	n.Prefix, n.Client = space.Prefix(), space.Client()
	n.Set("web", "listen_address", n.Web)
	n.Set("cluster", "bind_address", n.ClusterAddr)
	n.Set("cluster", "insecure", true)
	n.Set("storage", "min_free_bytes", "64MiB")
	n.Set("sources", "failover_timeout", "3s")
	n.Set("standby", "buffer_bytes", "32MiB") // more than a standby sends in standby.margin, also where the log is small
	return n
}

// addBulkSource adds a source with large requests, which fill a log quickly.
func (r *rig) addBulkSource() *harness.Source {
	s := r.Source("a")
	s.Series, s.Padding, s.Shards = 2000, 70, 4
	return s
}

// waitGroupAccepted waits until ten more requests of a source's group have been accepted, from any source of the group. It does not wait
// for one source, since a source whose requests hang for longer than failover_timeout is replaced.
func (r *rig) waitGroupAccepted(s *harness.Source) {
	accepted := func() (n int64, answers string) {
		for _, other := range r.Sources {
			if other.Group == s.Group {
				n += other.Accepted.Load()
				answers += other.Summary() + "; "
			}
		}
		return n, answers
	}
	from, _ := accepted()
	expect.Eventually(r.T, "accepted requests of group "+s.Group, func() error {
		n, answers := accepted()
		return expect.ErrorUnless(n >= from+10, "%s", answers)
	})
}

// waitForBothSources waits until the storage has a sample of every series from a time when both sources were running. Earlier samples exist
// on the first source alone, so the second one could not replace them.
func (r *rig) waitForBothSources(from int64, series int) {
	expect.Eventually(r.T, "samples of both sources", func() error {
		reached := map[string]bool{}
		for _, s := range r.Log.History().Received {
			if s.Time >= from {
				reached[seriesNumber(s)] = true
			}
		}
		return expect.ErrorUnless(len(reached) == series, "%d of %d series", len(reached), series)
	})
}

// seriesNumber returns the label "series" of a fake source's sample. All classic series of a histogram share it.
func seriesNumber(s history.Sample) string {
	_, rest, _ := strings.Cut(s.Series, `,series="`)
	number, _, _ := strings.Cut(rest, `"`)
	return number
}

// pauseSource stops a source for a second and starts it again. From this pause the leader learns at once how long its sources are usually
// silent. Otherwise the leader needs ten seconds for that.
func (r *rig) pauseSource(s *harness.Source) {
	r.WaitAnswered(10, s)
	s.Stop()
	waitMilliseconds(r.T.Context(), 900)
	s.Start()
	r.WaitAnswered(10, s)
}

// waitLeaderAmong waits until one of the given nodes leads, and returns it.
func (r *rig) waitLeaderAmong(nodes ...*harness.Node) (leader *harness.Node) {
	expect.Eventually(r.T, "a leader", func() error {
		for _, n := range nodes {
			if s, err := n.Status(); err == nil && s.Node.Role == "leader" {
				leader = n
				return nil
			}
		}
		return fmt.Errorf("none of %d nodes leads", len(nodes))
	})
	return leader
}

// nodeWithRole returns the leader, or a follower.
func (r *rig) nodeWithRole(role string) *harness.Node {
	if role == "leader" {
		return r.Leader()
	}
	return r.Followers()[0]
}

// checkAllRun fails the test if a node has ended by itself.
func (r *rig) checkAllRun() {
	r.T.Helper()
	if up := r.Running(); len(up) < len(r.Nodes) {
		r.T.Fatalf("only %d nodes run", len(up))
	}
}

// restartAll stops all nodes and starts them with the present configuration.
func (r *rig) restartAll() {
	for _, n := range r.Nodes {
		n.Stop()
	}
	r.Start()
}

// missingSamples lists the acknowledged samples that the storage lacks, without those that excused allows to be missing.
func missingSamples(h history.History, excused func(history.Sample) bool) (list []history.Violation) {
	for _, v := range history.Check(h, history.Rules{Repeats: true, Backfill: true, PerSource: true, Missing: excused}) {
		if v.Kind == history.Lost {
			list = append(list, v)
		}
	}
	return list
}

// checkNoGap requires that each series arrived without a gap. Each source has a sample of every series at each step, and sends late samples
// later. So samples may be missing only at a switchover: those that are at most standby.clock_skew_guard newer than the old source's last
// one.
func (r *rig) checkNoGap(guard time.Duration) {
	r.T.Helper()
	times := map[string][]int64{}
	for _, s := range r.Log.History().Received {
		times[s.Series] = append(times[s.Series], s.Time)
	}
	largest, found := int64(0), 0
	for series, list := range times {
		slices.Sort(list)
		for i := 1; i < len(list); i++ {
			gap := list[i] - list[i-1]
			if largest = max(largest, gap); gap > (r.Sources[0].Step + guard).Milliseconds() {
				if found++; found <= 5 {
					r.T.Errorf("gap: nothing of %s between %d and %d (%d ms)", series, list[i-1], list[i], gap)
				}
			}
		}
	}
	r.T.Logf("largest gap %d ms in %d series", largest, len(times))
}
