package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// measureLastingPair lets a pair of sources write for minutes to three nodes with default settings. It prints failed requests, the memory
// of the nodes and the size of the standby buffer, which must not be in memory.
func measureLastingPair(s *harness.Stage, o options) {
	to := newSink(s)
	to.counting = true
	c := harness.NewCluster(s, 3, harness.Map{"name": "sink", "url": to.url()}).Start().WaitReady()
	pace := o.rate / seriesPerRequest
	requests := int(o.lasting.Seconds()) * pace
	var all sync.WaitGroup
	var mu sync.Mutex
	failures := map[string]int{}
	var took []time.Duration
	for i, name := range []string{"a", "b"} {
		t := newTraffic("", int64(i))
		t.start, t.step = time.Now().UnixMilli(), time.Second/time.Duration(pace)
		address := c.Leader().WriteURL() + "?highlander_group=bench&highlander_source=" + name
		all.Go(func() {
			runAtPace(o.connections, requests, pace, func(i int) {
				body, began := t.body(i), time.Now()
				for err := sendOnce(address, body); ; err = sendOnce(address, body) {
					mu.Lock()
					if err != nil {
						failures[name+": "+err.Error()]++
					} else {
						took = append(took, time.Since(began))
					}
					mu.Unlock()
					if err == nil || time.Since(began) > expect.Patience {
						return
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
	done := make(chan struct{})
	go func() { all.Wait(); close(done) }()
	fmt.Printf("%8s %24s %24s %24s\n", "", "resident MiB", "buffered MiB", "buffered requests")
	for start, running := time.Now(), true; running; {
		select {
		case <-done:
			running = false
		case <-time.After(15 * time.Second):
		}
		var rss, bytes, held []string
		for _, n := range c.Nodes {
			m, err := n.Metrics()
			expect.NoError(s, err)
			rss = append(rss, fmt.Sprint(resident(s, n.Process)>>20))
			bytes = append(bytes, fmt.Sprint(int64(m.Sum("highlander_standby_buffer_bytes"))>>20))
			held = append(held, fmt.Sprint(m.Sum("highlander_standby_buffer_requests")))
		}
		fmt.Printf("%8s %24s %24s %24s\n", time.Since(start).Round(time.Second), strings.Join(rss, " "), strings.Join(bytes, " "), strings.Join(held, " "))
	}
	slices.Sort(took)
	fmt.Printf("%d requests, p50 %v, p99 %v; failed: %v\n\n", len(took), took[len(took)/2], took[len(took)*99/100], failures)
}

// resident returns the resident memory of a process in bytes.
func resident(s *harness.Stage, p *harness.Process) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.PID()))
	expect.NoError(s, err)
	pages, err := strconv.ParseInt(strings.Fields(string(text))[1], 10, 64)
	expect.NoError(s, err)
	return pages * int64(os.Getpagesize())
}
