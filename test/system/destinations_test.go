package system

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// newRigWithSecondStorage prepares nodes that write to the rig's storage and to a second one. The key, if not empty, is an additional
// setting of the second destination.
func newRigWithSecondStorage(t *testing.T, nodes int, key, value string) (*harness.Rig, *harness.Storage) {
	r, second := harness.NewRig(t, nodes), harness.NewStorage(t, "second", &history.Log{})
	to := second.Destination()
	if key != "" {
		to[key] = value
	}
	r.SetDestinations(r.Storage.Destination(), to)
	return r, second
}

// waitDestinationState waits until every node shows a destination in this state.
func waitDestinationState(r *harness.Rig, name, state string) (d harness.Destination) {
	r.WaitEverywhere("destination "+name+" "+state, func(s harness.Status) error {
		d, _ = s.Destination(name)
		return expect.ErrorUnless(d.State == state && !s.Stale, "it shows %+v, stale %v", d, s.Stale)
	})
	return d
}

// A destination that is down reaches its max_backlog_bytes, and when_full is reject. All writes are rejected, the status says why, and no
// sample is lost.
func TestMaxBacklogRejectsWrites(t *testing.T) {
	r, second := newRigWithSecondStorage(t, 1, "max_backlog_bytes", "16KiB")
	a := r.Start().Source("a")
	second.Down()
	a.Series = 200
	a.Start()
	const why = "the backlog of destination second is at its max_backlog_bytes"
	a.WaitAnswer(why)
	r.WaitStatus("a problem", func(s harness.Status) error {
		return expect.ErrorUnless(strings.Contains(s.Problem("destination_behind").Text, why), "%+v", s.Problems)
	})
	r.WaitDrained(r.Storage.Name) // the other destination gets all accepted samples
	if out := r.Nodes[0].Must("status"); !strings.Contains(out, why) {
		t.Errorf("status does not say why writes are refused:\n%s", out)
	}
	second.Up()
	a.WaitAccepted(10)
	r.Finish()
	waitCountersMatchStorage(r, "the destination came back", r.Storage, second)
	r.Check(second)
}

// A storage on trial is down, and may lose samples. The other destination keeps the default, reject, and gets everything.
func TestWhenFullOfOneDestinationStopsNoWrites(t *testing.T) {
	r, trial := harness.NewRig(t, 1), harness.NewStorage(t, "trial", &history.Log{})
	to := trial.Destination()
	to["max_backlog_bytes"] = "16KiB"
	to["when_full"] = "drop_oldest"
	r.SetDestinations(r.Storage.Destination(), to)
	a := r.Start().Source("a")
	trial.Down()
	a.Series = 200
	a.Start()
	r.WaitDestination("trial", "to drop samples", func(d harness.Destination) bool { return d.Samples.Dropped["full"] > 0 })
	a.WaitAccepted(10)
	trial.Up()
	r.Finish()
	if text := a.Summary(); strings.Contains(text, "max_backlog_bytes") {
		t.Errorf("writes were rejected for the sake of the trial: %s", text)
	}
	expect.Equal(t, "reasons for drops at the other destination", len(r.Destination(r.Storage.Name).Samples.Dropped), 0)
}

// A destination that is down, hangs or is paused reaches its max_backlog_bytes, and when_full is drop_oldest. Its oldest samples are
// dropped and counted, also under another leader. The other destination gets everything.
func TestMaxBacklogDropsOldestSamples(t *testing.T) {
	const bound = 16 << 10
	r, second := newRigWithSecondStorage(t, 3, "max_backlog_bytes", "16KiB")
	a := r.Set("storage", "when_full", "drop_oldest").Start().Source("a")
	a.Series = 200
	a.Start().WaitAccepted(10)
	dropped := uint64(0)
	more := func(while string) {
		before := dropped
		dropped = r.WaitDestination("second", while+", and to drop samples", func(d harness.Destination) bool {
			return d.Samples.Dropped["full"] > before && d.Backlog.Bytes <= bound
		}).Samples.Dropped["full"]
		a.WaitAccepted(10)
		r.WaitArrived(r.Storage.Name)
	}
	second.Down()
	more("is down")
	changeLeader(r)
	more("is down and the leader another")
	second.Hang()
	second.Up()
	more("hangs")
	r.Nodes[0].Must("destination", "pause", "second")
	waitDestinationState(r, "second", "paused")
	more("is paused")
	r.Nodes[0].Must("destination", "resume", "second")
	second.Down() // so that the storage does not take the request that hangs
	second.Release()
	second.Up()
	r.Finish()
	r.WaitDrained("second")
	if text := a.Summary(); strings.Contains(text, "max_backlog_bytes") {
		t.Errorf("writes were refused for the sake of one destination: %s", text)
	}
	d := r.Destination("second")
	r.Rules.Missing = history.AtMost(int(d.Samples.Dropped["full"]))
	r.Check(second)
}

// After `destination pause`, `skip` and `forget`, the destination stays as the operator wanted: under another leader, and after a restart
// of all nodes.
func TestDestinationCommandsSurviveRestart(t *testing.T) {
	r, second := newRigWithSecondStorage(t, 3, "", "")
	a := r.Start().Source("a")
	a.Burst(5)
	restart := func() {
		r.Cluster.Kill()
		r.Start()
	}
	any := r.Nodes[1]
	r.WaitDrained("second")

	any.Must("destination", "pause", "second")
	waitDestinationState(r, "second", "paused")
	changeLeader(r)
	a.Burst(5)
	restart()
	a.Burst(5)
	r.WaitDrained(r.Storage.Name)
	if d := waitDestinationState(r, "second", "paused"); d.Backlog.Samples != 10*20 {
		t.Errorf("backlog of a paused destination is %+v, want 200 samples", d.Backlog)
	}
	any.Must("destination", "resume", "second")
	waitCountersMatchStorage(r, "resume", r.Storage, second)

	any.Must("destination", "pause", "second")
	waitDestinationState(r, "second", "paused")
	a.Burst(5)
	index := r.Destination("second").Cursor
	any.Must("destination", "skip", "second", "--to", fmt.Sprint(index)) // skips nothing: the cursor is there already
	any.Must("destination", "skip", "second")
	a.Burst(5)
	changeLeader(r)
	restart()
	any.Must("destination", "resume", "second")
	waitCountersMatchStorage(r, "skip", r.Storage, second)
	if d := r.Destination("second"); d.Samples.Dropped["skipped"] != 5*20 || d.Samples.Accepted != 25*20 {
		t.Errorf("after a skip of 100 samples of 500: %+v", d.Samples)
	}

	if out := any.CommandAfterElection("destination", "forget", "second"); out.Code != 1 || !strings.Contains(out.Stderr, "and reload first") {
		t.Errorf("forget of a configured destination: %+v, want status 1 and what to do", out)
	}
	reloadDestinations(r, r.Storage.Destination())
	waitDestinationState(r, "second", "blocked")
	any.Must("destination", "forget", "second")
	restart()
	waitDestinations(r, "lts")
	a.Burst(5)
	waitCountersMatchStorage(r, "forget", r.Storage)

	// A new destination with the old name gets only samples that are accepted from now on, and its counters begin at 0.
	fresh := harness.NewStorage(t, "second", &history.Log{})
	reloadDestinations(r, r.Storage.Destination(), fresh.Destination())
	waitDestinations(r, "lts", "second")
	a.Burst(5)
	waitCountersMatchStorage(r, "a new destination under an old name", r.Storage, fresh)
	if d := r.Destination("second"); d.Samples.Accepted != 5*20 {
		t.Errorf("counters of a new destination under an old name: %+v, want 100 samples", d.Samples)
	}
	r.Check(r.Storage)
}

// A Prometheus server that also scrapes by itself refuses samples that are older than about an hour. After an outage of three hours it
// takes the last hour. The refused samples are counted as dropped, and the delivery goes on.
func TestSamplesTooOldForStorageAreDropped(t *testing.T) {
	t.Parallel()
	p := harness.StartPrometheus(t, harness.PrometheusOptions{
		Name: "storage", Targets: []string{harness.StartExporter(t, 3).Address},
	})
	r := harness.RigOf(&harness.Storage{Name: "lts", Log: &history.Log{}}, harness.NewCluster(t, 1, harness.DestinationAt("lts", p.ReceiveURL())))
	r.Set("sources", "failover_timeout", "10m").Start()
	expect.Eventually(t, "the storage to scrape", func() error {
		n, err := harness.CountSamples("http://"+p.Web, "clock_total")
		return errors.Join(err, expect.ErrorUnless(n > 0, "not yet"))
	})
	node := r.Nodes[0]
	node.Must("destination", "pause", "lts")
	waitDestinationState(r, "lts", "paused")
	a := r.Source("a")
	a.Step, a.Base = 15*time.Second, time.Now().Add(-3*time.Hour).Truncate(15*time.Second)
	const samples = 3 * 60 * 4
	a.Burst(samples)
	node.Must("destination", "resume", "lts")
	r.WaitDrained("lts")
	r.WaitCounters()
	d := waitDestinationState(r, "lts", "up")
	old := d.Samples.Dropped["too_old"]
	if old < 100*60/15*20 || old > 125*60/15*20 || d.Samples.DeadLetter > 0 {
		t.Errorf("%+v; want about two hours too old", d.Samples)
	}
	got, err := harness.CountSamples("http://"+p.Web, `numbered_total{job="g"}`)
	if lost := int(d.Samples.Accepted-old) - got; err != nil || lost < 0 || lost > 400 {
		t.Errorf("%d samples arrived, %d were too old, of %d; %v", got, old, d.Samples.Accepted, err)
	}
	t.Logf("%d of %d samples too old, %v; %d arrived", old, d.Samples.Accepted, d.Samples.Dropped, got)
}
