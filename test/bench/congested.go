package main

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/faults"
	"github.com/highlander-io/highlander/test/harness"
)

// congestedOptions are the flags of the scenario congested.
type congestedOptions struct {
	rows    string
	lasting time.Duration
	links   int
}

func (o *congestedOptions) defineFlags() {
	flag.StringVar(&o.rows, "congested.rows", "upload,small,delay,cold,narrow,thin", "which congested links to measure")
	flag.DurationVar(&o.lasting, "congested.lasting", 4*time.Minute, "how long the link is congested")
	flag.IntVar(&o.links, "congested.links", 6, "on how many links vmagent and newest_first run beside an upload")
}

// congestedRow is a link on which packets wait in a long queue.
type congestedRow struct {
	title      string
	link       faults.Link
	hasUpload  bool          // another TCP connection keeps the queue full
	startsIdle bool          // the first scrape crosses the link before it is congested
	backlog    time.Duration // if set, there are no live samples
	series     int           // of the live samples; zero: seriesPerRequest
	// aim is the share of vmagent's samples that newest_first must deliver, as a mean of several links. Zero: none.
	aim float64
}

var modem = faults.Link{BytesPerSecond: 125_000, Delay: 20 * time.Millisecond, Buffer: 11 * time.Second}

var congestedRows = map[string]congestedRow{
	"upload": {
		title: "live samples beside an upload that fills a queue of 11 s, at 1 Mbit/s", hasUpload: true, startsIdle: true,
		link: modem, aim: 0.95,
	},
	"small": {
		title: "100 live series beside such an upload", hasUpload: true, startsIdle: true, series: 100,
		link: modem,
	},
	"delay": {
		title: "live samples after the round trip has risen to 11 s", startsIdle: true,
		link: faults.Link{Delay: 5500 * time.Millisecond},
	},
	"cold": {
		title: "live samples with a round trip of 11 s from the start",
		link:  faults.Link{Delay: 5500 * time.Millisecond},
	},
	"narrow": {
		title: "live samples over 64 kbit/s and 700 ms, with a queue of 10 s", startsIdle: true,
		link: faults.Link{BytesPerSecond: 8000, Delay: 350 * time.Millisecond, Buffer: 10 * time.Second},
	},
	"thin": {
		title: "a backlog over 128 kbit/s and 700 ms, with a queue of 2 s", backlog: 3 * time.Hour,
		link: faults.Link{BytesPerSecond: 16_000, Delay: 350 * time.Millisecond, Buffer: 2 * time.Second},
	},
}

// The senders of the scenario congested, besides lastRelease. Those that are named after an encoding are highlander.
const (
	byVMAgent, byVMAgentSnappy  = "vmagent", "vmagent, snappy"
	byZstd, bySnappy, byCompact = "zstd", "snappy", "compact"
	bySnappyWindow              = "snappy, window"
	byNewestFirst               = "newest_first"
	byTwoShards                 = "max_shards: 2"
)

func (row congestedRow) senders(o options) []string {
	switch {
	case o.programs != "":
		return strings.Split(o.programs, ";")
	case row.backlog > 0:
		return []string{byTwoShards, byZstd, byVMAgent, lastRelease}
	}
	return []string{byVMAgent, byVMAgentSnappy, byZstd, byNewestFirst, bySnappy, bySnappyWindow, byCompact, lastRelease}
}

// measureCongestedLink counts the samples that reach VictoriaMetrics over TLS. All cells run at once.
func measureCongestedLink(s *harness.Stage, o options) {
	if !hasNamespaces("congested") {
		return
	}
	harness.Binary(s)
	harness.ReleaseBinary(s, lastReleaseCommit)
	var done sync.WaitGroup
	for name := range strings.SplitSeq(o.congested.rows, ",") {
		if row, isKnown := congestedRows[name]; isKnown {
			done.Go(func() { row.measure(s, o) })
		} else {
			s.Errorf("unknown row %q: want upload, small, delay, cold, narrow or thin", name)
		}
	}
	done.Wait()
}

func (row congestedRow) measure(s *harness.Stage, o options) {
	load := newLinkLoad(seriesPerRequest, row.backlog, o.congested.lasting)
	if row.backlog > 0 {
		load.live = nil
	}
	if row.series > 0 {
		for i, body := range load.live {
			load.live[i] = firstSeries(s, body, row.series)
		}
	}
	senders := row.senders(o)
	isCompared := row.aim > 0 && slices.Contains(senders, byVMAgent) && slices.Contains(senders, byNewestFirst)
	if isCompared { // which packets a full queue drops is chance, so one link says little
		senders = append(senders, slices.Repeat([]string{byVMAgent, byNewestFirst}, max(o.congested.links-1, 0))...)
	}
	cells, codes := make([]congestedCell, len(senders)), make([]int, len(senders))
	var done sync.WaitGroup
	for i, sender := range senders {
		done.Go(func() {
			codes[i] = harness.OnStage(func(s *harness.Stage) {
				cells[i] = startCongestedRun(s, sender, o.congestion).measure(row, load, o.congested.lasting)
			})
		})
	}
	done.Wait()
	report := fmt.Sprintf("%s; %d samples, %v:\n",
		row.title, (len(load.backlog)+len(load.live))*cmp.Or(row.series, seriesPerRequest), o.congested.lasting)
	for i, c := range cells {
		report += fmt.Sprintf("  %-16s %7d stored, %.2f of the first line; %7d a minute later; %2d connections%s\n",
			senders[i], c.stored, float64(c.stored)/float64(cells[0].stored), c.storedLater, c.connections, c.failures)
	}
	if isCompared {
		report += describeMeanShare(senders, cells, row.aim)
	}
	fmt.Print(report)
	if slices.Max(codes) != 0 {
		s.Errorf("congested failed")
	}
}

// describeMeanShare compares the samples that newest_first and vmagent have delivered on all their links.
func describeMeanShare(senders []string, cells []congestedCell, aim float64) string {
	stored, later, links := map[string]float64{}, map[string]float64{}, map[string]int{}
	for i, sender := range senders {
		stored[sender] += float64(cells[i].stored)
		later[sender] += float64(cells[i].storedLater)
		links[sender]++
	}
	return fmt.Sprintf("  %s against %s, mean of %d links: %.2f; a minute later %.2f, aim %.2f\n", byNewestFirst, byVMAgent,
		links[byNewestFirst], stored[byNewestFirst]/stored[byVMAgent], later[byNewestFirst]/later[byVMAgent], aim)
}

// firstSeries returns a request with only the first n series of another.
func firstSeries(s *harness.Stage, body []byte, n int) []byte {
	var request prompb.WriteRequest
	expect.NoError(s, request.Unmarshal(expect.Value(snappy.Decode(nil, body))))
	request.Timeseries = request.Timeseries[:n]
	return snappy.Encode(nil, expect.Value(request.Marshal()))
}
