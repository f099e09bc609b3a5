package fills

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/url"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// database has samples by series, in order of time. A series is its sorted labels without `cluster`. Stale markers are NaN.
type database map[string][]sample

type sample struct {
	time  int64
	value float64
}

func isGood(series string, s sample) bool {
	return !math.IsNaN(s.value) && (s.value != 0 || !strings.Contains(series, `__name__="up"`))
}

func containsAll(text string, words []string) bool {
	return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
}

func (d database) add(labels []string, s sample) {
	labels = slices.DeleteFunc(labels, func(l string) bool { return strings.HasPrefix(l, "cluster=") })
	slices.Sort(labels)
	series := strings.Join(labels, ",")
	d[series] = append(d[series], s)
}

func (d database) sorted() database {
	for _, samples := range d {
		slices.SortFunc(samples, func(a, b sample) int { return cmp.Compare(a.time, b.time) })
	}
	return d
}

// matching returns the series whose labels have all these texts.
func (d database) matching(texts ...string) database {
	found := maps.Clone(d)
	maps.DeleteFunc(found, func(series string, _ []sample) bool { return !containsAll(series, texts) })
	return found
}

// dump reads the database of a Prometheus server that has ended.
func dump(t testing.TB, dir string) database {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), harness.Debian(t, "promtool", "prometheus"), "tsdb", "dump", dir).Output()
	expect.NoError(t, err)
	d := database{}
	for line := range strings.Lines(string(out)) {
		labels, rest, _ := strings.Cut(strings.TrimPrefix(line, "{"), "} ")
		value, at, _ := strings.Cut(strings.TrimSpace(rest), " ")
		var s sample
		if s.value, err = strconv.ParseFloat(value, 64); err == nil {
			s.time, err = strconv.ParseInt(at, 10, 64)
		}
		expect.NoError(t, err)
		d.add(strings.Split(labels, ", "), s)
	}
	return d.sorted()
}

// export reads all samples of VictoriaMetrics.
func export(t testing.TB, vm *harness.VictoriaMetrics) database {
	t.Helper()
	expect.NoError(t, vm.Flush())
	text, err := harness.Get("http://" + vm.Web + "/api/v1/export?match[]=" + url.QueryEscape(`{job!=""}`))
	expect.NoError(t, err)
	d := database{}
	for line := range strings.Lines(strings.ReplaceAll(text, "NaN", "null")) {
		var block struct {
			Metric     map[string]string
			Values     []*float64
			Timestamps []int64
		}
		expect.NoError(t, json.Unmarshal([]byte(line), &block))
		for i, at := range block.Timestamps {
			var labels []string
			for name, value := range block.Metric {
				labels = append(labels, fmt.Sprintf("%s=%q", name, value))
			}
			d.add(labels, sample{at, *cmp.Or(block.Values[i], new(math.NaN()))})
		}
	}
	return d.sorted()
}

// outcome has all databases at the end of a test.
type outcome struct {
	t           testing.TB
	interval    int64
	from, until int64               // the time in which the storages must be whole
	servers     map[string]database // by name
	storages    map[string]database
}

// finish waits until the fills up to now are due, stops the servers, and reads all databases.
func (r *rig) finish(from time.Time, servers ...*server) outcome {
	o := outcome{t: r.T, interval: r.interval.Milliseconds(), from: from.UnixMilli(), until: time.Now().UnixMilli(), servers: map[string]database{}}
	// A fill is due when the current source is an interval and its patience beyond the standby's request. Its newest
	// sample may be another interval old, and both requests wait for their deadline.
	time.Sleep(r.failover*2/3 + 2*r.interval + 2*r.deadline + 2*time.Second)
	for _, s := range servers {
		if s.process.Running() {
			s.stop()
		}
		if o.servers[s.name] == nil {
			o.servers[s.name] = database{}
		}
		maps.Copy(o.servers[s.name], s.usableScrapes())
	}
	for _, name := range []string{"vm", "tsdb"} {
		r.WaitDrained(name)
		if d := r.Destination(name); d.NotDelivered() > 0 {
			r.T.Errorf("%s has refused samples: %+v", name, d.Samples)
		}
	}
	r.WaitCounters()
	r.receiver.Stop()
	o.storages = map[string]database{"Prometheus": dump(r.T, r.receiver.Data), "VictoriaMetrics": export(r.T, r.vm)}
	return o
}

// findings counts what is wrong in a storage.
type findings struct {
	scrapes, missing, falseSamples int
	wrong                          []string
}

func (f *findings) addf(format string, args ...any) {
	f.wrong = append(f.wrong, fmt.Sprintf(format, args...))
}

// expectWhole requires that both storages have the goal for the scraped series of a job.
func (o outcome) expectWhole(job string) {
	o.t.Helper()
	for name, stored := range o.storages {
		f := o.judge(job, stored)
		o.t.Logf("FIGURES %s, %s: %d samples, %d missing, %d false", job, name, f.scrapes, f.missing, f.falseSamples)
		if len(f.wrong) > 0 || f.scrapes == 0 {
			o.t.Errorf("job %s in %s: %d samples, %d findings:\n%s", job, name, f.scrapes, len(f.wrong), strings.Join(f.wrong[:min(len(f.wrong), 5)], "\n"))
		}
	}
}

func (o outcome) judge(job string, stored database) (f findings) {
	names := map[string]bool{}
	for _, d := range o.servers {
		for series := range d.matching(`job="` + job + `"`) {
			names[series] = strings.Contains(series, `__name__="clock_`) || strings.Contains(series, `__name__="up"`)
		}
	}
	for _, series := range slices.Sorted(maps.Keys(names)) {
		if names[series] {
			o.judgeSeries(series, stored[series], &f)
		}
	}
	return f
}

// guard is standby.clock_skew_guard. The first sample after a switchover may follow so closely.
const guard = 500

func (o outcome) judgeSeries(series string, stored []sample, f *findings) {
	last, near := sample{time: o.from - o.interval}, 0
	for _, s := range stored {
		switch {
		case s.time < o.from-o.interval || s.time > o.until+o.interval:
		case !isGood(series, s):
			if server := o.scrapedWell(series, s.time); server != "" {
				f.falseSamples++
				f.addf("%s: %v at %d ms, while %s scraped well", series, s.value, s.time-o.from, server)
			}
		default:
			f.scrapes++
			if s.value < last.value {
				f.addf("%s: the counter falls at %d ms", series, s.time-o.from)
			}
			if s.time-last.time < o.interval*4/10 {
				near++
			}
			o.judgeGap(series, last.time, s.time, f)
			last = s
		}
	}
	o.judgeGap(series, last.time, o.until+o.interval, f)
	if near > 3 { // the window's beginning and a switchover may have one each
		f.addf("%s: %d scrapes are stored twice", series, near)
	}
}

// judgeGap counts the scrapes that a server has between two good samples of a storage.
func (o outcome) judgeGap(series string, from, until int64, f *findings) {
	room, missing := o.interval/2+guard, 0
	if until-from <= o.interval+room {
		return
	}
	for _, d := range o.servers {
		own := 0
		for _, s := range d[series] {
			if isGood(series, s) && s.time > max(from+room, o.from) && s.time < min(until-room, o.until) {
				own++
			}
		}
		missing = max(missing, own)
	}
	if f.missing += missing; missing > 0 {
		f.addf("%s: %d scrapes are missing between %d and %d ms", series, missing, from-o.from, until-o.from)
	}
}

// scrapedWell returns a server whose scrapes before and after a time were both good.
func (o outcome) scrapedWell(series string, at int64) string {
	for name, d := range o.servers {
		own := d[series]
		i, _ := slices.BinarySearchFunc(own, at, func(s sample, t int64) int { return cmp.Compare(s.time, t) })
		if i > 0 && i < len(own) && isGood(series, own[i-1]) && isGood(series, own[i]) && own[i].time-own[i-1].time < o.interval*3/2 {
			return name
		}
	}
	return ""
}

// hasFlaw says whether a server has missed or failed a scrape of a job, as it may on a slow machine.
func (o outcome) hasFlaw(server, job string) bool {
	for series, samples := range o.servers[server].matching(`__name__="up"`, `job="`+job+`"`) {
		for i, s := range samples {
			if !isGood(series, s) || i > 0 && s.time-samples[i-1].time > o.interval*3/2 {
				return true
			}
		}
	}
	return false
}

// count returns how many good samples of the matching series a database has in a time.
func (d database) count(from, until int64, texts ...string) (n int) {
	for series, samples := range d.matching(texts...) {
		for _, s := range samples {
			if isGood(series, s) && s.time >= from && s.time <= until {
				n++
			}
		}
	}
	return n
}

// The judge finds a missing scrape, a false stale marker and a counter that falls. So the other tests can fail.
func TestJudgeFindsFaults(t *testing.T) {
	const series = `__name__="clock_total",job="j"`
	var whole []sample
	for at := int64(0); at <= 30_000; at += 3000 {
		whole = append(whole, sample{at, float64(at)})
	}
	o := outcome{interval: 3000, from: 3000, until: 24_000, servers: map[string]database{"b": {series: whole}}}
	for want, change := range map[string]func([]sample) []sample{
		"":                 func(s []sample) []sample { return s },
		"1 scrapes are":    func(s []sample) []sample { return slices.Delete(s, 4, 5) },
		"b scraped well":   func(s []sample) []sample { return slices.Insert(s, 4, sample{10_000, math.NaN()}) },
		"the counter fall": func(s []sample) []sample { return slices.Insert(s, 4, sample{10_500, 1}) },
	} {
		got := strings.Join(o.judge("j", database{series: change(slices.Clone(whole))}).wrong, "\n")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("findings %q, want %q", got, want)
		}
	}
}
