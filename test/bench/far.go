package main

import (
	"bytes"
	"fmt"
	"time"

	"github.com/golang/snappy"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	farPace    = 100 // requests of 2000 samples a second
	farLatency = 100 * time.Millisecond
	// refusedPods is the job label of the series that the sink refuses: one of eleven.
	refusedPods = "kubernetes-pods-7"
)

// measureFarStorage measures 200,000 samples a second to a sink that answers after 100 ms.
func measureFarStorage(s *harness.Stage, o options) {
	fmt.Println("sink answers after 100 ms:")
	measureDelay(s, o, func(to *sink) { to.latency = farLatency })
}

// measureRefusedSeries measures 200,000 samples a second to a sink that answers after 50 ms and refuses some series.
func measureRefusedSeries(s *harness.Stage, o options) {
	fmt.Println("sink answers after 50 ms, refuses one job of 11:")
	measureDelay(s, o, func(to *sink) { to.latency, to.refuses = farLatency/2, refusedPods })
}

// measureOutage measures 200,000 samples a second to a sink that is down at first, and how fast the backlog is delivered.
func measureOutage(s *harness.Stage, o options) {
	fmt.Printf("sink takes nothing for %v, then answers after 100 ms (aim: catch up 5 times as fast as samples come):\n", o.outage)
	measureDelay(s, o, func(to *sink) {
		to.latency = farLatency
		to.refuse(true)
		time.AfterFunc(o.outage, func() { to.refuse(false) })
	})
}

// measureDelay sends samples through vmagent, and then through one highlander node, to a sink that the function program makes slow. It
// prints how late samples arrive, and the CPU time for each sample.
func measureDelay(s *harness.Stage, o options, program func(*sink)) {
	fmt.Printf("  %d series\n", o.series)
	for _, c := range o.chosen(competitors()[:2]) {
		code := harness.OnStage(func(s *harness.Stage) {
			to := newSink(s)
			to.counting = true
			sys := c.start(s, to)
			t := newTraffic("", 3000).withSeries(o.series)
			before := cpuSeconds(s, sys.processes)
			n := farPace * o.far
			to.arrivals = &arrivals{first: t.start, began: time.Now(), sent: make([]time.Time, n)}
			program(to)
			sendRequests(s, sys.write+sourceAQuery, o.connections, n, farPace, func(i int) []byte {
				to.arrivals.sent[i] = time.Now()
				return t.body(i)
			})
			expect.Eventually(s, "the sink to be left alone", func() error {
				to.mu.Lock()
				defer to.mu.Unlock()
				return errorUnless(time.Since(to.last) > 2*time.Second, "the last request came %v ago", time.Since(to.last))
			})
			to.mu.Lock()
			defer to.mu.Unlock()
			samples := float64(n * seriesPerRequest)
			fmt.Printf("  %-12s %s; %4d requests, %4d refused; %5.1f bytes and %.3f µs CPU a sample; peak RSS %d MiB\n",
				c.name, to.arrivals, to.requests, to.refused, float64(to.bytes)/samples,
				(cpuSeconds(s, sys.processes)-before)*1e6/samples, peakRSS(s, sys.processes)>>20)
		})
		if code != 0 {
			s.Fatalf("%s failed", c.name)
		}
	}
}

// arrivals records how late samples arrive at the sink. The samples of each request are one millisecond newer than those of the request
// before, so a timestamp tells the number of the request.
type arrivals struct {
	first int64 // timestamp of the first request
	began time.Time
	sent  []time.Time // by request, when it was sent

	taken    time.Time // when the sink took its first request
	looked   time.Time
	worst    time.Duration // the longest delay after the backlog was delivered
	caughtUp time.Time
}

// lookEvery is the time between two requests that the sink decodes. Decoding all would take too much CPU time.
const lookEvery = 250 * time.Millisecond

// record decodes a request, and notes how late its newest sample is.
func (a *arrivals) record(body []byte) {
	if a.taken.IsZero() {
		a.taken = time.Now()
	}
	raw, err := snappy.Decode(nil, body)
	if err != nil {
		return
	}
	var request wire.Request
	if err := request.Index(raw); err != nil {
		return
	}
	late := time.Since(a.sent[request.Counts.MaxTime-a.first]) // the time until the sink answers does not count
	if a.caughtUp.IsZero() && late < 2*time.Second {
		a.caughtUp = time.Now()
	}
	if !a.caughtUp.IsZero() {
		a.worst = max(a.worst, late)
	}
}

func (a *arrivals) String() string {
	if a.caughtUp.IsZero() {
		return "never caught up"
	}
	text := fmt.Sprintf("up to %4.1f s late", a.worst.Seconds())
	if took := a.caughtUp.Sub(a.taken).Seconds(); took > 1 {
		text = fmt.Sprintf("caught up in %.1f s, %.1f times as fast as samples came; then %s", took, a.caughtUp.Sub(a.began).Seconds()/took, text)
	}
	return text
}

// holdsRefused says whether a request has a series that the sink refuses.
func (k *sink) holdsRefused(body []byte) bool {
	raw, err := snappy.Decode(nil, body)
	return err != nil || bytes.Contains(raw, []byte(k.refuses))
}
