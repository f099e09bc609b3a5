package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var (
	millionSeries = flag.Int("million.series", 1_000_000, "series of the pair in the scenario million")
	millionShards = flag.Int("million.shards", 1, "shards of its servers")
	millionFlight = flag.Int("million.in-flight", 1, "requests that each has in flight; with one, a response may take only 30 ms")
	millionMemory = flag.Int("million.memory", 5120, "memory limit of its nodes, in MiB")
	millionOutage = flag.Duration("million.outage", 25*checkedInterval, "how long its link is down")
	millionPaths  = flag.Bool("million.paths", false, "its servers write to every node")
)

// topAfter is when the log has the two minutes that `top` compares.
const topAfter = 150 * time.Second

// millionRun is a large pair that writes to three nodes, whose storage is behind a thin link.
type millionRun struct {
	s       *harness.Stage
	site    *checkedSite
	sink    *checkedSink
	cluster *harness.Cluster
	servers [2][]*writer                       // each has one for each path
	scrapes atomic.Int64                       // after which the servers end
	begun   [checkedScrapesMax + 1]atomic.Bool // the scrapes that a server has reached
	running sync.WaitGroup
}

// measureMillion takes a large pair through an outage, `top`, the catch-up beside vmagent, a deadline and the death of the
// leader, in real time. The storage checks every sample.
func measureMillion(s *harness.Stage, o options) {
	if *millionSeries < seriesPerRequest || *millionShards < 1 || *millionOutage < topAfter {
		s.Fatalf("want at least %d series, one shard and an outage of %v", seriesPerRequest, topAfter)
	}
	fmt.Printf("a pair with %d series every %v, %d shards, paths: %t; three nodes with %d MiB; 20 Mbit/s:\n",
		*millionSeries, checkedInterval, *millionShards, *millionPaths, *millionMemory)
	onOwnStage(s, func(s *harness.Stage) {
		r := newMillionRun(s)
		ctx, stop := context.WithCancel(context.Background())
		defer r.running.Wait()
		defer stop()
		r.startPair(ctx)
		catchUp := r.catchUp
		if len(o.chosen([]competitor{{name: "vmagent"}})) > 0 {
			catchUp = r.startVMAgent(ctx)
		}
		time.Sleep(topAfter)
		r.runTop()
		closePage := r.openPage(ctx)
		time.Sleep(time.Until(r.site.start.Add(*millionOutage)))
		r.report("outage of %v: the longest wait of a write %.1f s", *millionOutage, r.takeLongestWait().Seconds())
		catchUp()
		r.weighDeadline()
		closePage()
		r.killLeader()
		r.finish()
	})
}

func newMillionRun(s *harness.Stage) *millionRun {
	r := &millionRun{s: s, site: newCheckedSite(*millionSeries)}
	r.sink = startCheckedSink(s, r.site)
	destination := harness.Map{
		"name": "sink", "url": r.sink.url(), "out_of_order_time_window": outOfOrderWindow.String(),
		"queue_config": harness.Map{"batch_send_deadline": benchDeadline.String()},
	}
	r.cluster = harness.NewCluster(s, 3, destination)
	for _, n := range r.cluster.Nodes {
		limitMemory(n, *millionMemory)
	}
	r.cluster.Start().WaitReady()
	r.scrapes.Store(checkedScrapesMax)
	r.site.start = time.Now()
	return r
}

func (r *millionRun) report(format string, values ...any) {
	rss := peakRSS(r.s, []*harness.Process{r.cluster.Leader().Process})
	fmt.Printf("  %s; the leader has had up to %d MiB\n", fmt.Sprintf(format, values...), rss>>20)
	scraped := min(float64(time.Since(r.site.start))/float64(checkedInterval), float64(r.scrapes.Load()))
	if behind := scraped - float64(r.cluster.Destination("sink").Samples.Accepted)/float64(len(r.site.series)); behind > 1 {
		fmt.Printf("    the servers are %.0f scrapes behind; on a busy machine, the times above mean little\n", behind)
	}
	printProblems(r.cluster.Status())
}

func (r *millionRun) startPair(ctx context.Context) {
	for i, source := range []string{"a", "b"} {
		balanced := writerOf(r.cluster, "large", source)
		r.servers[i] = []*writer{balanced}
		if *millionPaths {
			r.servers[i] = nil
			for n, url := range balanced.urls {
				r.servers[i] = append(r.servers[i], &writer{urls: []string{url + "&highlander_path=" + r.cluster.Nodes[n].ID}})
			}
		}
		for _, w := range r.servers[i] {
			r.running.Go(func() { r.send(ctx, w, time.Duration(i)*standbyDelay) })
		}
	}
}

func (r *millionRun) send(ctx context.Context, to *writer, delay time.Duration) {
	// Requests in flight are neighbours within half a scrape, so they share no series.
	flight := make([]sync.WaitGroup, max(min(*millionFlight, len(r.site.series)/seriesPerRequest/2 / *millionShards), 1))
	sent := 0
	goesOn := func(scrape int) bool {
		r.begun[scrape].Store(true)
		return int64(scrape) < r.scrapes.Load()
	}
	for at, body := range r.site.requests(*millionShards, delay, goesOn) {
		if !sleepUntil(ctx, at) {
			return
		}
		place := &flight[sent%len(flight)]
		place.Wait()
		place.Go(func() { to.send(ctx, body) })
		sent++
	}
}

// takeLongestWait returns the longest wait of a server's write since the last call, on its best path.
func (r *millionRun) takeLongestWait() (longest time.Duration) {
	for _, paths := range r.servers {
		best := time.Duration(math.MaxInt64)
		for _, w := range paths {
			best = min(best, w.takeLongestWait())
		}
		longest = max(longest, best)
	}
	return longest
}

// startVMAgent gives a vmagent the samples of one server, and a link of its own. It returns catchUp for both programs.
func (r *millionRun) startVMAgent(ctx context.Context) (catchUp func()) {
	sink := startCheckedSink(r.s, r.site)
	process, url := harness.StartVMAgent(r.s, sink.url())
	ctx, stop := context.WithCancel(ctx)
	r.running.Go(func() { r.send(ctx, &writer{urls: []string{url}}, 0) })
	return func() {
		defer process.Kill()
		defer stop()
		sink.link.Up()
		sink.await(r.s, 1) // its pause between retries does not count
		describe := sink.measure()
		r.catchUp()
		fmt.Printf("  vmagent meanwhile: %s\n", describe())
	}
}

func (r *millionRun) catchUp() {
	r.sink.link.Up()
	r.sink.await(r.s, 1)
	describe := r.sink.measure()
	r.sink.await(r.s, int(*millionOutage/checkedInterval)*len(r.site.series))
	r.report("catching up: %s", describe())
}

func (r *millionRun) runTop() {
	var top struct {
		Total struct {
			Series    int  `json:"series"`
			NewSeries *int `json:"new_series"`
		} `json:"total"`
	}
	follower, extraCPU := r.watchFollower(1)
	began := time.Now()
	result := follower.Command("top", "-o", "json")
	if err := json.Unmarshal([]byte(result.Stdout), &top); err != nil { // the other steps do not depend on it
		r.s.Errorf("top has ended with status %d after %.0f s: %v\n%s", result.Code, time.Since(began).Seconds(), err, result.Stderr)
		return
	}
	if top.Total.NewSeries == nil {
		r.s.Errorf("top counts %d series, and does not know the new ones", top.Total.Series)
		return
	}
	r.report("top: %d series, %d new, in %.1f s, aim 20, with %.1f s of CPU time",
		top.Total.Series, *top.Total.NewSeries, time.Since(began).Seconds(), extraCPU())
	if all := len(r.site.series); max(all-top.Total.Series, top.Total.Series-all, *top.Total.NewSeries) > all/20 {
		r.s.Errorf("top is more than 5 %% off")
	}
}

// watchFollower returns a follower, and a function that says how many more seconds of CPU it has used since than the other.
func (r *millionRun) watchFollower(i int) (follower *harness.Node, extraCPU func() float64) {
	followers := r.cluster.Followers()
	difference := func() float64 {
		return cpuSeconds(r.s, []*harness.Process{followers[i].Process}) - cpuSeconds(r.s, []*harness.Process{followers[1-i].Process})
	}
	before := difference()
	return followers[i], func() float64 { return difference() - before }
}

// openPage keeps the status page of a follower open.
func (r *millionRun) openPage(ctx context.Context) (closePage func()) {
	follower, extraCPU := r.watchFollower(0)
	began := time.Now()
	ctx, stop := context.WithCancel(ctx)
	r.running.Go(func() {
		for sleepUntil(ctx, time.Now().Add(5*time.Second)) {
			if _, _, err := follower.Get("/"); err != nil {
				r.s.Errorf("status page: %v", err)
			}
		}
	})
	return func() {
		stop()
		fmt.Printf("  an open page: %.1f %% of a core, aim 5\n", 100*extraCPU()/time.Since(began).Seconds())
	}
}

// weighDeadline measures from one time at which all samples wait for the deadline to the next.
func (r *millionRun) weighDeadline() {
	r.awaitIdleLink()
	describe := r.sink.measure()
	r.sink.await(r.s, r.sink.counted().samples+len(r.site.series))
	r.awaitIdleLink()
	r.report("a deadline of %v: %s", benchDeadline, describe())
}

// awaitIdleLink waits until the cursor has passed all that is due.
func (r *millionRun) awaitIdleLink() {
	expect.EventuallyWithin(r.s, catchUpMax, "a backlog that is younger than the deadline", func() error {
		time.Sleep(time.Second)
		waiting := time.Duration(r.cluster.Destination("sink").Backlog.Samples) * checkedInterval / time.Duration(len(r.site.series))
		return errorUnless(waiting < benchDeadline-checkedInterval, "it is older")
	})
}

// killLeader does so while a window is being sent.
func (r *millionRun) killLeader() {
	r.sink.await(r.s, r.sink.counted().samples+2*len(r.site.series))
	r.takeLongestWait()
	leader := r.cluster.Leader()
	leader.Kill()
	time.Sleep(afterFault)
	r.report("the leader is killed: writes wait %.1f s", r.takeLongestWait().Seconds())
	leader.Start()
}

func (r *millionRun) finish() {
	scrapes := 1
	for scrapes < checkedScrapesMax && r.begun[scrapes-1].Load() {
		scrapes++
	}
	r.scrapes.Store(int64(scrapes))
	r.sink.checkAll(r.s, scrapes)
	r.report("at the storage, of %d scrapes: %+v", scrapes, r.sink.counted())
}
