package faults

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The witness must pass through a backlog that is larger than its disk.
func TestWitnessCatchesUpThroughItsDisk(t *testing.T) {
	harness.OnlyForRelease(t)
	const diskMiB = 112
	r := newWitnessRig(t)
	disk := putOnDisk(t, r.n3, diskMiB)
	r.startBacklog(bulkBytes)
	catchUp := func(what string) {
		began := time.Now()
		r.awaitSmallWitness()
		t.Logf("a witness that %s has caught up after %s", what, time.Since(began).Round(100*time.Millisecond))
	}
	r.n3.Kill()
	r.bulk.Burst(diskMiB << 20 / bulkBytes)
	r.n3.Start()
	catchUp("returns late")

	r.n3.Kill()
	r.n3.Wipe()
	r.n3.Start()
	catchUp("was replaced")

	r.n3.Kill()
	r.bulk.Burst(2 * witnessLimit / bulkBytes)
	expect.NoError(t, disk.Fill(0))
	r.n3.Start()
	catchUp("has a completely full disk")
	disk.MakeRoom()
	r.n1.Kill()
	r.timeWrite()
	r.deliver()
}

// While a full node is down, senders write as fast as they can, until the witness is full.
func TestWitnessSurvivesABurst(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	for name, then := range map[string]func(*witnessRig){
		"the leader is lost":         func(r *witnessRig) { r.n1.Kill() },
		"the other node is replaced": func(r *witnessRig) { r.n2.Wipe() },
	} {
		t.Run(name, func(t *testing.T) {
			r := newWitnessRig(t)
			disk := putOnDisk(t, r.n3, 112)
			r.n3.Set("storage", "max_bytes", "100%")
			r.bulk.Shards, r.bulk.Series, r.bulk.Step = 8, 1600, time.Millisecond
			r.startBacklog(bulkBytes)
			r.n2.Kill()
			r.fillWitness()
			r.WaitSameLog()
			t.Logf("the witness has %d MiB free after the burst", disk.FreeBytes()>>20)
			r.awaitProblem(r.n1, "disk_short", "The log of the witness n3 is full", "Start or replace n2")
			r.bulk.Kill()
			then(r)
			r.n2.Start().WaitReady()
			r.Storage.Up()
			r.WaitDrained(r.Storage.Name)
			r.Check(r.Storage)
		})
	}
}

func TestWitnessDoesNotLimitHeldSamples(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	r.addRealStorage(t)
	r.start()
	recent := r.Source("a")
	recent.Group = "recent"
	recent.Burst(1)
	r.awaitEmptyBacklogs()
	r.bulk.Base = r.Base.Add(-100 * time.Minute)
	r.write(5 * witnessLimit)
	r.awaitEmptyBacklogs()
	held := r.Destination(realStorage).Samples.Dropped["too_old"]
	expect.Equal(t, "refused samples", held, uint64(r.bulk.Next*r.bulk.Series))
	for _, n := range r.Nodes {
		n.Stop()
		recent.Burst(10)
		n.Start().WaitReady()
	}
	r.awaitSmallWitness()
	r.real.write("prometheus.yml", "storage: {tsdb: {out_of_order_time_window: 5h}}")
	r.real.reload()
	t.Log(r.n1.Must("destination", "replay", realStorage))
	r.finish()
}

// The witness cannot delete what is retained while a full node is down. That must cause no 503.
func TestWitnessShortensTheRetentionForAnAbsentNode(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	r.Set("storage", "retention", "7d")
	r.start()
	r.write(2 * witnessLimit)
	r.n2.Stop()
	r.write(witnessLimit / 4)
	expect.Equal(t, "n1 retains everything", r.Status().Storage.WALBytes >= 2*witnessLimit, true)
	r.write(3 * witnessLimit)
	t.Logf("the witness's log had at most %d MiB", r.peak>>20)
	expect.Equal(t, "the witness stays near its limit", r.peak < 2*witnessLimit, true)
	r.deliver()
}

// The witness's own standby buffer is far too small for the standby's requests.
func TestWitnessStoresStandbyCopiesOnItsFreeDisk(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newWitnessRig(t)
	disk := putOnDisk(t, r.n3, 160)
	r.Set("standby", "margin", "5m")
	r.n3.Set("standby", "buffer_bytes", "1MiB")
	r.start()
	r.bulk.Burst(1)
	standby := r.Source("b")
	standby.Series, standby.Padding = r.bulk.Series, r.bulk.Padding
	standby.Burst(20)
	time.Sleep(5 * time.Second) // the leader tries again each second
	output := r.n1.Process.Output()
	expect.Equal(t, "warnings", strings.Count(output, "a witness has no room"), 1)
	// n2 may have one, if it was the leader before n1.
	expect.Equal(t, "recoveries of the witness", len(regexp.MustCompile(`works again.* node=n3/`).FindAllString(output, -1)), 0)

	r.n2.Stop()
	standby.Burst(20)
	expect.Equal(t, "buffered requests", standby.Standby.Load(), 2*40)
	expect.NoError(t, disk.Fill(66<<20))
	standby.Start()
	r.awaitProblem(r.n1, "disk_short", "has no room for copies of standby requests", "Start or replace n2")
	standby.Kill()
	disk.MakeRoom()
	r.deliver()
}
