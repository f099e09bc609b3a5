package main

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	smallPairs    = 1000
	smallSeries   = 10
	smallInterval = 5 * time.Second
	// The current source of every second pair dies after diesAfter scrapes. The others send smallScrapes.
	diesAfter, smallScrapes = 5, 12
)

// responses are the times and failures of many writes.
type responses struct {
	mu     sync.Mutex
	waited []time.Duration
	failed int
}

// measureManyPairs lets half of many small pairs switch over at the same time, on three nodes.
func measureManyPairs(s *harness.Stage, _ options) {
	to := newSink(s)
	c := startCluster(s, 3, to)
	write, start := c.Leader().WriteURL(), time.Now()
	var all sync.WaitGroup
	var r responses
	for pair := range smallPairs {
		first := start.Add(time.Duration(pair) * smallInterval / smallPairs / 5)
		scrapes := smallScrapes
		if pair%2 == 0 {
			scrapes = diesAfter
		}
		all.Go(func() { r.sendSmall(s, write, pair, "a", first, scrapes) })
		all.Go(func() { r.sendSmall(s, write, pair, "b", first.Add(smallInterval/2), smallScrapes) })
	}
	all.Wait()
	c.WaitDrained("sink")
	switched := 0
	for _, g := range c.Status().Groups {
		switched += len(g.Switchovers) - 1
	}
	slices.Sort(r.waited)
	fmt.Printf("%d pairs on three nodes, %d switchovers: %d of %d writes failed, aim 0; p99 %v, longest %v; largest gap %v at scrapes of %v\n\n",
		smallPairs, switched, r.failed, len(r.waited), r.waited[len(r.waited)*99/100].Round(time.Millisecond),
		r.waited[len(r.waited)-1].Round(time.Millisecond), largestGap(s, to), smallInterval)
}

func (r *responses) sendSmall(s *harness.Stage, write string, pair int, source string, first time.Time, scrapes int) {
	address := fmt.Sprintf("%s?highlander_group=g%d&highlander_source=%s", write, pair, source)
	for n := range scrapes {
		at := first.Add(time.Duration(n) * smallInterval)
		time.Sleep(time.Until(at))
		points := make([]harness.Point, smallSeries)
		for i := range points {
			points[i] = harness.NewPoint("__name__", fmt.Sprint("m", i), "job", fmt.Sprint("g", pair))
			points[i].Time = at.UnixMilli()
		}
		body, began := harness.EncodeV1(points), time.Now()
		err := sendOnce(address, body)
		r.mu.Lock()
		if r.waited = append(r.waited, time.Since(began)); err != nil {
			r.failed++
		}
		r.mu.Unlock()
		if err != nil {
			sendUntilTaken(s, address, body)
		}
	}
}

// largestGap returns the largest time between two samples of a series at the sink.
func largestGap(s *harness.Stage, to *sink) (gap time.Duration) {
	to.mu.Lock()
	defer to.mu.Unlock()
	times := map[string][]int64{}
	for _, body := range to.pending {
		raw, err := snappy.Decode(nil, body)
		expect.NoError(s, err)
		var req prompb.WriteRequest
		expect.NoError(s, req.Unmarshal(raw))
		for _, ts := range req.Timeseries {
			var name strings.Builder
			for _, l := range ts.Labels {
				name.WriteString(l.Value + "/")
			}
			for _, sample := range ts.Samples {
				times[name.String()] = append(times[name.String()], sample.Timestamp)
			}
		}
	}
	for _, list := range times {
		slices.Sort(list)
		for i := 1; i < len(list); i++ {
			gap = max(gap, time.Duration(list[i]-list[i-1])*time.Millisecond)
		}
	}
	return gap
}
