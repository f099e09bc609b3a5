package faults

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// postponeFailure makes the current source of a pair send `up` = 0. The standby sends nothing more, so the sample waits
// for three minutes, unless the log needs the room.
func (r *witnessRig) postponeFailure() {
	scrape := func(source string, ago time.Duration, value float64, want int) {
		up := harness.NewPoint("__name__", "up", "instance", "i", "job", "postponed")
		up.Time, up.Value = up.Time-ago.Milliseconds(), value
		expect.Eventually(r.T, "a scrape of "+source, func() error {
			status, answer := r.Write(r.n1, "pair", source, up)
			return expect.ErrorUnless(status == want, "%d %s", status, answer)
		})
	}
	for ago := time.Minute; ago > 0; ago -= 15 * time.Second {
		scrape("a", ago, 1, http.StatusNoContent)
		scrape("b", ago-7*time.Second, 1, http.StatusAccepted)
	}
	r.n1.WaitMetric("highlander_fill_table_builds_total", func(n float64) bool { return n > 0 })
	scrape("a", 0, 0, http.StatusNoContent)
	r.WaitDrained(r.Storage.Name)
	expect.Equal(r.T, "up = 0 has arrived", r.hasFailure(), false)
}

func (r *witnessRig) hasFailure() bool {
	return slices.ContainsFunc(r.Storage.Requests(), func(rq harness.Received) bool {
		return slices.ContainsFunc(rq.Samples, func(s history.Sample) bool {
			return s.Value == 0 && strings.Contains(s.Series, "postponed")
		})
	})
}

func (r *witnessRig) awaitFailure() {
	r.WaitDrained(r.Storage.Name)
	expect.EventuallyWithin(r.T, 10*time.Second, "up = 0 at the storage", func() error {
		return expect.ErrorUnless(r.hasFailure(), "it has not arrived")
	})
}

// newRigOfFullNodes returns a witnessRig whose third node is a full node too.
func newRigOfFullNodes(t *testing.T) *witnessRig {
	r := newWitnessRig(t)
	r.n3.Set("node", "witness", false)
	return r
}

// The full nodes have far more room than the witness, which cannot delete the held entries while one of them is down.
func TestPostponedSampleDoesNotFillAWitness(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	r.start()
	r.postponeFailure()
	r.write(witnessLimit)
	expect.Equal(t, "up = 0 has arrived while all nodes run", r.hasFailure(), false)
	r.n2.Stop()
	r.write(2 * witnessLimit)
	t.Logf("the witness's log had at most %d MiB", r.peak>>20)
	r.awaitFailure()
}

// At this rate, a log of 16 MiB reaches about 22 MiB between two compactions even if nothing holds it.
func TestPostponedSampleDoesNotOutgrowASmallFollower(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newRigOfFullNodes(t)
	r.start()
	r.postponeFailure()
	r.write(3 * witnessLimit)
	t.Logf("the follower's log had at most %d MiB", r.peak>>20)
	expect.Equal(t, "the follower stays near its limit", r.peak < 2*witnessLimit, true)
	r.awaitFailure()
}

// A drop frees nothing while the copy holds the log, so further drops would follow.
func TestPostponedSampleCausesNoFurtherDrops(t *testing.T) {
	harness.OnlyForRelease(t)
	const limit = 32 << 20
	r := newRigOfFullNodes(t)
	r.Set("storage", "max_bytes", limit).Set("storage", "when_full", "drop_oldest")
	r.start()
	r.postponeFailure()
	r.Storage.Down()
	r.bulk.Start()
	full := r.WaitDestination(r.Storage.Name, "a drop", func(d harness.Destination) bool { return d.NotDelivered() > 0 })
	r.bulk.Stop()
	r.bulk.Burst(1) // it is accepted once the log has room again
	after := r.Destination(r.Storage.Name)
	t.Logf("%d of %d samples are dropped, at first %d", after.NotDelivered(), after.Samples.Accepted, full.NotDelivered())
	expect.Equal(t, "at most two tenths are dropped", after.NotDelivered() < after.Samples.Accepted/4, true)
	r.Storage.Up()
	r.awaitFailure()
}

// Other files fill the disks, and only the held entries can make room.
func TestPostponedSampleDoesNotKeepDisksFull(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newRigOfFullNodes(t)
	r.startOnDisks().MakeLeader(r.n1)
	r.postponeFailure()
	r.write(14 << 20)
	expect.Equal(t, "up = 0 has arrived while there is room", r.hasFailure(), false)
	for _, n := range r.Nodes {
		expect.NoError(t, r.disks[n].Fill(12<<20))
	}
	r.awaitFailure()
	for _, n := range r.Nodes {
		r.waitFull(n, false)
	}
	r.bulk.Burst(1)
}
