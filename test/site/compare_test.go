package site

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// comparedMetrics has metrics of each job that both servers name alike, whatever their versions.
const comparedMetrics = "work_.*|queue_length|pg_stat_activity_count|backup_.*|probe_success|node_context_switches_total"

// period is a part of the story.
type period struct{ from, until time.Time }

// series is the labels of a series, without those that differ between a server and the storage.
type series struct{ job, labels string }

// results has what one query gives in each place.
type results struct {
	a, b, fills, plain map[series]float64
}

// query runs a function over the samples of some metrics in a period, at both servers and for both groups at the storage.
func (s *site) query(function, metrics string, p period) results {
	at := func(address, route string) map[series]float64 {
		// Functions drop the name of a metric, so each name gets a query of its own.
		all := map[series]float64{}
		for _, name := range s.findMetrics(address, metrics) {
			selector := fmt.Sprintf(`%s{route=%q}[%dms]`, name, route, p.until.Sub(p.from).Milliseconds())
			for one, value := range s.ask(address, function+"("+selector+")", p.until) {
				all[series{one.job, name + one.labels}] = value
			}
		}
		return all
	}
	return results{at(s.a.database, ""), at(s.b.database, ""), at(s.storage.Web, withFills), at(s.storage.Web, withoutFills)}
}

// findMetrics returns the names of a database's metrics that match a regular expression.
func (s *site) findMetrics(address, metrics string) []string {
	selector := url.QueryEscape(fmt.Sprintf(`{__name__=~%q}`, metrics))
	text, err := harness.Get("http://" + address + "/api/v1/label/__name__/values?match[]=" + selector)
	expect.NoError(s.T, err)
	var response struct{ Data []string }
	expect.NoError(s.T, json.Unmarshal([]byte(text), &response))
	return response.Data
}

// ask runs an instant query.
func (s *site) ask(address, query string, at time.Time) map[series]float64 {
	text, err := harness.Get(fmt.Sprintf("http://%s/api/v1/query?time=%d&query=%s", address, at.Unix(), url.QueryEscape(query)))
	expect.NoError(s.T, err)
	var response struct {
		Data struct {
			Result []struct {
				Metric map[string]string
				Value  [2]json.RawMessage
			}
		}
	}
	expect.NoError(s.T, json.Unmarshal([]byte(text), &response))
	values := map[series]float64{}
	for _, r := range response.Data.Result {
		for _, label := range []string{"route", "prometheus", "prometheus_replica"} {
			delete(r.Metric, label)
		}
		value := expect.Value(strconv.ParseFloat(expect.Value(strconv.Unquote(string(r.Value[1]))), 64))
		values[series{r.Metric["job"], strings.TrimPrefix(fmt.Sprint(r.Metric), "map")}] = value
	}
	return values
}

// compare applies a rule to each series that the current source has. A failure is named by the comparison and the job.
func (s *site) compare(name string, r results, holds func(a, b, fills, plain float64) bool) {
	if len(r.a) == 0 {
		s.fail(name, "server a has no series")
	}
	for one, a := range r.a {
		b, isShared := r.b[one]
		if !isShared {
			b = a
		}
		if fills, plain := r.fills[one], r.plain[one]; !holds(a, b, fills, plain) {
			s.fail(name+": "+one.job, "%s is %v at a, %v at b, %v with fills and %v without", one.labels, a, b, fills, plain)
		}
	}
}

// compareHealthy demands the current source's samples, exactly.
func (s *site) compareHealthy(p period) {
	counts := s.query("count_over_time", comparedMetrics+"|up", p)
	s.compare("healthy count without fills", counts, func(a, _, _, plain float64) bool { return plain == a })
	s.compare("healthy count", counts, func(a, _, fills, _ float64) bool { return fills == a })
	jobs := map[string]bool{}
	for one := range counts.a {
		jobs[one.job] = true
	}
	for _, job := range append(slices.Collect(maps.Keys(intervals)), "far", "batch") {
		if !jobs[job] {
			s.fail("job is scraped: "+job, "server a has no sample of it")
		}
	}
}

// compareUp demands that `up` is 0 in a period if it is at both servers, and only then.
func (s *site) compareUp(p period) {
	lowest := s.query("min_over_time", "up", p)
	// Servers learn of a pod's end at different moments, so one of them may be the only witness.
	maps.DeleteFunc(lowest.a, func(one series, _ float64) bool { return one.job == "pods" })
	s.compare("outage is stored", lowest, func(a, b, fills, _ float64) bool { return a == 1 || b == 1 || fills == 0 })
	s.compare("up is true", lowest, func(a, b, fills, _ float64) bool { return a == 0 && b == 0 || fills == 1 })
}

// compareHoles demands each interval that a server has scraped, once. The servers scrape at different moments, so a
// period may have one more sample of one than of the other.
func (s *site) compareHoles(p period) {
	counts := s.query("count_over_time", comparedMetrics, p)
	s.compare("holes are filled", counts, func(a, b, fills, _ float64) bool { return fills >= max(a, b)-1 })
	s.compare("intervals are stored once", counts, func(a, b, fills, _ float64) bool { return fills <= max(a, b)+1 })
}

// compareWhole demands that fills are never worse than no fills, and that counters are true.
func (s *site) compareWhole(p period) {
	// The two groups may switch over at different moments, which moves the scrapes at the end by up to one.
	s.compare("fills lose nothing", s.query("count_over_time", comparedMetrics, p),
		func(_, _, fills, plain float64) bool { return fills >= plain-1 })
	s.compare("resets", s.query("resets", "work_.*|node_context_switches_total", p),
		func(a, b, fills, _ float64) bool { return fills <= max(a, b) })
	rates := s.query("rate", "work_total", p)
	// The rate of a pod over the whole period depends on the moments of its first and last scrapes.
	maps.DeleteFunc(rates.a, func(one series, _ float64) bool { return one.job == "pods" })
	// rate() extrapolates to the ends of a period, by up to an interval.
	s.compare("rate", rates, func(a, b, fills, _ float64) bool { return min(math.Abs(fills-a), math.Abs(fills-b)) <= a/10 })
}
