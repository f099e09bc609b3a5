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

// burstRequests is how many full requests each server sends in a burst, one after the other.
const burstRequests = 2

// measureBurst compares the peak memory when the servers of many pairs send their backlogs at the same moment. A
// starved program runs for only a quarter of the time.
func measureBurst(s *harness.Stage, o options) {
	list := slices.DeleteFunc(deduplicators(s, o, groupInterval), func(c competitor) bool {
		return strings.HasPrefix(c.name, "three nodes") && o.programs == ""
	})
	t := newPairTraffic(*groupSeries, groupInterval)
	first := min(len(t.site.series), seriesPerRequest)
	start := time.Now().Add(-groupInterval - t.timeFor(first+burstRequests*seriesPerRequest))
	var bodies [][][]byte // by server
	for _, server := range t.servers(*groupCount, start) {
		own := [][]byte{server.nextBody(s, first)}
		for range burstRequests {
			own = append(own, server.nextBody(s, seriesPerRequest))
		}
		bodies = append(bodies, own)
	}
	for _, isStarved := range []bool{false, true} {
		fmt.Printf("a burst from %d pairs, starved of CPU: %t; peak RSS against %s:\n", *groupCount, isStarved, list[0].name)
		peaks, took := make([]float64, len(list)), make([]time.Duration, len(list))
		for i, c := range list {
			onOwnStage(s, func(s *harness.Stage) { peaks[i], took[i] = sendBurst(s, c, bodies, isStarved) })
		}
		for i, c := range list {
			fmt.Printf("  %-24s %.2f; %.0f MiB; accepted in %.1f s\n", c.name, peaks[i]/peaks[0], peaks[i], took[i].Seconds())
			if release := releaseOf(list, c); release >= 0 {
				fmt.Printf("    against %s: %.2f\n", lastRelease, peaks[i]/peaks[release])
			}
		}
	}
}

// sendBurst sends the first request of each server in turn, and then the other requests of all servers at once.
func sendBurst(s *harness.Stage, c competitor, bodies [][][]byte, isStarved bool) (peakMiB float64, took time.Duration) {
	to := newSink(s)
	to.counting = true
	sys := c.start(s, to)
	sendRequests(s, sys.write, 8, len(bodies), 0, func(i int) []byte { return bodies[i][0] })
	time.Sleep(time.Second) // for the tables of the pairs
	ctx, stop := context.WithCancel(context.Background())
	var starving, sending sync.WaitGroup
	if isStarved {
		starving.Go(func() { starve(ctx, s, sys.processes) })
	}
	began := time.Now()
	for _, own := range bodies {
		sending.Go(func() {
			for _, body := range own[1:] {
				sendWithBackoff(s, sys.write, body)
			}
		})
	}
	sending.Wait()
	took = time.Since(began)
	stop()
	starving.Wait()
	time.Sleep(2 * time.Second) // for the work that follows the responses
	return float64(peakRSS(s, sys.processes) >> 20), took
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
