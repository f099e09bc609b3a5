package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var (
	letterCount = flag.Int("letters", 14_000, "dead letters in the scenario dead-letters")
	letterJobs  = flag.Int("letter-jobs", 40, "jobs that they belong to")
)

const (
	letterRoundTrip = 100 * time.Millisecond
	// letterPatience is how long a retry is watched. The time of a longer one is extrapolated.
	letterPatience = 3 * time.Minute
)

// letterRun is a node whose Prometheus is behind a gateway that at first refuses the series named "refused".
type letterRun struct {
	name    string
	node    *harness.Node
	storage *harness.Prometheus
	isFixed atomic.Bool
}

// measureDeadLetters exports dead letters, and then retries them over a long link.
func measureDeadLetters(s *harness.Stage, _ options) {
	onOwnStage(s, func(s *harness.Stage) {
		runs := []*letterRun{
			startLetterRun(s, "this build, with a window", "1d"), startLetterRun(s, "this build, no window", ""),
			startLetterRun(s, lastRelease+", with a window", "1d", asRelease(s, lastReleaseCommit)),
		}
		scrapes := *letterCount / *letterJobs
		start := time.Now().Add(-time.Duration(scrapes) * 5 * time.Second)
		inAll := func(do func(*letterRun)) {
			var all sync.WaitGroup
			for _, r := range runs {
				all.Go(func() { do(r) })
			}
			all.Wait()
		}
		fmt.Println("the node's CPU time for an export of dead letters; aim: the same per letter at any number:")
		inAll(func(r *letterRun) { r.makeLetters(s, start, 0, scrapes/10) })
		runs[2].export(s) // for all letters, it would take minutes
		runs[0].export(s)
		inAll(func(r *letterRun) { r.makeLetters(s, start, scrapes/10, scrapes) })
		runs[0].export(s)
		fmt.Printf("a retry of the dead letters of %d jobs at a round trip of %s; aim 180 s:\n", *letterJobs, letterRoundTrip)
		inAll(func(r *letterRun) { fmt.Printf("  %-26s %s\n", r.name, r.retry(s)) })
	})
}

func startLetterRun(s *harness.Stage, name, window string, changes ...func(*harness.Cluster)) *letterRun {
	r := &letterRun{name: name}
	r.storage = harness.StartPrometheus(s, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: window})
	refusing, forward := &sink{refuses: "refused"}, proxyTo(r.storage.Web)
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if !r.isFixed.Load() {
			refusing.ServeHTTP(w, request)
			return
		}
		time.Sleep(letterRoundTrip)
		forward.ServeHTTP(w, request)
	}))
	s.Cleanup(gateway.Close)
	r.node = startCluster(s, 1, &sink{address: gateway.Listener.Addr().String()}, changes...).Nodes[0]
	return r
}

// makeLetters sends one scrape at a time, so that each becomes one dead letter for each job.
func (r *letterRun) makeLetters(s *harness.Stage, start time.Time, from, to int) {
	for i := from; i < to; i++ {
		points := []harness.Point{harness.NewPoint("__name__", "accepted", "job", "healthy")}
		for job := range *letterJobs {
			points = append(points, harness.NewPoint("__name__", "refused", "job", fmt.Sprint("job", job)))
		}
		for j := range points {
			points[j].Time = start.Add(time.Duration(i) * 5 * time.Second).UnixMilli()
		}
		sendUntilTaken(s, r.node.WriteURL()+sourceAQuery, harness.EncodeV1(points))
		for deadline := time.Now().Add(expect.Patience); r.backlog(s) > 0 && time.Now().Before(deadline); {
			time.Sleep(letterRoundTrip)
		}
	}
}

func (r *letterRun) backlog(s *harness.Stage) int {
	d, err := r.node.Destination("sink")
	expect.NoError(s, err)
	return int(d.Backlog.Entries)
}

func (r *letterRun) command(s *harness.Stage, args ...string) string {
	out, err := r.node.OwnCommand(append([]string{"dead-letter"}, args...)...)
	expect.NoError(s, err)
	return out
}

func (r *letterRun) letters(s *harness.Stage) int {
	var list []struct{}
	expect.NoError(s, json.Unmarshal([]byte(r.command(s, "list", "--output", "json")), &list))
	return len(list)
}

func (r *letterRun) export(s *harness.Stage) {
	process, letters := []*harness.Process{r.node.Process}, r.letters(s)
	before := cpuSeconds(s, process)
	samples := strings.Count(r.command(s, "export"), "\n") - 1
	fmt.Printf("  %-26s %d letters with %d samples: %.0f µs for each letter\n",
		r.name, letters, samples, (cpuSeconds(s, process)-before)*1e6/float64(letters))
}

func (r *letterRun) retry(s *harness.Stage) string {
	letters := r.letters(s)
	r.isFixed.Store(true)
	start := time.Now()
	r.command(s, "retry", "--all")
	for r.backlog(s) > 0 && time.Since(start) < letterPatience {
		time.Sleep(5 * letterRoundTrip)
	}
	took, waiting := time.Since(start).Seconds(), r.backlog(s)
	if waiting > 0 {
		return fmt.Sprintf("%d letters in %.0f s, extrapolated from %d", letters,
			took*float64(letters)/float64(letters-waiting), letters-waiting)
	}
	stored, err := harness.CountSamples("http://"+r.storage.Web, "refused")
	expect.NoError(s, err)
	return fmt.Sprintf("%d letters in %.0f s; %d are left, %d samples are stored", letters, took, r.letters(s), stored)
}
