package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// untilCompressed is how long after the start of an outage highlander surely compresses its backlog.
const untilCompressed = 55 * time.Second

// outage has three programs whose storage is down, and that get the same requests.
type outage struct {
	shards       int
	own, release *harness.Node
	agentMetrics string

	// The bytes that a sample took in each round.
	ownBytes, releaseBytes, agentBytes []float64
	growth                             []float64 // of the own backlog in each round, in bytes a second
}

// backlogs are the sizes of the three backlogs at one moment.
type backlogs struct{ samples, own, release, agent float64 }

// measureDisk compares how fast the backlogs of one real server grow. The more shards the server has, the less the
// series of a request have in common.
func measureDisk(s *harness.Stage, o options) {
	onOwnStage(s, func(s *harness.Stage) {
		outages := []*outage{{shards: 1}, {shards: 4}, {shards: 16}}
		var queues []harness.Map
		for _, one := range outages {
			queues = append(queues, one.start(s))
		}
		startServer(s, 0, startExporters(s, serverSeries), queues...)
		time.Sleep(untilCompressed)
		for range o.rounds {
			var before []backlogs
			for _, one := range outages {
				before = append(before, one.read(s))
			}
			time.Sleep(*serversRound)
			for i, one := range outages {
				one.addRound(before[i], one.read(s))
			}
		}
		fmt.Println("bytes of backlog for a sample, against vmagent with zstd; aim 0.5 with one shard, and 0.65 with four:")
		for _, one := range outages {
			fmt.Printf("  %2d shards: %.1f, %s; %s: %.1f, %s; vmagent: %.1f\n", one.shards,
				medianOf(one.ownBytes), describeRatios(one.ownBytes, one.agentBytes), lastRelease,
				medianOf(one.releaseBytes), describeRatios(one.releaseBytes, one.agentBytes), medianOf(one.agentBytes))
			fmt.Printf("    the status' forecast of the time that is left, against the real growth: %.2f\n", one.checkForecast(s))
		}
	})
}

// start starts the programs, and returns the remote_write entry that feeds them.
func (o *outage) start(s *harness.Stage) harness.Map {
	down := newRefusingSink(s)
	o.own = startCluster(s, 1, down, func(c *harness.Cluster) { c.Set("storage", "max_bytes", "2GiB") }).Nodes[0]
	o.release = startCluster(s, 1, down, asRelease(s, lastReleaseCommit)).Nodes[0]
	_, write := harness.StartVMAgent(s, down.url())
	o.agentMetrics = metricsURL(write)
	urls := []string{o.own.WriteURL(), o.release.WriteURL(), write}
	return startRelay(s, fmt.Sprint("shards", o.shards), urls).queue(o.shards)
}

// metricsURL returns the URL of a program's own metrics, given the URL for its writes.
func metricsURL(write string) string { return strings.TrimSuffix(write, "/api/v1/write") + "/metrics" }

func (o *outage) read(s *harness.Stage) backlogs {
	own, err := o.own.Destination("sink")
	expect.NoError(s, err)
	release, err := o.release.Destination("sink")
	expect.NoError(s, err)
	agent, err := pendingBytes(o.agentMetrics)
	expect.NoError(s, err)
	return backlogs{float64(own.Backlog.Samples), float64(own.Backlog.Bytes), float64(release.Backlog.Bytes), agent}
}

func (o *outage) addRound(before, after backlogs) {
	samples := after.samples - before.samples
	o.growth = append(o.growth, (after.own-before.own)/serversRound.Seconds())
	o.ownBytes = append(o.ownBytes, (after.own-before.own)/samples)
	o.releaseBytes = append(o.releaseBytes, (after.release-before.release)/samples)
	o.agentBytes = append(o.agentBytes, (after.agent-before.agent)/samples)
}

// checkForecast divides the outage that the status says is still covered by the time until the log is really full.
func (o *outage) checkForecast(s *harness.Stage) float64 {
	var status struct {
		Storage struct {
			MaxBytes float64 `json:"max_bytes"`
			Covered  float64 `json:"outage_covered_seconds"`
		}
	}
	expect.NoError(s, json.Unmarshal([]byte(o.own.Must("status", "--output", "json")), &status))
	left := (status.Storage.MaxBytes - o.read(s).own) / medianOf(o.growth)
	return status.Storage.Covered / left
}
