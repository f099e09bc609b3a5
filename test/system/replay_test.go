package system

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// waitReplayStatus waits until the status of a destination, with its replay and held samples, fulfils a condition.
func waitReplayStatus(r *harness.Rig, name, what string, is func(api.DestinationStatus) bool) (found api.DestinationStatus) {
	r.T.Helper()
	expect.Eventually(r.T, name+" "+what, func() error {
		var doc api.Document
		text, err := harness.Get(r.Running()[0].URL("/api/v1/status"))
		if err := errors.Join(err, json.Unmarshal([]byte(text), &doc)); err != nil {
			return err
		}
		for _, found = range doc.Destinations {
			if found.Name == name && !doc.Stale && is(found) {
				return nil
			}
		}
		return errors.New(text)
	})
	return found
}

// waitRetaining waits until the cluster has agreed on what the log retains. Then a replay finds nothing to send.
func waitRetaining(r *harness.Rig) {
	expect.Eventually(r.T, "the first retention", func() error {
		result := r.Nodes[0].Command("destination", "replay", r.Storage.Name)
		return expect.ErrorUnless(strings.Contains(result.Stderr, "nothing to replay"), "%+v", result)
	})
}

func waitTooOldProblem(r *harness.Rig, text string) harness.Problem {
	return r.WaitStatus("the problem "+text, func(s harness.Status) error {
		p := s.Problem("samples_too_old")
		return expect.ErrorUnless(strings.Contains(p.Text, text) && (text != "" || p.Kind == ""), "%+v", s.Problems)
	}).Problem("samples_too_old")
}

const (
	outageSteps   = 3 * 60 * 4 // three hours, with a sample every 15 s
	outageSeries  = 100
	outageSamples = outageSteps * outageSeries
)

// refuseOutage lets a real Prometheus, which has new samples of its own, refuse most of a backlog of three hours.
func refuseOutage(t *testing.T, nodes int) (*harness.Rig, *harness.Prometheus) {
	t.Parallel()
	p := harness.StartPrometheus(t, harness.PrometheusOptions{
		Name: "storage", Targets: []string{harness.StartExporter(t, 3).Address},
	})
	to := destinationWithoutNoise(p)
	r := harness.RigOf(&harness.Storage{Name: "lts", Log: &history.Log{}}, harness.NewCluster(t, nodes, to))
	r.Set("sources", "failover_timeout", "10m").Set("storage", "max_bytes", "32MiB").Start()
	waitRetaining(r)
	expect.Eventually(t, "the storage to scrape", func() error {
		n, err := harness.CountSamples("http://"+p.Web, "clock_total")
		return errors.Join(err, expect.ErrorUnless(n > 0, "not yet"))
	})
	newNoiseSource(r).Burst(50) // so that a new node begins with a snapshot
	r.WaitDrained("lts")
	r.Nodes[0].Must("destination", "pause", "lts")
	waitDestinationState(r, "lts", "paused")
	a := r.Source("a")
	a.Series, a.Step, a.Base = outageSeries, 15*time.Second, time.Now().Add(-3*time.Hour).Truncate(15*time.Second)
	a.Burst(outageSteps)
	r.Nodes[0].Must("destination", "resume", "lts")
	r.WaitDrained("lts")

	d := waitReplayStatus(r, "lts", "to have held samples", func(d api.DestinationStatus) bool { return d.Held != nil })
	expect.Equal(t, "held samples", d.Held.Samples, d.Samples.Dropped["too_old"])
	if stored := countOutage(t, p); d.Held.Samples < outageSamples/2 || stored > outageSamples/2 {
		t.Fatalf("%d of %d samples are held, and %d stored; want about two hours refused", d.Held.Samples, outageSamples, stored)
	}
	if left := time.Until(d.Held.Until); left < 119*time.Hour || left > 120*time.Hour {
		t.Errorf("the samples are held until %v, want five days", d.Held.Until)
	}
	action := waitTooOldProblem(r, "they can be sent again").Action
	if !strings.Contains(action, "out_of_order_time_window to 5h") || !strings.Contains(action, "`highlander destination replay lts`") {
		t.Errorf("the problem does not name the window and the command: %s", action)
	}
	return r, p
}

func destinationWithoutNoise(p *harness.Prometheus) harness.Map {
	to := harness.DestinationAt("lts", p.ReceiveURL())
	to["write_relabel_configs"] = []harness.Map{{"source_labels": []string{"job"}, "regex": "noise", "action": "drop"}}
	return to
}

func countOutage(t *testing.T, p *harness.Prometheus) int {
	t.Helper()
	sum, err := harness.Query("http://"+p.Web, `sum(count_over_time(numbered_total{job="g"}[4h])) or vector(0)`)
	expect.NoError(t, err)
	return int(sum[0])
}

// openWindow gives a running Prometheus an out-of-order window, by a reload.
func openWindow(t *testing.T, p *harness.Prometheus) {
	t.Helper()
	file := filepath.Join(filepath.Dir(p.Data), "prometheus.yml")
	text := fmt.Sprintf("%s\nstorage: {tsdb: {out_of_order_time_window: 5h}}\n", expect.Value(os.ReadFile(file)))
	expect.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	expect.NoError(t, p.Process.Signal(syscall.SIGHUP))
	expect.Eventually(t, "the window", func() error {
		config, err := harness.Get("http://" + p.Web + "/api/v1/status/config")
		return errors.Join(err, expect.ErrorUnless(strings.Contains(config, "18000000") || strings.Contains(config, "window: 5h"), "%s", config))
	})
}

// A replay without a window is refused again, and loses nothing. With the window, the storage has every sample.
func TestReplayDeliversWhatWasTooOld(t *testing.T) {
	r, p := refuseOutage(t, 1)
	n := r.Nodes[0]
	if result := n.Command("destination", "replay", "lts"); result.Code != 1 || !strings.Contains(result.Stdout, "too_old") {
		t.Fatalf("a replay without a window: %+v", result)
	}
	n.Stop()
	r.Start()
	waitTooOldProblem(r, "they can be sent again")

	openWindow(t, p)
	t.Log(n.Must("destination", "replay", "lts"))
	expect.Equal(t, "samples at the storage", countOutage(t, p), outageSamples)
	r.WaitCounters()
	waitTooOldProblem(r, "")
	d := waitReplayStatus(r, "lts", "to hold nothing", func(d api.DestinationStatus) bool { return d.Held == nil })
	expect.Equal(t, "accepted, without replays", d.Samples.Accepted-d.Samples.Replayed, outageSamples+50*500)
}

// The leader dies during a replay. Both other nodes have joined with empty disks after the samples were refused.
func TestReplaySurvivesItsLeader(t *testing.T) {
	r, p := refuseOutage(t, 3)
	noise := r.Sources[0]
	noise.Burst(50) // now the margin for switchovers no longer covers the outage
	r.WaitDrained("lts")
	leader := r.Leader()
	for _, n := range r.Others(leader) {
		r.Replace(n)
	}
	r.MakeLeader(leader)
	slow := destinationWithoutNoise(p)
	slow["queue_config"] = harness.Map{"max_bytes_per_second": "64KiB", "max_samples_per_send": 2000}
	leader.SetDestinations(slow)
	leader.Reload()
	openWindow(t, p)

	before := countOutage(t, p)
	r.Others(leader)[0].Must("destination", "replay", "lts", "--detach")
	expect.Eventually(t, "replayed samples", func() error { return expect.ErrorUnless(countOutage(t, p) > before, "none") })
	leader.Kill()
	if stored := countOutage(t, p); stored == outageSamples {
		t.Log("the replay had ended before its leader was killed")
	}
	d := waitReplayStatus(r, "lts", "to end its replay", func(d api.DestinationStatus) bool {
		return d.Replay != nil && !d.Replay.Running
	})
	expect.Equal(t, "samples at the storage", countOutage(t, p), outageSamples)
	expect.Equal(t, "delivered by the replay", d.Replay.Delivered, outageSamples)
	r.WaitCounters()
}

// storage.retention asks for more than the log can hold. Retained samples make room for new ones, for a backlog, and a
// replay that cannot finish is ended. No write is rejected.
func TestRetentionCausesNo503(t *testing.T) {
	const maxBytes = 32 << 20
	r, second := newRigWithSecondStorage(t, 1, "", "")
	r.Set("storage", "max_bytes", "32MiB").Set("storage", "retention", "7d").Start()
	waitRetaining(r)
	noise := newNoiseSource(r)
	noise.Burst(240) // of 150 KB each
	r.WaitDrained("second")
	if size := r.Status().Storage.WALBytes; size < maxBytes/2-(2<<20) {
		t.Errorf("the log has %d bytes, want about half of %d", size, maxBytes)
	}

	second.Down()
	r.Nodes[0].Must("destination", "replay", "second", "--detach")
	noise.Burst(140) // a backlog of two thirds of the log
	d := waitReplayStatus(r, "second", "to end its replay", func(d api.DestinationStatus) bool { return !d.Replay.Running })
	expect.Equal(t, "dropped by the replay", d.Samples.Dropped["replay_no_room"], d.Replay.Samples)
	expect.Equal(t, "rejected writes", noise.Failed.Load(), 0)
	second.Up()
	r.WaitDrained("second")
	r.Finish()
	r.Check(second)
}

// With storage.retention, a destination that is added later gets the samples from before. A replay does not count for
// max_backlog_bytes.
func TestNewDestinationGetsHistory(t *testing.T) {
	r := harness.NewRig(t, 1).Set("storage", "retention", "1d").Start()
	waitRetaining(r)
	n, a := r.Nodes[0], r.Source("a")
	a.Step, a.Base = time.Minute, time.Now().Add(-99*time.Minute-30*time.Second)
	a.Burst(100)

	second := harness.NewStorage(t, "second", &history.Log{})
	to := second.Destination()
	to["max_backlog_bytes"] = "4KiB"
	reloadDestinations(r, r.Storage.Destination(), to)
	waitDestinations(r, "lts", "second")
	second.Down()
	out := n.Must("destination", "replay", "second", "--since", "30m", "--detach")
	if !strings.Contains(out, "Sending 600 samples") && !strings.Contains(out, "Sending 580 samples") {
		t.Errorf("a replay of 30 minutes of 20 series: %s", out)
	}
	if result := n.Command("destination", "replay", "second"); !strings.Contains(result.Stderr, "is running") {
		t.Errorf("a second replay: %+v", result)
	}
	n.Must("destination", "replay", "second", "--cancel")
	n.Must("destination", "replay", "second", "--detach")
	waitReplayStatus(r, "second", "to say why it waits", func(d api.DestinationStatus) bool { return d.Replay.Error != "" })
	expect.Equal(t, "problem", r.Status().Problem("destination_behind").Text, "")
	second.Up()
	r.WaitDrained("second")
	r.Finish()
	r.Check(second)
}
