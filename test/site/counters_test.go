package site

import (
	"encoding/json"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// counters are those of a group in the status document.
type counters struct {
	Standby struct {
		Sent, Stored, Covered, Pending int
		Withheld, Unexamined           map[string]int
	} `json:"standby_samples"`
	Throughput struct{ In, Out int }
}

// readCounters returns the counters of the trial's first group.
func (r *trial) readCounters() counters {
	text, err := harness.Get(r.Nodes[0].URL("/api/v1/status"))
	expect.NoError(r.t, err)
	var status struct{ Groups []counters }
	expect.NoError(r.t, json.Unmarshal([]byte(text), &status))
	if len(status.Groups) == 0 {
		r.t.Fatal("the status has no group")
	}
	return status.Groups[0]
}

func total(byReason map[string]int) (sum int) {
	for _, n := range byReason {
		sum += n
	}
	return sum
}

// checkCountersAddUp demands that each sample of a standby has one outcome.
func (r *trial) checkCountersAddUp() {
	c := r.readCounters().Standby
	if sum := c.Stored + c.Covered + total(c.Withheld) + total(c.Unexamined) + c.Pending; sum != c.Sent {
		r.t.Errorf("the outcomes add up to %d: %+v", sum, c)
	}
}

// countSent returns how many samples the server says that it has sent.
func (m *member) countSent() int {
	metrics, err := (&harness.Prometheus{Web: m.web}).Metrics()
	expect.NoError(m.t, err)
	return int(metrics.Sum("prometheus_remote_storage_samples_total") - metrics.Sum("prometheus_remote_storage_samples_retried_total"))
}

// checkStandbyIsCounted compares the group's count with b's own. b must have been the standby throughout, and goes on sending.
func (p *pair) checkStandbyIsCounted() {
	p.t.Helper()
	before := p.b.countSent()
	p.watchFor(30*time.Second, func() bool { return p.readCounters().Standby.Sent >= before })
	counted := p.readCounters().Standby.Sent
	after := p.b.countSent()
	p.report(before <= counted && counted <= after, "%d samples of the standby are counted; it has sent %d to %d", counted, before, after)
}

// everySampleIsCounted lets a miss some scrapes. Then both servers run out of targets, so that the counts are exact.
func everySampleIsCounted(p *pair) {
	began := p.start()
	p.watch(acquaintance)
	p.estate.cut(p.a.name, 3*fastInterval, webServers("old")[0])
	whole := period{began, p.watch(30 * time.Second)}
	p.checkProblemsAtMost(0)
	everything := p.selector("")
	series := len(p.evaluate(p.prometheus, everything, whole.until))
	p.b.forgetTargets()
	// A sample is counted when it leaves the standby buffer, about two minutes after it came.
	p.watchFor(problemDelay, func() bool { return p.readCounters().Standby.Pending == 0 })
	p.a.forgetTargets()
	p.watch(20 * time.Second)
	p.settle()

	p.checkEachInterval(p.selector("work_total", `instance="old-0"`), 1, whole, 1)
	samples, err := harness.CountSamples("http://"+p.prometheus, everything)
	expect.NoError(p.t, err)
	c := p.readCounters()
	filled := int(p.group().Source(p.b.name).Filled)
	for _, count := range []struct {
		what      string
		got, want int
	}{
		{"sent, against the standby's own count", c.Standby.Sent, p.b.countSent()},
		{"stored, against the fills", c.Standby.Stored, filled},
		{"pending", c.Standby.Pending, 0},
		{"in, against the servers' own counts", c.Throughput.In, p.a.countSent() + p.b.countSent()},
		{"out, against the storage's samples and a stale marker for each series", c.Throughput.Out, samples + series},
	} {
		p.report(count.got == count.want, "%s: %d; want %d", count.what, count.got, count.want)
	}
	p.report(filled > 0, "%d samples are filled; want some", filled)
	p.report(c.Standby.Covered >= c.Standby.Sent*9/10, "%d of %d samples are covered; want nearly all", c.Standby.Covered, c.Standby.Sent)
	p.checkMetricsShow(c)
}

// checkMetricsShow demands the same figures from the metrics as from the status. No sender may be sending.
func (r *trial) checkMetricsShow(c counters) {
	metrics, err := r.Nodes[0].Metrics()
	expect.NoError(r.t, err)
	for name, want := range map[string]int{
		"standby_samples_stored_total":     c.Standby.Stored,
		"standby_samples_covered_total":    c.Standby.Covered,
		"standby_samples_withheld_total":   total(c.Standby.Withheld),
		"standby_samples_unexamined_total": total(c.Standby.Unexamined),
		"standby_samples_pending":          c.Standby.Pending,
		"samples_in_total":                 c.Throughput.In,
		"samples_out_total":                c.Throughput.Out,
	} {
		if got := int(metrics.Sum("highlander_group_"+name, "group", trialGroup)); got != want {
			r.t.Errorf("highlander_group_%s is %d, and the status says %d", name, got, want)
		}
	}
}
