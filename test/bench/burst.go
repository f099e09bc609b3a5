package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// burstRequests is how many full requests each shard sends in a burst, one after the other.
const burstRequests = 2

// burstShape describes the senders of a burst.
type burstShape struct{ pairs, series, shards int }

// burstTraffic has the requests of all servers.
type burstTraffic struct {
	firstScrapes [][]byte
	byShard      [][][]byte
}

// burstResult is what a burst has cost one program.
type burstResult struct {
	peak          int64 // resident bytes
	cpuSeconds    float64
	took, longest time.Duration // until all requests were accepted, and the longest time for one, with its retries
}

// measureBurst compares the peak memory when the servers of many pairs send their backlogs at the same moment. A
// starved program runs for only a quarter of the time.
func measureBurst(s *harness.Stage, o options) {
	list := slices.DeleteFunc(deduplicators(s, o, groupInterval), func(c competitor) bool {
		return strings.HasPrefix(c.name, "three nodes") && o.programs == ""
	})
	for _, shape := range []burstShape{{*groupCount, *groupSeries, 1}, {pairs: 15, series: 20_000, shards: 10}} {
		traffic := shape.newTraffic(s)
		for _, isStarved := range []bool{false, true} {
			results, peaks := make([]burstResult, len(list)), make([]int64, len(list))
			for i, c := range list {
				onOwnStage(s, func(s *harness.Stage) { results[i] = sendBurst(s, c, traffic, isStarved) })
				peaks[i] = results[i].peak
			}
			fmt.Printf("a burst from %d pairs with %d series and %d shards, starved of CPU: %t\n",
				shape.pairs, shape.series, shape.shards, isStarved)
			for i, r := range results {
				fmt.Printf("  %-24s %d MiB; %.1f s of CPU; accepted in %.1f s, each request within %.1f s\n",
					list[i].name, r.peak>>20, r.cpuSeconds, r.took.Seconds(), r.longest.Seconds())
				printPeakRatios(list, i, peaks)
			}
		}
	}
}

func (b burstShape) newTraffic(s *harness.Stage) (all burstTraffic) {
	t := newPairTraffic(b.series, groupInterval)
	series := len(t.site.series)
	start := time.Now().Add(-groupInterval - t.timeFor(series+b.shards*burstRequests*seriesPerRequest))
	for _, server := range t.servers(b.pairs, start) {
		for server.sent < series {
			all.firstScrapes = append(all.firstScrapes, server.nextBody(s, min(series-server.sent, seriesPerRequest)))
		}
		shards := make([][][]byte, b.shards)
		for i := range b.shards * burstRequests {
			shards[i%b.shards] = append(shards[i%b.shards], server.nextBody(s, seriesPerRequest))
		}
		all.byShard = append(all.byShard, shards...)
	}
	return all
}

// sendBurst sends the first scrape of each server in turn, and then the other requests of all shards at once.
func sendBurst(s *harness.Stage, c competitor, traffic burstTraffic, isStarved bool) (r burstResult) {
	to := newSink(s)
	to.counting = true
	sys := c.start(s, to)
	sendRequests(s, sys.write, 8, len(traffic.firstScrapes), 0, func(i int) []byte { return traffic.firstScrapes[i] })
	time.Sleep(time.Second) // for the tables of the pairs
	ctx, stop := context.WithCancel(context.Background())
	var starving, sending sync.WaitGroup
	if isStarved {
		starving.Go(func() { starve(ctx, s, sys.processes) })
	}
	began, cpuBefore := time.Now(), cpuSeconds(s, sys.processes)
	longest := make([]time.Duration, len(traffic.byShard))
	for shard, bodies := range traffic.byShard {
		sending.Go(func() {
			for _, body := range bodies {
				sent := time.Now()
				sendWithBackoff(s, sys.write, body)
				longest[shard] = max(longest[shard], time.Since(sent))
			}
		})
	}
	sending.Wait()
	r.took, r.longest = time.Since(began), slices.Max(longest)
	stop()
	starving.Wait()
	time.Sleep(2 * time.Second) // for the work that follows the responses
	r.peak, r.cpuSeconds = peakRSS(s, sys.processes), cpuSeconds(s, sys.processes)-cpuBefore
	return r
}

// sendWithBackoff retries a request with Prometheus' default pauses, for about five minutes.
func sendWithBackoff(s *harness.Stage, address string, body []byte) {
	err := sendOnce(address, body)
	for n := 0; err != nil && n < 70; n++ {
		time.Sleep(min(30*time.Millisecond<<min(n, 8), 5*time.Second))
		err = sendOnce(address, body)
	}
	if err != nil {
		s.Errorf("no acknowledgement: %v", err)
	}
}

// starve stops processes for 75 ms of every 100 ms, as a CPU limit does, until ctx is done.
func starve(ctx context.Context, s *harness.Stage, processes []*harness.Process) {
	signal := func(signal syscall.Signal, pause time.Duration) {
		for _, p := range processes {
			expect.NoError(s, syscall.Kill(p.PID(), signal))
		}
		time.Sleep(pause)
	}
	for ctx.Err() == nil {
		signal(syscall.SIGSTOP, 75*time.Millisecond)
		signal(syscall.SIGCONT, 25*time.Millisecond)
	}
}
