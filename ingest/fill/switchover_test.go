package fill_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

// ofPod returns a request with a pod's `up` and its buckets, which are named by their `le`.
func ofPod(t *testing.T, pod string, at int64, v float64, series ...string) fill.Body {
	var req prompb.WriteRequest
	for _, name := range series {
		s := fixture.Series("latency_bucket", at, "instance", pod, "job", "app", "le", name)
		if name == "up" {
			s = fixture.Series("up", at, "instance", pod, "job", "app")
		}
		s.Samples[0].Value = v
		req.Timeseries = append(req.Timeseries, s)
	}
	return bodyOf(t, &req, 1000*interval)
}

func newEmptyTable(t *testing.T, current string) *fill.Table {
	memory := new(fill.Memory)
	memory.SetMax(64 << 20)
	table := fill.New(memory, current, 0)
	t.Cleanup(table.Close)
	return table
}

// newPair returns a table in which a is current, after ten rounds of the pod "old". The standbys scrape 3 s apart.
func newPair(t *testing.T, standbys ...string) *fill.Table {
	table := newEmptyTable(t, "a")
	for _, at := range rounds(1, 10, 0) {
		admit(table, ofPod(t, "old", at, 1, "1", "+Inf", "up"))
		for i, name := range standbys {
			table.Hold(ofPod(t, "old", at-3000*int64(1+i), 1, "up", "1", "+Inf"), name, &standby.Item{}, 0)
		}
	}
	return table
}

// admit returns the times of the fills that precede a request.
func admit(table *fill.Table, b fill.Body) string {
	table.Inspect(b)
	return timesOf(expect.Value(table.Admit(b, true)).Fills)
}

func timesOf(fills []fill.Fill) string {
	var times []int64
	for _, f := range fills {
		times = append(times, f.Time)
	}
	return fmt.Sprint(times)
}

func TestFirstScrapeOfAPodIsCompletedAfterASwitchover(t *testing.T) {
	const first = 10*interval + 1000
	table := newPair(t, "b")
	admit(table, ofPod(t, "new", first, 1, "1"))
	table.SetCurrent("b")
	table.Hold(ofPod(t, "new", first, 1, "up", "+Inf"), "a", &standby.Item{}, 0)
	fills := admit(table, ofPod(t, "new", first+6000, 2, "up", "1", "+Inf"))
	expect.Equal(t, "the fills of `up` and +Inf", fills, fmt.Sprint([]int64{first, first}))
}

// a dies just before the pod is deleted. b takes over, and c is the first to learn of the deletion.
func TestBucketsEndTogetherIfTwoServersHaveMarkers(t *testing.T) {
	const ofB, ofC = 11*interval - 3000, 11*interval - 6000
	stale := math.Float64frombits(value.StaleNaN)
	table := newPair(t, "b", "c")
	table.SetCurrent("b")
	table.Hold(ofPod(t, "old", ofC-interval, 1, "up", "1", "+Inf"), "c", &standby.Item{}, 0)
	table.Hold(ofPod(t, "old", ofC, stale, "up", "1", "+Inf"), "c", &standby.Item{}, 0)
	admit(table, ofPod(t, "old", ofB, stale, "1", "+Inf", "up"))
	fills, _ := table.Release(fill.Horizon{Usual: 100 * interval, Retried: 90 * interval})
	expect.Equal(t, "markers", len(fills), 3)
	expect.Equal(t, "those of the buckets", timesOf(fills[:2]), fmt.Sprint([]int64{ofC, ofC}))
}

// newTableAfterMarkers returns a table that is built after b has taken over. The log has ten rounds of a deleted pod
// from a, and a's stale markers for only some of its series.
func newTableAfterMarkers(t *testing.T, ended ...string) *fill.Table {
	table := newEmptyTable(t, "b")
	for _, at := range rounds(1, 10, 0) {
		table.Replay(ofPod(t, "old", at, 1, "1", "+Inf", "up"), "a", fill.FromEarlierEpoch)
	}
	table.Replay(ofPod(t, "old", 11*interval, math.Float64frombits(value.StaleNaN), ended...), "a", fill.FromEarlierEpoch)
	return table
}

func TestScrapeIsSkippedIfTheFormerSourceHasEndedOneOfItsBuckets(t *testing.T) {
	table := newTableAfterMarkers(t, "1")
	rest := ofPod(t, "old", 10*interval+3000, 2, "+Inf", "up")
	table.Inspect(rest)
	expect.Equal(t, "samples left out", expect.Value(table.Admit(rest, true)).LeftOut, 2)
}

// b has learned of the deletion before a, whose last shard arrives after the switchover.
func TestBucketsEndTogetherIfTheFormerSourceHasEndedOne(t *testing.T) {
	const ofA, ofB = 11 * interval, 11*interval - 3000
	stale := math.Float64frombits(value.StaleNaN)
	table := newTableAfterMarkers(t, "1", "up")
	table.Hold(ofPod(t, "old", ofA, stale, "+Inf"), "a", &standby.Item{}, 0)
	admit(table, ofPod(t, "old", ofB, stale, "+Inf"))
	fills, _ := table.Release(fill.Horizon{Usual: 13 * interval, Retried: 8 * interval})
	expect.Equal(t, "the marker of +Inf", timesOf(fills), fmt.Sprint([]int64{ofA}))
}

// The same, but a has learned of the deletion first.
func TestBucketsEndTogetherBeforeTheNewSourcesMarkers(t *testing.T) {
	const ofA, ofB = 11 * interval, 11*interval + 3000
	stale := math.Float64frombits(value.StaleNaN)
	table := newTableAfterMarkers(t, "1")
	table.Hold(ofPod(t, "old", ofA, stale, "+Inf", "up"), "a", &standby.Item{}, 0)
	expect.Equal(t, "the marker of +Inf", admit(table, ofPod(t, "old", ofB, stale, "+Inf")), fmt.Sprint([]int64{ofA}))
}

// withLabel is ofPod for the pod "p", with a label that tells it from an earlier pod of that name.
func withLabel(t *testing.T, generation string, at int64, v float64, series ...string) fill.Body {
	var req prompb.WriteRequest
	for _, name := range series {
		s := fixture.Series("latency_bucket", at, "instance", "p", "job", "app", "le", name, "pod", generation)
		if name == "up" {
			s = fixture.Series("up", at, "instance", "p", "job", "app", "pod", generation)
		}
		s.Samples[0].Value = v
		req.Timeseries = append(req.Timeseries, s)
	}
	return bodyOf(t, &req, 1000*interval)
}

// Until its `up` arrives, the new pod's first bucket counts as a series of the pod that it replaces.
func TestFirstScrapeOfAPodWithAReusedAddressIsCompletedAfterASwitchover(t *testing.T) {
	const first = 10*interval + 1000
	table := newPair(t, "b")
	admit(table, withLabel(t, "1", 8*interval, 1, "1", "+Inf", "up"))
	admit(table, withLabel(t, "1", 9*interval, 1, "1", "+Inf", "up"))
	admit(table, withLabel(t, "2", first, 1, "1"))
	table.SetCurrent("b")
	table.Hold(withLabel(t, "2", first, 1, "+Inf", "up"), "a", &standby.Item{}, 0)
	fills := admit(table, withLabel(t, "2", first+6000, 2, "up", "1", "+Inf"))
	expect.Equal(t, "the fills of `up` and +Inf", fills, fmt.Sprint([]int64{first, first}))
}

// a has sent only `up` of its last scrape of the slow endpoint, and then a whole scrape of the fast one.
func TestNewSourceWaitsForTheRestOfAScrapeWhoseUpIsShared(t *testing.T) {
	const slow, fast, last = 30_000, 5000, 10 * 30_000
	ofEndpoint := func(at int64, metrics ...string) fill.Body {
		var req prompb.WriteRequest
		for _, metric := range metrics {
			s := fixture.Series(metric, at, "instance", "api", "job", "apiserver")
			s.Samples[0].Value = 1 // also the size of each scrape
			req.Timeseries = append(req.Timeseries, s)
		}
		return bodyOf(t, &req, 1000*interval)
	}
	const size = "scrape_samples_post_metric_relabeling"
	table := newPair(t, "b")
	for at := int64(slow); at <= last; at += fast {
		switch {
		case at == last:
			admit(table, ofEndpoint(at, "up", size))
		case at%slow == 0:
			admit(table, ofEndpoint(at, "latency_bucket", "up", size))
		}
		admit(table, ofEndpoint(at+2000, "healthcheck", "up", size))
	}
	table.SetCurrent("b")
	wait := func() fill.Wait {
		table.Inspect(ofEndpoint(last-12_000, "latency_bucket"))
		wait, _ := table.JudgeWait(fill.Patience{Former: "a"})
		return wait
	}
	expect.Equal(t, "before the rest has come", wait(), fill.ForFormer)
	table.Hold(ofEndpoint(last, "latency_bucket"), "a", &standby.Item{}, 0)
	expect.Equal(t, "afterwards", wait(), fill.NoWait)
}
