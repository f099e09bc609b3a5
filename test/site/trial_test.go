package site

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	// trialGroup is the group of all senders that name none, and the one that the others name.
	trialGroup = "default"
	// fillDelay is how long after its time a sample may arrive as a fill.
	fillDelay = 25 * time.Second
	// problemDelay bounds the wait for a problem that must first last for minutes.
	problemDelay = 4 * time.Minute
)

// trial is a node with default settings that writes to two storages. Other trials write to them too.
type trial struct {
	*harness.Cluster
	t     *testing.T
	label string // the value of the label `trial` on all its series

	prometheus string // the address of the storage that refuses repeated samples
	victoria   string // the address of the storage that keeps them

	problems map[string]harness.Problem // the last state of each that was seen, by kind and subject
}

// trialSlots limits the trials of all tests. With Prometheus 3, all of them at once need more than two cores, and their
// scrapes time out.
var trialSlots = make(chan struct{}, 22)

// runTrials runs the stories side by side. They wait nearly all the time, so the limit of -parallel is not for them.
func runTrials(t *testing.T, stories map[string]func(*trial)) {
	prometheus := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
	victoria := harness.StartVictoriaMetrics(t, "-search.disableCache")
	var running sync.WaitGroup
	for _, name := range slices.Sorted(maps.Keys(stories)) {
		trialSlots <- struct{}{}
		running.Go(func() {
			defer func() { <-trialSlots }()
			t.Run(name, func(t *testing.T) {
				r := &trial{t: t, label: path.Base(t.Name()), prometheus: prometheus.Web, victoria: victoria.Web}
				r.problems = map[string]harness.Problem{}
				r.Cluster = harness.NewCluster(t, 1,
					harness.DestinationAt("prometheus", prometheus.ReceiveURL()), harness.DestinationAt("victoria", victoria.WriteURL()))
				r.Start().WaitReady()
				defer r.logOutcome()
				stories[name](r)
				r.checkCountersAddUp()
			})
		})
		time.Sleep(500 * time.Millisecond) // so that not all programs start at once
	}
	running.Wait()
}

// watchFor lets time pass until isOver says so, and notes the problems meanwhile. It returns false at the limit.
func (r *trial) watchFor(limit time.Duration, isOver func() bool) bool {
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(min(2*time.Second, time.Until(end))) {
		for _, p := range r.Status().Problems {
			r.problems[p.Kind+" "+p.Subject] = p
		}
		if isOver() {
			return true
		}
	}
	return false
}

// watch lets time pass, and returns when that ended.
func (r *trial) watch(lasts time.Duration) time.Time {
	r.watchFor(lasts, func() bool { return false })
	return time.Now()
}

// settle waits until the storages have all samples up to the time that it returns.
func (r *trial) settle() time.Time {
	until := time.Now()
	r.watch(fillDelay)
	r.WaitArrived("prometheus")
	r.WaitArrived("victoria")
	return until
}

func (r *trial) group() harness.Group {
	g, _ := r.Status().Group(trialGroup)
	return g
}

func (r *trial) logOutcome() {
	for _, id := range r.someProblems() {
		p := r.problems[id]
		r.t.Logf("problem %s, since %s: %s (%s). %s", id, p.Since.Format(time.TimeOnly), p.Text, p.Detail, p.Action)
	}
	r.t.Logf("counters: %+v", r.readCounters())
}

func (r *trial) someProblems() []string {
	return slices.Sorted(maps.Keys(r.problems))[:min(len(r.problems), 5)]
}

// checkProblemsAtMost limits the number of different problems that the status has shown.
func (r *trial) checkProblemsAtMost(limit int) {
	r.t.Helper()
	if len(r.problems) > limit {
		r.t.Errorf("%d problems, such as %q; want at most %d", len(r.problems), r.someProblems(), limit)
	}
}

// waitProblem waits for a problem of a kind that has all these words in its text or action.
func (r *trial) waitProblem(kind string, words ...string) {
	r.t.Helper()
	isWanted := func(p harness.Problem) bool {
		isMissing := func(word string) bool { return !strings.Contains(p.Text+" "+p.Action, word) }
		return p.Kind == kind && !slices.ContainsFunc(words, isMissing)
	}
	if !r.watchFor(problemDelay, func() bool { return slices.ContainsFunc(r.Status().Problems, isWanted) }) {
		r.t.Errorf("no problem %s with the words %q", kind, words)
	}
}

func (r *trial) checkNoSwitchover() {
	r.t.Helper()
	for _, change := range r.group().Switchovers {
		if change.Reason != "first" {
			r.t.Errorf("switchover from %s to %s for %s; want none", change.From, change.To, change.Reason)
		}
	}
}

// selector selects the trial's series of a metric at a storage.
func (r *trial) selector(metric string, matchers ...string) string {
	return fmt.Sprintf("%s{%s}", metric, strings.Join(append(matchers, fmt.Sprintf("trial=%q", r.label)), ","))
}

// evaluate returns the values of a query at a moment.
func (r *trial) evaluate(address, query string, at time.Time) (values []float64) {
	moment := float64(at.UnixMilli()) / 1000
	text, err := harness.Get(fmt.Sprintf("http://%s/api/v1/query?time=%.3f&query=%s", address, moment, url.QueryEscape(query)))
	expect.NoError(r.t, err)
	var response struct {
		Data struct {
			Result []struct{ Value [2]json.RawMessage }
		}
	}
	expect.NoError(r.t, json.Unmarshal([]byte(text), &response))
	for _, result := range response.Data.Result {
		values = append(values, expect.Value(strconv.ParseFloat(strings.Trim(string(result.Value[1]), `"`), 64)))
	}
	return values
}

// countSamples returns how many samples of a period a database has.
func (r *trial) countSamples(address, selector string, p period) (count int) {
	for _, n := range r.evaluate(address, "count_over_time("+selector+p.window()+")", p.until) {
		count += int(n)
	}
	return count
}

// window returns the period's length as the range of a selector.
func (p period) window() string { return fmt.Sprintf("[%dms]", p.until.Sub(p.from).Milliseconds()) }

// checkSamples demands that both storages have a number of samples of a period.
func (r *trial) checkSamples(selector string, p period, least, most int) {
	r.t.Helper()
	atPrometheus := r.countSamples(r.prometheus, selector, p)
	atVictoria := r.countSamples(r.victoria, selector, p)
	r.report(min(atPrometheus, atVictoria) >= least && max(atPrometheus, atVictoria) <= most,
		"%s%s: %d samples at Prometheus, %d at VictoriaMetrics; want %d to %d",
		selector, p.window(), atPrometheus, atVictoria, least, most)
}

// graph returns the values of a query with one result throughout a period, the newest first. No result counts as 0.
func (r *trial) graph(address, query string, p period) (values []float64) {
	for at := p.until; !at.Before(p.from); at = at.Add(-fastInterval) {
		values = append(values, r.evaluate(address, query+" or vector(0)", at)...)
	}
	return values
}

// checkGraph demands that the graph of a query stays within bounds.
func (r *trial) checkGraph(query string, p period, least, most float64) {
	r.t.Helper()
	values := r.graph(r.prometheus, query, p)
	lowest, highest := slices.Min(values), slices.Max(values)
	r.report(lowest >= least && highest <= most, "%s: %.4g to %.4g; want %.4g to %.4g", query, lowest, highest, least, most)
}

// report prints a figure, and fails the trial unless it is right.
func (r *trial) report(isRight bool, format string, args ...any) {
	r.t.Helper()
	if isRight {
		r.t.Logf(format, args...)
	} else {
		r.t.Errorf("wrong: "+format, args...)
	}
}
