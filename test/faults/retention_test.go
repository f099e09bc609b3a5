package faults

import (
	"errors"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// Retained samples take half of the log when another program's file takes a follower's disk below
// storage.min_free_bytes. They make room, and no write is rejected.
func TestRetainedSamplesMakeRoomOnAShortDisk(t *testing.T) {
	r := newRig(t)
	r.Set("storage", "retention", "7d")
	n := r.Nodes[1]
	a, disk := r.startOnDisks(n).addBulkSource(), r.disks[n]
	r.MakeLeader(r.Nodes[0])
	expect.Eventually(t, "30 MiB in the log of "+n.ID, func() error {
		a.Burst(8)
		s, err := n.Status()
		return errors.Join(err, expect.ErrorUnless(s.Storage.WALBytes >= 30<<20, "%+v", s.Storage))
	})
	r.WaitDrained(r.Storage.Name)
	term, failed := r.Status().Cluster.Term, a.Failed.Load()

	expect.NoError(t, disk.Fill(12<<20))
	expect.Eventually(t, "storage.min_free_bytes and the room for standbys", func() error {
		a.Burst(1)
		free := disk.FreeBytes()
		return expect.ErrorUnless(free >= 20<<20, "%d bytes are free", free)
	})
	if r.Status().Cluster.Term == term { // an election rejects writes by itself
		expect.Equal(t, "rejected writes; "+a.Summary(), a.Failed.Load(), failed)
	}
	r.Finish()
}
