package fill_test

import (
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

// pods returns a scrape of each pod in a range, with 100 series.
func pods(t *testing.T, from, to int, at int64) fill.Body {
	var req prompb.WriteRequest
	for pod := from; pod < to; pod++ {
		instance := fmt.Sprint(pod)
		req.Timeseries = append(req.Timeseries, fixture.Series("up", at, "instance", instance, "job", "app"))
		for i := 1; i < 100; i++ {
			req.Timeseries = append(req.Timeseries, fixture.Series(fmt.Sprint("m", i), at, "instance", instance, "job", "app"))
		}
	}
	return bodyOf(t, &req, at)
}

// Half of the pods have ended. While their series expire, the others go on, and new pods make the table grow.
func TestRequestsComeBetweenTheStepsOfExpire(t *testing.T) {
	expect.Slow(t)
	var memory fill.Memory
	memory.SetMax(256 << 20)
	table := fill.New(&memory, "a", 0)
	table.Replay(pods(t, 0, 1000, interval), "a", fill.FromCurrent)
	for range 15 {
		expire(table)
	}
	table.Replay(pods(t, 500, 1000, 2*interval), "a", fill.FromCurrent)
	end, steps := 1000, 0
	for ; !table.Expire() && steps < 100; steps++ {
		table.Replay(pods(t, 990, end+60, int64(3+steps)*interval), "a", fill.FromCurrent)
		end += 60
	}
	if steps < 5 {
		t.Errorf("%d steps for 100,000 series", steps)
	}
	table.Replay(pods(t, 500, end, 200*interval), "a", fill.FromCurrent)
	expect.Equal(t, "series, none of which has lost its row", table.Series(), 100*(end-500))
	for s := range table.Logged() {
		expect.Equal(t, "the newest sample", s.Time, 200*interval)
	}
	expect.Equal(t, "the newest sample without a row", table.UnknownUpTo(), interval)
	table.Close()
	expect.Equal(t, "bytes after Close", memory.Used(), 0)
}

func TestReleaseLooksAtALargeTableInSteps(t *testing.T) {
	var memory fill.Memory
	memory.SetMax(256 << 20)
	table := fill.New(&memory, "a", 0)
	defer table.Close()
	table.Replay(pods(t, 0, 1000, interval), "a", fill.FromCurrent)
	for round := range int64(3) { // the current source has lost the last pod
		table.Hold(pods(t, 999, 1000, (2+round)*interval), "b", &standby.Item{}, 0)
	}
	filled, steps := 0, 0
	for isDone := false; !isDone && steps < 100; steps++ {
		var fills []fill.Fill
		fills, isDone = table.Release(fill.Horizon{Usual: 100 * interval, Retried: 90 * interval})
		filled += len(fills)
	}
	if steps < 3 || filled != 300 {
		t.Errorf("%d fills in %d steps, want 300 in several", filled, steps)
	}
}
