package cutoff_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/cutoff"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

const guard = 500

func batch(t *testing.T, index uint64, source string, at int64, series ...prompb.TimeSeries) *logscan.Decoded {
	scan := fixture.Scan(t, series...)
	entry := logscan.Entry{Index: index, Batch: fsm.Batch{Source: source, Time: at, Counts: scan.Counts}}
	return &logscan.Decoded{Entry: entry, Scan: scan, Hashes: scan.AppendHashes(nil, wire.Labels{})}
}

// build returns the cutoffs of a switchover from source a at index 1000, and how many batches had to be decoded. The table
// may be nil.
func build(boundary int64, table *fill.Table, log ...*logscan.Decoded) (c *cutoff.Cutoffs, decoded int) {
	b := cutoff.NewBuilder(cutoff.Switchover{
		OpenSwitchover: fsm.OpenSwitchover{From: 1, Index: 1000, Boundary: boundary},
		Former:         "a", Guard: guard * time.Millisecond, Present: boundary,
	})
	if table != nil {
		b.TakeTable(table, 1)
	}
	b.Begin(&log[0].Entry)
	for _, d := range log {
		if b.Wants(&d.Entry) {
			b.Use(d)
			decoded++
		}
	}
	return b.Cutoffs(), decoded
}

// cutoffOf returns the cutoff for a buffered request with one series.
func cutoffOf(t *testing.T, c *cutoff.Cutoffs, s prompb.TimeSeries) int64 {
	d := batch(t, 0, "", 0, s)
	return c.ForRequest(cutoff.Request{Request: d.Scan, Hashes: d.Hashes, BufferedAt: 1}, cutoff.Pushed{})(d.Hashes[0])
}

// The log has lost the entries of a series. Then samples of this series may have been delivered up to the beginning of the log, or up to
// the switchover, and the cutoff says so.
func TestCutoffsWithoutTheBeginningOfTheLog(t *testing.T) {
	for _, tt := range []struct{ first, others, highest int64 }{{6000, 5500, 5500}, {2000, 2500, 3500}} {
		c, _ := build(5000, nil, batch(t, 1, "a", tt.first, fixture.Series("up", 3000)))
		expect.Equal(t, "cutoff of the series in the log", cutoffOf(t, c, fixture.Series("up", 3000)), 3500)
		expect.Equal(t, "cutoff of other series", cutoffOf(t, c, fixture.Series("other", 3000)), tt.others)
		expect.Equal(t, "highest cutoff", c.Highest(), tt.highest)
	}
}

func marker(metric string, at int64) prompb.TimeSeries {
	s := fixture.Series(metric, at)
	s.Samples[0].Value = math.Float64frombits(value.StaleNaN)
	return s
}

// The table has room for all series, for a part of them, or for none.
func TestTableGivesTheCutoffsOfTheLog(t *testing.T) {
	const series, end = 3000, 400_000
	log := []*logscan.Decoded{
		batch(t, 1, "earlier", 100_000, fixture.Series("rule:of_earlier", 100_000)),
		batch(t, 2, "earlier", 390_000, fixture.Series("rule:of_earlier", 390_000)),
		batch(t, 3, "a", 390_000, fixture.Series("rule:live", 390_000), fixture.Series("rule:ended", 380_000), fixture.Series("old", 20_000)),
		batch(t, 4, "a", 395_000, marker("rule:ended", 395_000), fixture.Series("future", 900_000)),
	}
	metrics := []string{"rule:of_earlier", "rule:live", "rule:ended", "rule:new", "old", "future", "new"}
	for i := range series {
		metrics = append(metrics, fmt.Sprint("m", i))
		log = append(log, batch(t, 5, "a", end, fixture.Series(metrics[len(metrics)-1], end-int64(i))))
	}
	fromLog, _ := build(end, nil, log...)
	for _, bytes := range []int64{64 << 20, 100 << 10, 0} {
		var memory fill.Memory
		memory.SetMax(bytes)
		table := fill.New(&memory, "a", 100_000)
		for _, d := range log {
			table.Replay(fill.Body{Request: d.Scan, Hashes: d.Hashes, Believed: d.Time + 60_000}, d.Source, fill.FromCurrent)
		}
		fromTable, decoded := build(end, table, log...)
		for _, metric := range metrics {
			s := fixture.Series(metric, end)
			expect.Equal(t, fmt.Sprint(bytes, " bytes: cutoff of ", metric), cutoffOf(t, fromTable, s), cutoffOf(t, fromLog, s))
		}
		expect.Equal(t, "highest cutoff", fromTable.Highest(), fromLog.Highest())
		if !table.IsFull() && decoded > 2 {
			t.Errorf("%d batches were decoded beside a table with all series; want the two with samples from its beginning", decoded)
		}
		table.Close()
	}
	expect.Equal(t, "a rule that goes on", cutoffOf(t, fromLog, fixture.Series("rule:live", end)), 390_000+guard)
	expect.Equal(t, "a rule that has ended begins anew", cutoffOf(t, fromLog, fixture.Series("rule:ended", end)), end)
	expect.Equal(t, "so does that of an earlier source", cutoffOf(t, fromLog, fixture.Series("rule:of_earlier", end)), end)
}

func TestOnlyKnownSeriesUpToTheirCutoffsAreCovered(t *testing.T) {
	c, _ := build(9000, nil, batch(t, 1, "a", 1000, fixture.Series("x", 5000), fixture.Series("y", 9000)))
	for name, tt := range map[string]struct {
		second prompb.TimeSeries
		want   bool
	}{
		"at its cutoff":    {fixture.Series("x", 5000+guard), true},
		"above its cutoff": {fixture.Series("x", 5001+guard), false},
		"unknown":          {fixture.Series("z", 1), false},
		"without samples":  {prompb.TimeSeries{Labels: fixture.Series("x", 0).Labels}, false},
	} {
		d := batch(t, 0, "", 0, fixture.Series("y", 2000), tt.second)
		expect.Equal(t, "covered with a series "+name, c.Covers(d.Scan, d.Hashes), tt.want)
	}
}

func TestGapIsMeasuredAtTheFirstSampleOfEachSeries(t *testing.T) {
	d := batch(t, 1, "a", 1000, fixture.Series("x", 5000), fixture.Series("y", 9000))
	c, _ := build(9000, nil, d)
	c.NoteFirstSample(d.Hashes[0], 12_000)
	c.NoteFirstSample(d.Hashes[0], 40_000)
	expect.Equal(t, "measured", c.IsGapMeasured(), false)
	c.NoteFirstSample(d.Hashes[1], 13_000)
	expect.Equal(t, "measured", c.IsGapMeasured(), true)
	expect.Equal(t, "largest gap", c.LargestGap(), 7000)
}

func TestOnlySamplesOfScrapesShowAGap(t *testing.T) {
	old := batch(t, 1, "a", 400_000, fixture.Series("up", 395_000), fixture.Series("lost_shard", 380_000), fixture.Series("cloud", 60_000))
	c, _ := build(395_000, nil, old)
	write := func(series prompb.TimeSeries) {
		d := batch(t, 0, "", 0, series)
		c.ForRequest(cutoff.Request{Request: d.Scan, Hashes: d.Hashes}, cutoff.Pushed{})
		c.NoteFirstSample(d.Hashes[0], series.Samples[0].Timestamp)
	}
	write(fixture.Series("up", 402_000))
	write(fixture.Series("cloud", 360_000))
	write(fixture.Series("lost_shard", 403_000))
	expect.Equal(t, "largest gap", c.LargestGap(), 7000)
	write(fixture.Series("up", 403_000))
	expect.Equal(t, "largest gap once the other target's up has come", c.LargestGap(), 23_000)
}

// A pod was replaced under the same address, and only the new source has sent the old pod's stale markers. Those of
// the buckets are in two requests, and must get the same cutoff.
func TestMarkerOfAReplacedPodIsNoSignOfARenamedTarget(t *testing.T) {
	const lastScrape, ended, boundary = 100_000, 120_000, 220_000
	ofPod := func(metric, pod string, at int64, v float64) prompb.TimeSeries {
		s := fixture.Series(metric, at, "instance", "p", "job", "app", "pod", pod)
		s.Samples[0].Value = v
		return s
	}
	b := cutoff.NewBuilder(cutoff.Switchover{
		OpenSwitchover: fsm.OpenSwitchover{From: 1, Index: 1000, Boundary: boundary},
		Former:         "a", Guard: guard * time.Millisecond, Present: boundary, IsLikelyReplica: true,
	})
	for _, at := range []int64{lastScrape - 60_000, lastScrape} {
		b.Use(batch(t, 1, "a", at, ofPod("up", "old", at, 1), ofPod("latency_bucket", "old", at, 1)))
	}
	b.Use(batch(t, 2, "a", boundary, ofPod("up", "new", boundary, 1)))
	c := b.Cutoffs()
	stale := math.Float64frombits(value.StaleNaN)
	for _, metric := range []string{"latency_bucket", "up", "latency_bucket"} {
		expect.Equal(t, "cutoff of "+metric, cutoffOf(t, c, ofPod(metric, "old", ended, stale)), lastScrape+guard)
	}
}

// An agent puts all samples of a series into one entry. It has scraped the target under other labels than the former
// source, until the target was removed.
func TestRenamedTargetIsNoticedIfItsUpEndsInTheSameRequest(t *testing.T) {
	const lastScrape, boundary = 200_000, 220_000
	inRegion := func(metric, region string, at int64) prompb.TimeSeries {
		return fixture.Series(metric, at, "instance", "p", "job", "app", "region", region)
	}
	b := cutoff.NewBuilder(cutoff.Switchover{
		OpenSwitchover: fsm.OpenSwitchover{From: 1, Index: 1000, Boundary: boundary},
		Former:         "a", Guard: guard * time.Millisecond, Present: boundary, IsLikelyReplica: true,
	})
	b.Begin(&batch(t, 1, "a", 1000).Entry)
	for _, at := range []int64{lastScrape - 60_000, lastScrape} {
		b.Use(batch(t, 1, "a", at, inRegion("up", "new", at)))
	}
	up := inRegion("up", "old", lastScrape-3000)
	up.Samples = append(up.Samples, marker("up", lastScrape+12_000).Samples...)
	expect.Equal(t, "cutoff of up", cutoffOf(t, b.Cutoffs(), up), lastScrape+guard)
}
