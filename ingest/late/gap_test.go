package late_test

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/late"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// run is a series with a sample every ten seconds. Its name may have a bucket's bound behind a space, and an
// instance behind an @.
type run struct {
	name   string
	from   int64 // seconds
	values []float64
}

func runOf(name string, from int64, values ...float64) run { return run{name, from, values} }

func bodyOf(t *testing.T, runs ...run) late.Body {
	var list []prompb.TimeSeries
	for _, r := range runs {
		name, instance, _ := strings.Cut(r.name, "@")
		metric, le, _ := strings.Cut(name, " ")
		for i, v := range r.values {
			s := fixture.Series(metric, (r.from+10*int64(i))*1000, "instance", instance, "job", "j", "le", le)
			s.Samples[0].Value = v
			list = append(list, s)
		}
	}
	scan := fixture.Scan(t, list...)
	return late.Body{Request: scan, Hashes: scan.AppendHashes(nil, wire.Labels{})}
}

func newCloser(t *testing.T, from, to, interval int64) *late.Closer {
	var memory fill.Memory
	memory.SetMax(1 << 20)
	c := late.NewCloser(&fsm.GapRecord{Period: fsm.Period{From: from, To: to}, Interval: interval}, &memory)
	t.Cleanup(func() {
		c.Release()
		expect.Equal(t, "bytes after Release", memory.Used(), 0)
	})
	return c
}

func judge(t *testing.T, c *late.Closer, logged, standby []run) error {
	c.AddLogged(bodyOf(t, logged...))
	for _, r := range standby {
		c.Survey(bodyOf(t, r))
	}
	c.EndSurvey()
	for _, r := range standby {
		c.Judge(bodyOf(t, r))
	}
	return c.EndJudging()
}

// closeGap returns the times that each series gets in a gap from 100 to 150 s. Each run of the standby is a request of
// its own, as if from another shard.
func closeGap(t *testing.T, logged, standby []run) string {
	c := newCloser(t, 100_000, 150_000, 10_000)
	expect.NoError(t, judge(t, c, logged, standby))
	var taken []string
	for _, r := range standby {
		b := bodyOf(t, r)
		var times []int64
		pick, _ := c.Take(b, late.Verdicts{})
		for _, i := range pick {
			for _, s := range b.AppendSamples(nil, int(i)) {
				times = append(times, s.Time/1000)
			}
		}
		taken = append(taken, fmt.Sprint(r.name, times))
	}
	return strings.Join(taken, " ")
}

func TestWhatClosesAGap(t *testing.T) {
	const size = "scrape_samples_post_metric_relabeling"
	stale := math.Float64frombits(value.StaleNaN)
	edges := func(name string, before, after float64) []run {
		return []run{runOf(name, 100, before), runOf(name, 150, after)}
	}
	up, upOfStandby := edges("up", 1, 1), runOf("up", 103, 1, 1, 1, 1, 1, 1, 1)
	for _, c := range []struct {
		name            string
		logged, standby []run
		want            string
	}{
		{"half an interval from both edges", up, []run{upOfStandby}, "up[113 123 133 143]"},
		{"a copy is taken once", up, []run{upOfStandby, upOfStandby}, "up[113 123 133 143] up[]"},
		{
			"each target has edges of its own",
			[]run{runOf("up", 92, 1), runOf("up", 159, 1)}, []run{upOfStandby}, "up[103 113 123 133 143 153]",
		},
		{
			"the log has lost the first edge",
			[]run{runOf("up", 159, 1)}, []run{upOfStandby}, "up[113 123 133 143 153]",
		},
		{
			"a series begins in the gap, and its target resumes late",
			[]run{runOf("up", 100, 1), runOf("up", 161, 1), runOf("new", 161, 1)},
			[]run{upOfStandby, runOf("new", 133, 1, 1, 1, 1)}, "up[113 123 133 143 153] new[133 143 153]",
		},
		{
			"a part of a scrape is in the log",
			slices.Concat(up, edges("m", 0, 0), []run{runOf("m", 110, 0)}),
			[]run{upOfStandby, runOf("m", 103, 0, 0, 0, 0, 0)}, "up[113 123 133 143] m[123 133 143]",
		},
		{
			"a part of a scrape is in the log, and the standby's scrape of that round has failed",
			slices.Concat(up, edges("m", 0, 0), []run{runOf("m", 110, 0)}),
			[]run{runOf("up", 103, 1, 0, 1, 1, 1), runOf("m", 103, 0, stale, 0, 0, 0)}, "up[123 133 143] m[123 133 143]",
		},
		{
			"a part of a scrape is in the log, and the rest would make a counter decrease",
			slices.Concat(up, edges("c_total", 100, 150), []run{runOf("up", 110, 1)}),
			[]run{upOfStandby, runOf("c_total", 103, 89, 99, 109, 119, 129)}, "up[123 133 143] c_total[123 133 143]",
		},
		{
			"series that the log does not continue",
			append(edges("up", 1, 1), runOf("ended", 100, 1)),
			[]run{upOfStandby, runOf("ended", 113, 1), runOf("own", 113, 1)}, "up[113 123 133 143] ended[] own[]",
		},
		{
			"the standby's clock is ahead",
			slices.Concat(up, edges("c_total", 100, 150)),
			[]run{upOfStandby, runOf("c_total", 103, 89, 99, 109, 119, 129)}, "up[123 133 143] c_total[123 133 143]",
		},
		{
			"the standby's clock is behind",
			slices.Concat(up, edges("c_total", 100, 150)),
			[]run{upOfStandby, runOf("c_total", 103, 111, 121, 131, 141, 151, 161)}, "up[113 123 133] c_total[113 123 133]",
		},
		{
			"a reset before the standby's first sample",
			edges("c_total", 30, 45), []run{runOf("c_total", 113, 8, 18, 28, 38, 48)}, "c_total[113 123 133 143]",
		},
		{
			"a reset within the gap",
			edges("c_total", 100, 25), []run{runOf("c_total", 113, 113, 123, 8, 18, 28)}, "c_total[113 123 133 143]",
		},
		{
			"a reset after the standby's last sample",
			edges("c_total", 100, 2), []run{runOf("c_total", 113, 113, 123, 133, 143, 5)}, "c_total[113 123 133 143]",
		},
		{
			"a counter of each server's own, and the current one has restarted",
			edges("c_total", 1000, 3), []run{runOf("c_total", 113, 400, 410, 420, 430, 440, 450)}, "c_total[]",
		},
		{
			"a counter of each server's own, and the current one was reloaded",
			edges("c_total", 1000, 1050), []run{runOf("c_total", 113, 400, 410, 420, 430, 440, 450)}, "c_total[]",
		},
		{
			"a gauge with the name of a counter",
			edges("files_count", 10, 10), []run{runOf("files_count", 113, 9, 12, 11, 12)}, "files_count[113 123 133 143]",
		},
		{"the standby never reaches the target", up, []run{runOf("up", 113, 0, 0, 0, 0)}, "up[]"},
		{
			"the target fails within the gap",
			slices.Concat(up, edges("m", 1, 1)),
			[]run{runOf("up", 113, 1, 0, 0, 1), runOf("m", 113, 1, stale), runOf("m", 143, 1)},
			"up[113 123 133 143] m[113 123] m[143]",
		},
		{
			"buckets with other names",
			slices.Concat(edges("h_bucket 1", 1, 1), edges("h_bucket +Inf", 1, 1), edges("h_count", 1, 1)),
			[]run{runOf("h_bucket +Inf", 113, 1), runOf("h_bucket 1.0", 113, 1), runOf("h_count", 113, 1)},
			"h_bucket +Inf[] h_bucket 1.0[] h_count[113]",
		},
		{
			"a shard stops within the gap",
			slices.Concat(up, edges("m", 1, 1)), []run{upOfStandby, runOf("m", 103, 1, 1, 1)}, "up[113 123] m[113 123]",
		},
		{"the shard of up is lost", slices.Concat(up, edges("m", 1, 1)), []run{runOf("m", 103, 1, 1, 1)}, "m[]"},
		{
			"the size shows that the standby never has a series",
			slices.Concat(up, edges("m", 1, 1), edges("newer", 1, 1), edges(size, 2, 2)),
			[]run{runOf("up", 113, 1), runOf("m", 113, 1), runOf(size, 113, 1)}, "up[113] m[113] " + size + "[113]",
		},
		{
			"without up, a bucket is lost",
			slices.Concat(edges("h_bucket 1", 1, 1), edges("h_bucket +Inf", 1, 1)),
			[]run{runOf("h_bucket 1", 113, 1, 1, 1), runOf("h_bucket +Inf", 113, 1)}, "h_bucket 1[113] h_bucket +Inf[113]",
		},
		{
			"without up, a bucket is lost for one scrape, and its shard comes first",
			slices.Concat(edges("h_bucket 1", 1, 1), edges("h_bucket +Inf", 1, 1)),
			[]run{runOf("h_bucket +Inf", 123, 1, 1), runOf("h_bucket 1", 113, 1, 1, 1)},
			"h_bucket +Inf[123 133] h_bucket 1[123 133]",
		},
		{
			"the exporter sets timestamps, and one happens to be that of a scrape",
			slices.Concat(edges("up@x", 1, 1), edges("m@x", 1, 1)),
			[]run{runOf("up@x", 113, 1, 1), runOf("m@x", 111, 5, 6)}, "up@x[113 123] m@x[111 121]",
		},
		{
			"the log has lost the first edge, and the standby the first sample of a bucket",
			[]run{runOf("up", 150, 1), runOf("h_bucket 1", 150, 1), runOf("h_bucket +Inf", 150, 1)},
			[]run{runOf("up", 113, 1, 1), runOf("h_bucket 1", 113, 1, 1), runOf("h_bucket +Inf", 123, 1)},
			"up[113 123] h_bucket 1[123] h_bucket +Inf[123]",
		},
		{
			"alerts and rules",
			slices.Concat(edges("ALERTS", 1, 1), edges("job:m:sum", 5, 7)),
			[]run{runOf("ALERTS", 113, 1), runOf("job:m:sum", 113, 6, 9, 7)}, "ALERTS[] job:m:sum[113 133]",
		},
	} {
		t.Run(c.name, func(t *testing.T) { expect.Equal(t, "taken", closeGap(t, c.logged, c.standby), c.want) })
	}
}

// One shard's request is examined before the target has resumed, and the other one afterwards.
func TestScrapeIsNotSplitByATargetThatResumesLate(t *testing.T) {
	first, second := runOf("h_bucket 1", 113, 1), runOf("h_bucket +Inf", 113, 1)
	standby := []run{runOf("up", 113, 1), first, second}
	at := func(s int64) []run {
		return []run{runOf("up", s, 1), runOf("h_bucket 1", s, 1), runOf("h_bucket +Inf", s, 1)}
	}
	early := newCloser(t, 100_000, 150_000, 10_000)
	expect.NoError(t, judge(t, early, at(100), standby))
	ofFirst := late.Verdicts{}
	pick, _ := early.Take(bodyOf(t, first), ofFirst)
	expect.Equal(t, "series of the first request", len(pick), 0)

	for isWritten, want := range map[bool]int{true: 0, false: 1} {
		later := newCloser(t, 100_000, 150_000, 10_000)
		expect.NoError(t, judge(t, later, slices.Concat(at(100), at(159)), standby))
		if isWritten {
			later.Keep(ofFirst.Lasting())
		}
		for r, verdicts := range map[*run]late.Verdicts{&first: maps.Clone(ofFirst), &second: {}} {
			pick, _ = later.Take(bodyOf(t, *r), verdicts)
			expect.Equal(t, fmt.Sprint(r.name, ", if the first request is written: ", isWritten), len(pick), want)
		}
	}
}

func TestWhatMayBeAnImport(t *testing.T) {
	const now = 10_000
	var imports late.Imports
	suspects := func(runs ...run) bool { return imports.Suspects(bodyOf(t, runs...), math.MaxInt64) }
	expect.Equal(t, "a source that catches up", suspects(runOf("m", 100, 1)) || suspects(runOf("m", now, 1)), false)
	expect.Equal(t, "an old timestamp among others", suspects(runOf("m", now, 1), runOf("old", 100, 1)), false)
	expect.Equal(t, "alerts", suspects(runOf("ALERTS", 100, 1)), false)
	expect.Equal(t, "old samples", suspects(runOf("rule", now-3600, 1)), true)
	expect.Equal(t, "their last ones", suspects(runOf("rule", now-10, 1)), true)
	expect.Equal(t, "a live request beside them", suspects(runOf("m", now+70, 1)), false)
	expect.Equal(t, "their live results", suspects(runOf("rule", now+70, 1)), false)

	var search late.Search
	shard, rule := bodyOf(t, runOf("m", 100, 1), runOf("ended", 100, 1)), bodyOf(t, runOf("rule", 100, 1))
	search.Add(shard)
	search.Add(rule)
	search.AddLogged(bodyOf(t, runOf("m", now, 1)))
	expect.Equal(t, "a late shard is an import", search.IsImport(shard), false)
	expect.Equal(t, "the rule is an import", search.IsImport(rule), true)
	imports.AddKnown(search.Found())
	expect.Equal(t, "the shard's next request", suspects(runOf("m", 110, 1)), false)
}
