package faults

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// Other files take one node's disk during an outage. Dropping the backlog would not give it room.
func TestDegradedDiskCostsNoSample(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			r := newDegradedRig(t)
			short := map[string]*harness.Node{"leader": r.n1, "follower": r.n3}[role]
			disk := NewDisk(t, short.Dir, 200)
			r.Set("storage", "when_full", "drop_oldest").Set("storage", "max_bytes", "64MiB")
			r.start()
			a, b := r.Pair()
			r.wire.Split("lts")
			r.WaitBacklog(2000)
			expect.NoError(t, disk.Fill(20<<20))
			awaitOutput(t, r.n2, "status", 0, "The disk of "+short.ID+" is full: the other nodes continue", "Writes are accepted")
			if role == "leader" {
				awaitOutput(t, r.n2, "status", 0, "n1 handed over the leadership", "its disk is full")
			}
			r.n2.WaitMetric(failuresTolerated, func(n float64) bool { return n == 0 })
			awaitOutput(t, r.n2, "cluster ok-to-stop", 1, short.ID+" is out of space")
			awaitOutput(t, short, "cluster ok-to-stop", 0, "can accept writes without "+short.ID)
			for began := time.Now(); time.Since(began) < time.Minute; {
				r.WaitAnswered(10, a, b)
			}
			expect.Equal(t, "dropped samples", r.dropped(), 0)
			disk.MakeRoom()
			r.n2.WaitMetric(failuresTolerated, func(n float64) bool { return n == 1 })
			r.finish()
		})
	}
}

func TestDegradedJoinerWithASmallDiskGetsNoVote(t *testing.T) {
	t.Parallel()
	for _, whenFull := range []string{"reject", "drop_oldest"} {
		t.Run(whenFull, func(t *testing.T) {
			r := newDegradedRig(t)
			r.Set("storage", "when_full", whenFull)
			r.spare.Set("storage", "when_full", whenFull)
			disk := NewDisk(t, r.spare.Dir, 200)
			r.start()
			r.wire.Split("lts")
			bulk := r.growLog(32 << 20)
			const small = (64 + 16 + 20) << 20 // storage.min_free_bytes, the spare file, and room for the log
			expect.NoError(t, disk.Fill(small))
			r.spare.Start().WaitUp()
			awaitOutput(t, r.spare, "status", 0, "n4 has room for a log of", "the cluster's log takes 32.")
			bulk.Burst(2)

			// The disk becomes too small only after the node was added.
			r.setLink(r.spare, slowLink)
			disk.MakeRoom()
			awaitOutput(t, r.n1, "cluster status", 0, "n4 joining")
			expect.NoError(t, disk.Fill(70<<20))
			awaitOutput(t, r.n1, "status", 0, "n4 gets no vote") // on a fast link, it would catch up before a poll reports its disk
			r.setLink(r.spare, Link{})
			r.waitFull(r.spare, true)
			for range 10 {
				bulk.Burst(1)
				time.Sleep(time.Second)
			}
			awaitOutput(t, r.n1, "status", 0, "n4 gets no vote", "n4 has room for a log of", "Writes are accepted")
			expect.Equal(t, "dropped samples", r.dropped(), 0)

			disk.MakeRoom()
			r.WaitVoters(4)
			r.finish()
		})
	}
}
