package faults

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// startWithDisk starts the nodes, and returns the disk of n3.
func (r *degradedRig) startWithDisk() *Disk {
	r.disks[r.n3] = NewDisk(r.T, r.n3.Dir, 200)
	r.Set("storage", "max_bytes", "128MiB")
	r.start()
	return r.disks[r.n3]
}

func (r *degradedRig) awaitIgnored() {
	r.T.Helper()
	awaitOutput(r.T, r.n1, "status", 0, "The disk of n3 is full: the other nodes continue", "Writes are accepted")
}

// useOnlyN1 makes n1 a single node.
func (r *degradedRig) useOnlyN1() {
	r.Cluster = harness.ClusterOf(r.T, r.n1)
	r.n1.Set("cluster", "join", []string{})
}

func TestMaintenanceDiskThatFillsGraduallyKeepsTwoThirds(t *testing.T) {
	r := newDegradedRig(t)
	r.Set("storage", "when_full", "drop_oldest")
	r.CountedMayMiss = true
	disk := r.startWithDisk()
	r.wire.Split("lts")
	bulk := r.growLog(50 << 20)
	backlog := r.Destination(realStorage).Backlog.Samples
	expect.NoError(t, disk.Fill(66<<20))
	for range 56 {
		expect.NoError(t, disk.Fill(disk.FreeBytes()-1<<20))
		time.Sleep(time.Second)
	}
	t.Logf("%d of %d samples were dropped", r.dropped(), backlog)
	expect.Equal(t, "at most a third was dropped", r.dropped() <= backlog/3, true)
	r.awaitIgnored()
	bulk.Burst(1)
	r.restartAll() // requests that hang in the cut link would otherwise still deliver some of the dropped samples
	r.finish()
}

func TestMaintenanceDiskThatIsPartlyFreedStaysIgnored(t *testing.T) {
	t.Parallel()
	for name, free := range map[string]int64{"keeps up": 50 << 20, "refuses entries": 0} {
		t.Run(name, func(t *testing.T) {
			r := newDegradedRig(t)
			r.Set("storage", "when_full", "drop_oldest")
			disk := r.startWithDisk()
			r.wire.Split("lts")
			expect.NoError(t, disk.Fill(free))
			r.awaitIgnored()
			bulk := r.growLog(40 << 20)
			checkUnharmed := func() {
				time.Sleep(12 * time.Second)
				expect.Equal(t, "dropped samples", r.dropped(), 0)
				r.awaitIgnored()
				bulk.Burst(1)
			}
			expect.NoError(t, disk.Free(76<<20-free)) // about a quarter of the backlog fits
			checkUnharmed()
			expect.NoError(t, disk.Free(12<<20))
			for _, n := range []*harness.Node{r.n3, r.n2} {
				n.Stop()
				time.Sleep(4 * time.Second)
				n.Start().WaitReady()
				checkUnharmed()
			}
			disk.MakeRoom()
			r.n1.WaitMetric(failuresTolerated, func(n float64) bool { return n == 1 })
			r.finish()
		})
	}
}

func TestMaintenanceDiskThatIsIgnoredGetsNoMoreRetention(t *testing.T) {
	r := newDegradedRig(t)
	r.Set("storage", "retention", "7d")
	disk := r.startWithDisk()
	bulk := r.growLog(4 << 20)
	expect.NoError(t, disk.Fill(40<<20))
	r.awaitIgnored()
	for range 90 { // 45 MB
		bulk.Burst(1)
		time.Sleep(200 * time.Millisecond)
	}
	t.Logf("%d MiB are free", disk.FreeBytes()>>20)
	expect.Equal(t, "half of the space is left", disk.FreeBytes() > 20<<20, true)
	r.finish()
}

func TestMaintenanceDiskOfAJoinerIsTooSmallForTheRetention(t *testing.T) {
	r := newDegradedRig(t)
	r.Set("storage", "retention", "7d").Set("storage", "max_bytes", "256MiB")
	r.start()
	r.growLog(100 << 20)
	r.WaitArrived(realStorage)
	r.spare.Set("storage", "max_bytes", "76MiB")
	r.spare.Start().WaitUp()
	awaitOutput(t, r.spare, "status", 0, "n4 has room for a log of 76.0MiB", "lower storage.retention")
	r.Set("storage", "retention", "0s")
	for _, n := range r.Nodes {
		n.Reload()
	}
	r.WaitVoters(4)
	r.finish()
}

func TestMaintenanceDiskThatBlocksTheLogIsNamedByEveryNode(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{"n1", "n2"} {
		t.Run(lost, func(t *testing.T) {
			r := newDegradedRig(t)
			disk := r.startWithDisk()
			r.wire.Split("lts")
			r.fillDisk(r.n3)
			r.awaitIgnored()
			bulk := r.growLog(12 << 20)
			r.Node(lost).Kill()
			r.wire.Heal()
			// The advice must outlast the timeouts of the first commits.
			for _, pause := range []time.Duration{0, 15 * time.Second} {
				time.Sleep(pause)
				for _, n := range r.Running() {
					awaitOutput(t, n, "status", 0, "Do not empty a data directory",
						"Writes and delivery are waiting for disk space on n3, or for "+lost+" to return")
				}
			}
			disk.MakeRoom()
			r.WaitDrained(realStorage)
			r.Node(lost).Start()
			bulk.Burst(1)
			r.finish()
		})
	}
}

func TestMaintenanceDiskWithLittleRoomAcceptsWritesAfterAnOutage(t *testing.T) {
	t.Parallel()
	for _, maxBytes := range []string{"2GiB", "25GiB"} {
		t.Run(maxBytes, func(t *testing.T) {
			r := newDegradedRig(t)
			r.useOnlyN1()
			disk := NewDisk(t, r.n1.Dir, 1500)
			r.Set("storage", "min_free_bytes", "1GiB").Set("storage", "max_bytes", maxBytes).Start()
			bulk := r.Source("bulk", r.n1)
			bulk.Series, bulk.Padding, bulk.Shards = 500, 1000, 1
			bulk.Burst(1)
			r.WaitArrived(realStorage)
			expect.NoError(t, disk.Fill((1024+120)<<20))
			for range 2 {
				r.n1.Must("destination", "pause", realStorage)
				bulk.Start()
				expect.EventuallyWithin(t, 10*time.Minute, "a full disk", func() error {
					time.Sleep(time.Second)
					return expect.ErrorUnless(r.Status().Storage.Full, "%d bytes are free", disk.FreeBytes())
				})
				bulk.Kill()
				r.n1.Must("destination", "resume", realStorage)
				r.awaitEmptyBacklogs()
				r.waitFull(r.n1, false)
				bulk.Burst(10)
			}
			r.finish()
		})
	}
}

func TestMaintenanceDiskWithAFullXFSStartsAndDrains(t *testing.T) {
	r := newDegradedRig(t)
	r.useOnlyN1()
	disk := NewXFSDisk(t, r.n1.Dir, 200)
	r.disks[r.n1] = disk
	r.Set("storage", "max_bytes", "64MiB").Start() // a derived limit would shrink the spare segment at the restart
	r.wire.Split("lts")
	r.growLog(20 << 20)
	r.fillDisk(r.n1)
	restart := func() {
		r.n1.Stop()
		expect.NoError(t, disk.Fill(0))
		expect.Error(t, os.WriteFile(filepath.Join(disk.Dir, "empty"), nil, 0o600), nil, "no space left")
		r.n1.Start().WaitReady()
	}
	for range 3 {
		restart()
		r.n1.Must("cluster", "status")
	}
	expect.NoError(t, os.Truncate(filepath.Join(r.n1.Dir, "admin.spare"), 0))
	restart()
	r.finish()
	awaitOutput(t, r.n1, "cluster status", 0, "n1")
}

// The packaged unit passes --storage.path. The last steps are those of docs/clusters.md.
func TestMaintenanceDiskIsChangedUnderThePackagedUnit(t *testing.T) {
	r := newDegradedRig(t)
	r.useOnlyN1()
	n, disk := r.n1, NewDisk(t, t.TempDir(), 200)
	n.Args = []string{"--storage.path", n.Dir}
	r.Set("storage", "max_bytes", "64MiB").Start()
	r.wire.Split("lts")
	r.growLog(1 << 20)
	moved := filepath.Join(disk.Dir, filepath.Base(n.Dir))
	n.Set("storage", "path", moved)
	n.Reload()
	awaitOutput(t, n, "status", 0, "n1 keeps its data in", n.Dir, disk.Dir)
	n.Stop()

	page := string(expect.Value(os.ReadFile(filepath.Join(harness.Root(), "docs", "clusters.md"))))
	_, steps, _ := strings.Cut(page, "<!-- test: move -->\n```sh\n")
	steps, _, _ = strings.Cut(steps, "```")
	fstab := filepath.Join(t.TempDir(), "fstab")
	steps = strings.NewReplacer("/var/lib/highlander", n.Dir, "/mnt/disk/highlander", moved, "/mnt/disk", disk.Dir,
		"/etc/fstab", fstab, "systemctl", "true").Replace(steps)
	copying, mounting, _ := strings.Cut(steps, "\nmount ")
	expect.NoError(t, runProgram("sh", "-ec", copying))
	n.Start().WaitEnd("this node's data is in " + moved)
	expect.NoError(t, runProgram("sh", "-ec", "mount --fstab "+fstab+" "+mounting))
	t.Cleanup(func() { expect.NoError(t, runProgram("umount", "--lazy", n.Dir)) })
	n.Start().WaitReady()
	r.finish()
	expect.Eventually(t, "no problem about the path", func() error {
		_, status, err := n.Get("/api/v1/status")
		return errors.Join(err, expect.ErrorUnless(!strings.Contains(status, "storage_path_overridden"), "%s", status))
	})
}

func TestMaintenanceDiskThatIsIgnoredKeepsRefusedSamples(t *testing.T) {
	r := newDegradedRig(t)
	r.SetDestinations(r.realDestination())
	r.Set("storage", "retention", "7d")
	disk := r.startWithDisk()
	r.Source("live", r.n1).Burst(1)
	r.WaitDrained(realStorage)
	expect.NoError(t, disk.Fill(55<<20))
	r.awaitIgnored()
	old := r.Source("old", r.n1)
	old.Group = "old"
	old.Series, old.Padding, old.Ahead = 250, 2000, -3*time.Hour
	for range 20 {
		old.Burst(1)
		time.Sleep(time.Second)
	}
	r.WaitDrained(realStorage)
	expect.Equal(t, "refused samples", r.Destination(realStorage).NotDelivered(), 5000)
	expect.Equal(t, "held samples", expect.Value(r.n1.Metrics()).Sum("highlander_destination_held_samples"), 5000)
}
