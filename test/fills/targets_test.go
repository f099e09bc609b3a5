package fills

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const jobSites = "sites"

// Neither server restarts, but a has trouble with its targets, or the two are not configured alike.
func TestTargetsOfOneServerFail(t *testing.T) { atBothPaces(t, testTargets) }

func testTargets(t *testing.T, p pace) {
	r := startRig(t, 3, p)
	a, b := r.startServer("a", 0, jobsOf("a")...), r.startServer("b", 1, jobsOf("b")...)
	oldTime := time.Now().Add(100 * time.Millisecond) // Prometheus sends nothing older than its start
	time.Sleep(2 * time.Second)                       // so that the first batch comes later than that
	r.connect(a, b, "cut", "timeouts", "only", "discovery", "shards", "db", "label", "renamed", "cloud")

	began := time.Now()
	r.exporter.set("cut", func(_ *http.Request, server string, target int) (string, bool) {
		return "", server == "b" || target >= 5
	})
	r.exporter.set("timeouts", timeOutSometimes("a"))
	r.exporter.set("cloud", flagFor("b", 2))
	a.discover("discovery", numbers(5, 20))
	var scrapesOfNew atomic.Int32
	r.exporter.set("only", func(_ *http.Request, _ string, target int) (string, bool) {
		if target == 20 {
			scrapesOfNew.Add(1)
		}
		return "", true
	})
	b.discover("only", numbers(0, 22))
	r.waitProblem("source_partial", "Source a", "group cut", "job cut")
	reported := time.Since(began)
	// If a followed within about an interval, it would not have missed a scrape, and b's first one would not be filled.
	expect.EventuallyWithin(t, 3*p.interval+expect.Patience, "b to be two intervals ahead with a new target", func() error {
		return expect.ErrorUnless(scrapesOfNew.Load() >= 3, "%d scrapes", scrapesOfNew.Load())
	})
	a.discover("only", numbers(0, 21))
	cut := r.WaitGroup("cut", "to switch over", func(g harness.Group) bool { return g.Current == "b" })
	switched := time.Now()
	t.Logf("FIGURES source_partial after %v, switchover after %v", reported.Round(time.Second), switched.Sub(began).Round(time.Second))
	if reason := cut.Switchovers[len(cut.Switchovers)-1].Reason; reason != "partial" {
		t.Errorf("group cut switched over for %s", reason)
	}

	r.CommandUntilDone("source", "promote", "cloud", "b")
	r.WaitCurrent("cloud", "b")
	r.exporter.set("cloud", func(_ *http.Request, _ string, target int) (string, bool) {
		return fmt.Sprintf("cloud_bytes %d %d\n", target+1, oldTime.UnixMilli()), true
	})
	r.waitProblem("sources_differ", "group shards", "its own group, with highlander_group")
	r.waitProblem("sources_differ", "group db", "label")
	r.exporter.set("cut", nil)
	a.discover("discovery", numbers(0, 20))
	r.waitScrapes(a, 2, "cut")

	o := r.finish(began, b, a)
	for _, job := range []string{"cut", "timeouts", "only", "discovery", "shards", jobSites} {
		o.expectWhole(job)
	}
	for name, stored := range o.storages {
		o.expectViewOfBetterServer(name, stored, switched.UnixMilli())
		o.expectOldTimesAndNoOldAlerts(name, stored)
		o.expectNothingTwice(name, stored)
	}
}

func jobsOf(server string) []job {
	all, half := numbers(0, 20), numbers(0, 10)
	var rename []harness.Map
	if server == "b" {
		half = numbers(10, 20)
		rename = []harness.Map{{"source_labels": []string{"__name__"}, "regex": "clock_total", "target_label": "__name__", "replacement": "renamed_total"}}
	}
	return []job{
		{name: "cut", targets: all},
		{name: "timeouts", targets: all},
		{name: "only", targets: all},
		{name: "discovery", targets: all},
		{name: "cloud", targets: numbers(0, 4)},
		{name: "renamed", targets: numbers(0, 4), relabel: rename},
		{name: "label", targets: numbers(0, 4), relabel: []harness.Map{{"target_label": "replica", "replacement": server}}},
		// As the Operator with two shards: the URL names one group, and labels name the sources.
		{name: "shards", targets: half, query: "highlander_group=shards"},
		// Labels name the group too. The exporter has a label `cluster` of its own, which is the same at both sites.
		{name: jobSites, targets: half, query: "named=by-labels"},
	}
}

// timeOutSometimes lets every fourth scrape of five targets by one server hang.
func timeOutSometimes(slow string) fault {
	var scrapes [5]atomic.Int32
	return func(r *http.Request, server string, target int) (string, bool) {
		if server != slow || target >= len(scrapes) || (int(scrapes[target].Add(1))+target)%4 != 0 {
			return "", true
		}
		<-r.Context().Done()
		return "", false
	}
}

// flagFor raises an alert in one server for a few scrapes.
func flagFor(flagged string, scrapes int32) fault {
	var done atomic.Int32
	return func(_ *http.Request, server string, target int) (string, bool) {
		if server == flagged && target == 0 && done.Add(1) <= scrapes {
			return "flag 1\n", true
		}
		return "", true
	}
}

// expectViewOfBetterServer requires that the recording rule and the alert are those of b after the switchover.
func (o outcome) expectViewOfBetterServer(name string, stored database, switched int64) {
	const alert, rule = `alertname="TargetDown"`, `__name__="job:up:sum",job="cut"`
	if o.servers["a"].count(switched, math.MaxInt64, alert) == 0 {
		o.t.Error("a has no false alert")
	}
	if o.hasFlaw("b", "cut") {
		o.t.Log("THE MACHINE WAS TOO SLOW: b has failed a scrape too")
		return
	}
	if n := stored.count(switched, math.MaxInt64, alert); n > 0 {
		o.t.Errorf("%s has %d samples of a's false alert after the switchover", name, n)
	}
	isWrong := func(s sample) bool { return s.time > switched && s.time < o.until && s.value != 20 }
	if stored.count(switched, o.until, rule) == 0 || slices.ContainsFunc(stored[rule], isWrong) {
		o.t.Errorf("%s has the recorded values %v, want 20 after %d", name, stored[rule], switched)
	}
}

func (o outcome) expectOldTimesAndNoOldAlerts(name string, stored database) {
	if n := stored.count(0, o.from, `__name__="cloud_bytes"`); n < 4 {
		o.t.Errorf("%s has %d samples with old timestamps, want those of 4 series", name, n)
	}
	const alert = `alertname="Flagged"`
	if had, has := o.servers["b"].count(0, o.until, alert), stored.count(0, o.until, alert); had == 0 || has > 0 {
		o.t.Errorf("b had %d samples of an alert of its own, and %s has %d; want some and none", had, name, has)
	}
}

// expectNothingTwice requires that the series which b only names differently are not stored.
func (o outcome) expectNothingTwice(name string, stored database) {
	for job, ofB := range map[string]string{"label": `replica="b"`, "renamed": `__name__="renamed_total"`} {
		had, has := o.servers["b"].count(o.from, o.until, ofB), stored.count(o.from, o.until, ofB)
		if had == 0 || has > 0 && !o.hasFlaw("a", job) {
			o.t.Errorf("b has %d samples with %s, and %s has %d; want some and none", had, ofB, name, has)
		}
	}
}
