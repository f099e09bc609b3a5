package faults

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	witnessLimit = 16 << 20
	bulkBytes    = 148_000 // about the size of a request of witnessRig.bulk in the log, after zstd
	// bulkPause keeps the writes below 4 MB/s. A witness must have room for the few seconds between its polls.
	bulkPause = 50 * time.Millisecond
)

// witnessRig has the full nodes n1 and n2, and the witness n3.
type witnessRig struct {
	*degradedRig
	bulk *harness.Source
	peak int64 // the largest size of the witness's log that write has seen
}

func makeWitness(n *harness.Node) {
	n.Set("node", "witness", true)
	n.Set("storage", "max_bytes", witnessLimit)
}

func newWitnessRig(t *testing.T, ids ...string) *witnessRig {
	r := &witnessRig{degradedRig: &degradedRig{rig: newRig(t, ids...)}}
	r.n1, r.n2, r.n3 = r.Nodes[0], r.Nodes[1], r.Nodes[2]
	r.Set("sources", "failover_timeout", "10m").Set("storage", "max_bytes", "1GiB")
	r.CountedMayMiss = false
	makeWitness(r.n3)
	r.bulk = r.Source("bulk")
	r.bulk.Series, r.bulk.Padding, r.bulk.Shards = 200, 1000, 1
	return r
}

// putOnDisk gives a node a file system of its own.
func putOnDisk(t testing.TB, n *harness.Node, mib int) *Disk {
	disk := NewDisk(t, n.Dir, mib)
	n.Dir += "/data" // a mount point cannot be wiped
	n.Set("storage", "path", n.Dir)
	return disk
}

// startBacklog starts the nodes with n1 as the leader, and writes a backlog of this size for the fake storage.
func (r *witnessRig) startBacklog(bytes int) {
	r.start()
	r.Storage.Down()
	r.write(bytes)
}

// write adds about this many bytes to the log, and fails the test if a request is rejected for lack of room.
func (r *witnessRig) write(bytes int) {
	r.T.Helper()
	before := r.bulk.Failed.Load()
	for k := 0; k*bulkBytes < bytes; k++ {
		next := time.After(bulkPause)
		r.bulk.Burst(1)
		if summary := r.bulk.Summary(); r.bulk.Failed.Load() > before && strings.Contains(summary, "is full") {
			r.T.Fatalf("a write was rejected for room: %s", summary)
		}
		if k%10 == 0 && r.n3.Running() {
			if size, err := r.n3.Metric("highlander_wal_bytes"); err == nil {
				r.peak = max(r.peak, int64(size))
			}
		}
		<-next
	}
}

// timeWrite returns how long the next request takes to be accepted.
func (r *witnessRig) timeWrite() time.Duration {
	began := time.Now()
	r.bulk.Burst(1)
	return time.Since(began).Round(10 * time.Millisecond)
}

// fillWitness writes until the leader rejects writes, and leaves the source running. A full node must be down.
func (r *witnessRig) fillWitness() {
	r.bulk.Start()
	r.bulk.WaitAnswer("storage is full")
}

// awaitProblem waits until a node shows a problem of this kind that has all of the texts.
func (r *witnessRig) awaitProblem(n *harness.Node, kind string, texts ...string) {
	r.T.Helper()
	expect.Eventually(r.T, kind+" on "+n.ID, func() error {
		s, err := n.Status()
		p := s.Problem(kind)
		all := strings.Join([]string{p.Text, p.Detail, p.Action}, " | ")
		for _, text := range texts {
			err = errors.Join(err, expect.ErrorUnless(strings.Contains(all, text), "no %q in %+v", text, s.Problems))
		}
		if err != nil {
			time.Sleep(200 * time.Millisecond)
			return err
		}
		r.T.Logf("%s shows %s: %s", n.ID, kind, all)
		return nil
	})
}

// awaitSmallWitness waits until all nodes have the last entry, and the witness's log is within its limit.
func (r *witnessRig) awaitSmallWitness() {
	r.WaitReady().WaitSameLog()
	r.n3.WaitMetric("highlander_wal_bytes", func(size float64) bool { return size <= witnessLimit })
}

// deliver starts all nodes and the storage, and requires every acknowledged sample there.
func (r *witnessRig) deliver() {
	r.wire.Heal()
	r.Cluster.Start()
	r.Storage.Down()
	r.Storage.Up()
	if r.real == nil {
		r.Finish()
	} else {
		r.finish()
	}
}

// copyDir copies a stopped node's data directory.
func copyDir(t testing.TB, from, to string) { expect.NoError(t, runProgram("cp", "-a", from, to)) }
