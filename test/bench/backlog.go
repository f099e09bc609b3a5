package main

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// measureBacklog fills the log of a single node while the sink is down, and kills the node. It measures the time to the first
// acknowledgement after the restart, and the time to deliver the backlog. vmagent does the same from its own queue, twice: when the sink
// returns, and restarted while the sink is up, so that no pause between retries counts.
func measureBacklog(s *harness.Stage, o options) {
	code := harness.OnStage(func(s *harness.Stage) {
		to := newRefusingSink(s)
		n := startCluster(s, 1, to).Nodes[0]
		t := newTraffic("", 1000)
		requests := fillBacklog(s, n, t, o.connections, o.backlog)
		samples := float64(requests * seriesPerRequest)
		fmt.Printf("backlog of %d MiB: %d requests, %.0f samples\n", o.backlog>>20, requests, samples)

		n.Kill()
		started := time.Now()
		n.Start()
		sendUntilTaken(s, n.WriteURL(), t.body(requests))
		fmt.Printf("restart: first acknowledgement after %.2f s (aim 3)\n", time.Since(started).Seconds())

		ours := to.drain(s, n.Process, func() error {
			status, err := n.Status()
			if err != nil {
				return err
			}
			d, _ := status.Destination("sink")
			return errorUnless(d.Backlog.Samples == 0, "%d samples left", d.Backlog.Samples)
		})
		ours.print("highlander", samples)
		n.Stop()

		asIs := drainVMAgent(s, o, t, requests, false)
		asIs.print("vmagent", samples)
		restarted := drainVMAgent(s, o, t, requests, true)
		restarted.print("vmagent, restarted", samples)
		fmt.Printf("drained after the return of the sink, vmagent's time by ours: %.1f (aim 5); rate once it flows, ours by vmagent's: %.1f\n\n",
			asIs.sinceUp/ours.sinceUp, restarted.flowing/ours.flowing)
	})
	if code != 0 {
		s.Fatalf("backlog failed")
	}
}

// newRefusingSink starts a sink that refuses all requests at first, and only counts their bytes later.
func newRefusingSink(s *harness.Stage) *sink {
	to := newSink(s)
	to.counting = true
	to.refuse(true)
	return to
}

// drainResult holds the figures of delivering a backlog.
type drainResult struct {
	sinceUp  float64 // seconds from the moment the sink was up again to its last request
	flowing  float64 // seconds from its first request to its last
	bytes    int64
	requests int
	cpu      float64 // seconds of CPU time
	rss      int64   // largest resident memory in bytes
}

func (d drainResult) print(name string, samples float64) {
	fmt.Printf("drain by %-19s %6.1f s after the sink is up; %9.0f samples/s once it flows, %5.0f MB/s in %d requests; %.3f µs CPU a sample; peak RSS %d MiB\n",
		name+":", d.sinceUp, samples/d.flowing, float64(d.bytes)/1e6/d.flowing, d.requests, d.cpu*1e6/samples, d.rss>>20)
}

// drain lets the sink take all requests, and waits until check finds no backlog.
func (k *sink) drain(s *harness.Stage, p *harness.Process, check func() error) drainResult {
	processes := []*harness.Process{p}
	before, up := cpuSeconds(s, processes), time.Now()
	k.refuse(false)
	expect.EventuallyWithin(s, 20*time.Minute, "an empty backlog of "+p.Name, check)
	k.mu.Lock()
	defer k.mu.Unlock()
	return drainResult{
		sinceUp: k.last.Sub(up).Seconds(), flowing: k.last.Sub(k.first).Seconds(),
		bytes: k.bytes, requests: k.requests,
		cpu: cpuSeconds(s, processes) - before, rss: peakRSS(s, processes),
	}
}

// drainVMAgent lets vmagent collect requests while the sink refuses them, and measures how it delivers them.
func drainVMAgent(s *harness.Stage, o options, t *traffic, requests int, restart bool) drainResult {
	to := newRefusingSink(s)
	dir := s.TempDir()
	p, write := harness.StartVMAgent(s, to.url(), "-remoteWrite.tmpDataPath="+dir)
	sendRequests(s, write, o.connections, requests, 0, t.body)
	if restart {
		_ = p.Signal(syscall.SIGTERM)
		if _, err := p.WaitExit(expect.Patience); err != nil {
			s.Fatal(err)
		}
		p, write = harness.StartVMAgent(s, to.url(), "-remoteWrite.tmpDataPath="+dir)
	}
	metrics := strings.TrimSuffix(write, "/api/v1/write") + "/metrics"
	return to.drain(s, p, func() error {
		left, err := pendingBytes(metrics)
		if err == nil && left > 0 {
			err = fmt.Errorf("%.0f bytes left", left)
		}
		return err
	})
}

// pendingBytes reads from vmagent's metrics how many bytes it has not sent yet.
func pendingBytes(address string) (float64, error) {
	resp, err := http.Get(address)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	body, err := readAll(resp.Body)
	if err != nil {
		return 0, err
	}
	var sum float64
	found := false
	for line := range strings.Lines(body) {
		if !strings.HasPrefix(line, "vmagent_remotewrite_pending_data_bytes") {
			continue
		}
		v, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' ')+1:]), 64)
		if err != nil {
			return 0, err
		}
		sum, found = sum+v, true
	}
	if !found {
		return 0, fmt.Errorf("no vmagent_remotewrite_pending_data_bytes in %d bytes of metrics", len(body))
	}
	return sum, nil
}

// measureJoiner fills the logs of three nodes while the sink is down. Then it gives one node an empty disk, and measures the time until
// that node votes again.
func measureJoiner(s *harness.Stage, o options) {
	code := harness.OnStage(func(s *harness.Stage) {
		c := startCluster(s, 3, newRefusingSink(s))
		fillBacklog(s, c.Leader(), newTraffic("", 2000), o.connections, o.joiner)
		n := c.Followers()[0]
		n.Kill()
		n.Wipe()
		leader := c.Leader()
		status, err := leader.Status()
		expect.NoError(s, err)
		want := status.Storage.LastIndex
		started := time.Now()
		n.Start()
		expect.EventuallyWithin(s, 20*time.Minute, "the joiner's vote", func() error {
			status, err := leader.Status()
			if err != nil {
				return err
			}
			for _, m := range status.Cluster.Nodes {
				if m.ID == n.ID && m.Voter && m.AppliedIndex >= want {
					return nil
				}
			}
			return fmt.Errorf("members %+v", status.Cluster.Nodes)
		})
		seconds := time.Since(started).Seconds()
		fmt.Printf("joiner: %d MiB of backlog in %.1f s, %.0f MB/s; peak RSS of the joiner %d MiB, of the leader %d MiB\n\n",
			o.joiner>>20, seconds, float64(o.joiner)/1e6/seconds, peakRSS(s, []*harness.Process{n.Process})>>20, peakRSS(s, []*harness.Process{leader.Process})>>20)
	})
	if code != 0 {
		s.Fatalf("joiner failed")
	}
}

// fillBacklog writes requests until a node's backlog has this number of bytes. It returns the number of requests.
func fillBacklog(s *harness.Stage, n *harness.Node, t *traffic, connections int, bytes int64) int {
	const step = 500
	done := 0
	for {
		sendRequests(s, n.WriteURL()+sourceAQuery, connections, step, 0, func(i int) []byte { return t.body(done + i) })
		done += step
		status, err := n.Status()
		expect.NoError(s, err)
		if d, _ := status.Destination("sink"); int64(d.Backlog.Bytes) >= bytes {
			return done
		}
	}
}

func errorUnless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}
