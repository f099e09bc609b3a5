package main

import (
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/faults"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	// flakyPatience is how long a sender may take to complete the storage after one outage.
	flakyPatience = 4 * time.Minute
	// outagePause is the time between the end of a catch-up and the next outage.
	outagePause = 20 * time.Second
	// liveSamples is more than the probes and tests of a sender amount to.
	liveSamples = 100
)

var flakyCases = flag.String("flaky.cases", "one,four,nine,newest_first,flaps", "which rows the scenario flaky has")

// flakyRow is a storage behind a link that drops all packets for a while. If the link is perfect, the storage responds
// with 503 instead.
type flakyRow struct {
	pairs         int // they share the series, and have one tenant
	storage       string
	isNewestFirst bool
	outages       []time.Duration
	link          faults.Link // while it is up
}

// flakyPrograms run in each row. The first is compared with the others.
var flakyPrograms = []string{"highlander", lastRelease, "vmagent"}

// The storages of the rows. Only VictoriaMetrics gets zstd.
const (
	withWindow       = "a storage with a window"
	withKnownWindow  = "a storage with a window, and out_of_order_time_window"
	withoutWindow    = "a storage without a window"
	victoriaWithZstd = "VictoriaMetrics, with zstd"
)

func flakyRows(s *harness.Stage, o linkOptions) (rows []flakyRow) {
	thin := faults.Link{Delay: o.link.RoundTrip / 2, BytesPerSecond: o.link.BytesPerSecond}
	lossy := thin
	lossy.Loss = 0.01
	for name := range strings.SplitSeq(*flakyCases, ",") {
		row := flakyRow{pairs: 1, outages: []time.Duration{2 * time.Minute}}
		links, storages := []faults.Link{{}, thin}, []string{withWindow}
		switch name {
		case "one":
			storages = []string{withWindow, withKnownWindow, victoriaWithZstd}
		case "four":
			row.pairs = 4
		case "nine":
			row.pairs = 9
		case "newest_first":
			row.isNewestFirst = true
			storages = []string{withKnownWindow}
		case "flaps":
			row.outages = []time.Duration{20 * time.Second, 3 * time.Minute, time.Minute}
			links, storages = []faults.Link{lossy}, []string{withWindow, withoutWindow}
		default:
			s.Fatalf("unknown case %q: want some of %s", name, flag.Lookup("flaky.cases").DefValue)
		}
		for _, row.link = range links {
			for _, row.storage = range storages {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// flakyRun is one program of a row, with a link and a storage of its own.
type flakyRun struct {
	s       *harness.Stage
	row     flakyRow
	program string
	wire    *faults.Wire
	sink    *windowSink
	process *harness.Process
	write   string

	// The totals of all catch-ups.
	bytes, samples float64
	took           []time.Duration
	untilLive      []time.Duration // until the storage had liveSamples samples from after the outage
	missing        int
}

// measureFlakyLink measures how real pairs' samples catch up after short outages. All programs run at once.
func measureFlakyLink(s *harness.Stage, o options) {
	if !hasNamespaces("flaky") {
		return
	}
	onOwnStage(s, func(s *harness.Stage) {
		var runs []*flakyRun
		sent := map[int]*windowSink{}       // by the number of pairs: what their first servers have sent
		urls := [2]map[int][]string{{}, {}} // by replica, and the number of pairs
		for _, row := range flakyRows(s, o.link) {
			if sent[row.pairs] == nil {
				sent[row.pairs] = newWindowSink(false)
				server := httptest.NewServer(sent[row.pairs])
				s.Cleanup(server.Close)
				urls[0][row.pairs] = []string{server.URL}
			}
			for _, program := range flakyPrograms {
				r := startFlakyRun(s, row, program, o.congestion)
				runs = append(runs, r)
				urls[0][row.pairs] = append(urls[0][row.pairs], r.write)
				if program != "vmagent" { // it gets one server, so it needs no deduplication
					urls[1][row.pairs] = append(urls[1][row.pairs], r.write)
				}
			}
		}
		startSmallPair(s, scrapeInterval, func(replica int) (queues []harness.Map) {
			for pairs, urls := range urls[replica] {
				queues = append(queues, queuesOfPairs(startRelay(s, fmt.Sprint("flaky-", pairs), urls), pairs)...)
			}
			return queues
		})
		var done sync.WaitGroup
		for _, r := range runs {
			done.Go(func() { r.flap(sent[r.row.pairs]) })
		}
		done.Wait()
		printFlakyRuns(runs)
	})
}

// queuesOfPairs returns the remote_write entries with which one server acts for several pairs. Each entry sends some of
// the targets under the name of its pair.
func queuesOfPairs(to *relay, pairs int) (queues []harness.Map) {
	if pairs == 1 {
		return []harness.Map{to.queue(1)}
	}
	for pair := range pairs {
		queue := to.queue(1)
		queue["write_relabel_configs"] = []harness.Map{
			{"action": "hashmod", "source_labels": []string{"instance"}, "modulus": pairs, "target_label": "prometheus"},
			{"action": "keep", "source_labels": []string{"prometheus"}, "regex": fmt.Sprint(pair)},
			{"target_label": "prometheus", "replacement": fmt.Sprint("monitoring/team-", pair)},
		}
		queues = append(queues, queue)
	}
	return queues
}

// smallPairSeries is the size of the pair at a remote site.
const smallPairSeries = 20_000

// startSmallPair starts two real servers, of which the first becomes the current source, and lets them warm up.
func startSmallPair(s *harness.Stage, interval time.Duration, queues func(replica int) []harness.Map) {
	targets := startExporters(s, smallPairSeries)
	for replica := range 2 {
		startServerWithInterval(s, replica, interval, targets, queues(replica)...)
		time.Sleep(2 * interval)
	}
}

func startFlakyRun(s *harness.Stage, row flakyRow, program, congestion string) *flakyRun {
	r := &flakyRun{s: s, row: row, program: program, wire: newNetwork(s, congestion, "site", "storage")}
	r.bringUp()
	r.sink = newWindowSink(row.storage == victoriaWithZstd)
	r.sink.isVictoria = row.storage == victoriaWithZstd
	r.sink.hasNoWindow = row.storage == withoutWindow
	site, url := r.wire.Space("site"), serveSink(s, r.wire.Space("storage"), r.sink)
	server := httptest.NewServer(proxyInto(site))
	s.Cleanup(server.Close)
	r.write = server.URL + "/api/v1/write"
	if program == "vmagent" {
		rules := filepath.Join(s.TempDir(), "relabel.yml")
		expect.NoError(s, os.WriteFile(rules, []byte("[{action: labeldrop, regex: prometheus_replica}]"), 0o644))
		r.process = startVMAgentIn(s, site, url, "-remoteWrite.relabelConfig="+rules)
		return r
	}
	destination := harness.Map{"name": "sink", "url": url, "newest_first": row.isNewestFirst}
	switch row.storage {
	case victoriaWithZstd:
		destination["compression"] = "zstd"
	case withKnownWindow:
		destination["out_of_order_time_window"] = outOfOrderWindow.String()
	}
	n := newNodeIn(s, site, destination)
	if program == lastRelease {
		n.Program = harness.ReleaseBinary(s, lastReleaseCommit)
	}
	r.process = n.Start().WaitReady().Process
	return r
}

func (r *flakyRun) bringUp() { r.wire.SetBetween([]string{"site"}, []string{"storage"}, r.row.link) }

// flap goes through the row's outages. After each, it waits until the storage has what the server had sent by then.
func (r *flakyRun) flap(sent *windowSink) {
	for _, outage := range r.row.outages {
		if r.row.link == (faults.Link{}) {
			r.sink.isDown.Store(true)
		} else {
			r.wire.Split("site")
		}
		time.Sleep(outage)
		r.sink.isDown.Store(false)
		r.bringUp()
		began, bytes, samples := time.Now(), wireBytes(r.s, r.process), r.sink.counted().samples
		var live sync.WaitGroup
		live.Go(func() { r.awaitLive(began) })
		until := began.Add(-2 * sendDeadline)
		want := sent.countBefore(until)
		// countBefore visits every series, which would slow down the sinks and links of this process.
		isComplete := func() bool { return r.sink.counted().samples >= want && r.sink.countBefore(until) >= want }
		for !isComplete() && time.Since(began) < flakyPatience {
			time.Sleep(250 * time.Millisecond)
		}
		r.took = append(r.took, time.Since(began).Round(time.Second))
		r.bytes += wireBytes(r.s, r.process) - bytes
		r.samples += float64(r.sink.counted().samples - samples)
		live.Wait()
		if r.missing = want - r.sink.countBefore(until); r.missing > 0 {
			return
		}
		time.Sleep(outagePause)
	}
}

// awaitLive records how long it takes until the storage gets samples that were scraped after an outage has ended.
func (r *flakyRun) awaitLive(ended time.Time) {
	r.sink.countBacklogBefore(ended)
	live := func() int {
		counts := r.sink.counted()
		return counts.samples - counts.backlog
	}
	for before := live(); live() < before+liveSamples && time.Since(ended) < flakyPatience; {
		time.Sleep(100 * time.Millisecond)
	}
	r.untilLive = append(r.untilLive, time.Since(ended).Round(100*time.Millisecond))
}

func (r *flakyRun) seconds() (sum float64) {
	for _, took := range r.took {
		sum += took.Seconds()
	}
	return sum
}

func (r *flakyRun) bytesPerSample() float64 { return r.bytes / r.samples }

func (row flakyRow) String() string {
	what := "the storage responds with 503"
	if row.link != (faults.Link{}) {
		what = fmt.Sprintf("a link of %.1f Mbit/s and %v with %.0f %% packet loss is down",
			float64(row.link.BytesPerSecond)*8/1e6, 2*row.link.Delay, 100*row.link.Loss)
	}
	text := fmt.Sprintf("pairs: %d; %s for %v; %s", row.pairs, what, row.outages, row.storage)
	if row.isNewestFirst {
		text += "; newest_first"
	}
	return text
}

func printFlakyRuns(runs []*flakyRun) {
	fmt.Printf("real pairs with %d series in all catch up; IP packets in both directions:\n", smallPairSeries)
	for row := range slices.Chunk(runs, len(flakyPrograms)) {
		own := row[0]
		fmt.Printf("  %v\n", own.row)
		for _, r := range row {
			fmt.Printf("    %-10s %5.1f bytes per sample, %4.1f MB, complete in %v, live in %v; %d samples missing\n",
				r.program, r.bytesPerSample(), r.bytes/1e6, r.took, r.untilLive, max(r.missing, 0))
		}
		for _, r := range row[1:] {
			fmt.Printf("    against %s: %.2f of the bytes per sample, %.2f of the time\n",
				r.program, own.bytesPerSample()/r.bytesPerSample(), own.seconds()/r.seconds())
		}
		if own.missing > 0 {
			own.s.Errorf("%v: %d samples are missing", own.row, own.missing)
		}
	}
}
