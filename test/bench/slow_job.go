package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	slowInterval  = 5 * time.Minute
	usualInterval = 15 * time.Second
	usualTargets  = 30
	slowTargets   = 12
)

// measureSlowJob compares the standby buffer of a healthy pair with and without a job that is scraped every five minutes.
// It measures the third round of that job.
func measureSlowJob(s *harness.Stage, _ options) {
	runs := []struct {
		program     string
		slowTargets int
	}{{"", 0}, {"", slowTargets}, {harness.ReleaseBinary(s, lastReleaseCommit), slowTargets}}
	ctx, stop := context.WithCancel(context.Background())
	var servers sync.WaitGroup
	defer servers.Wait()
	defer stop()
	var nodes []*harness.Node
	start := time.Now().Add(10 * time.Second)
	for _, run := range runs {
		n, _ := startOneNode(s, func(n *harness.Node) { n.Program = run.program })
		nodes = append(nodes, n)
		for server, name := range []string{"a", "b"} {
			to := &writer{urls: []string{n.WriteURL() + "?highlander_group=bench&highlander_source=" + name}}
			servers.Go(func() { runMixedServer(ctx, start, server, run.slowTargets, to) })
		}
	}
	time.Sleep(time.Until(start.Add(2 * slowInterval)))
	sizes := make([][]float64, len(nodes))
	for range slowInterval / (5 * time.Second) {
		time.Sleep(5 * time.Second)
		for i, n := range nodes {
			sizes[i] = append(sizes[i], expect.Value(n.Metrics()).Sum("highlander_standby_buffer_bytes"))
		}
	}
	fmt.Printf("the standby buffer of a healthy pair with %d usual and %d slow targets:\n", usualTargets, slowTargets)
	for base, name := range map[int]string{0: "no slow job", 2: lastRelease} {
		fmt.Printf("  against %s: median %.2f, peak %.2f, aim 1.00\n", name,
			medianOf(sizes[1])/medianOf(sizes[base]), slices.Max(sizes[1])/slices.Max(sizes[base]))
	}
}

// runMixedServer sends the scrapes of each second in one request. The second server starts a round of the usual job later.
func runMixedServer(ctx context.Context, start time.Time, server, slow int, to *writer) {
	for second := server * int(usualInterval.Seconds()); sleepUntil(ctx, start.Add(time.Duration(second)*time.Second)); second++ {
		var points []harness.Point
		for target := range usualTargets + slow {
			job, interval := "usual", usualInterval
			if target >= usualTargets {
				job, interval = "slow", slowInterval
			}
			if seconds := uint64(interval.Seconds()); uint64(second)%seconds != randomOf(server, target, -1)%seconds {
				continue
			}
			for _, metric := range []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "up"} {
				p := harness.NewPoint("__name__", metric, "instance", fmt.Sprint("t", target), "job", job)
				p.Time = start.UnixMilli() + int64(second*1000-target)
				p.Value = 1
				points = append(points, p)
			}
		}
		if len(points) > 0 {
			to.send(ctx, harness.EncodeV1(points))
		}
	}
}
