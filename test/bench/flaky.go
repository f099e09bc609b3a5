package main

import (
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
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
)

var flakyFlaps = flag.Bool("flaky.flaps", true, "whether the scenario flaky has the rows with several outages")

// flakyRow is a storage behind a link that drops all packets for a while. If the link is perfect, the storage responds
// with 503 instead.
type flakyRow struct {
	storage  string
	outages  []time.Duration
	link     faults.Link // while it is up
	programs []string    // each is compared with the last one
}

// The storages of the rows. Only VictoriaMetrics gets zstd.
const (
	withWindow       = "a storage with a window"
	withKnownWindow  = "the same, with out_of_order_time_window"
	withoutWindow    = "a storage without a window"
	victoriaWithZstd = "VictoriaMetrics, with zstd"
)

func flakyRows(o linkOptions) (rows []flakyRow) {
	thin := faults.Link{Delay: o.link.RoundTrip / 2, BytesPerSecond: o.link.BytesPerSecond}
	for _, link := range []faults.Link{{}, thin} {
		for _, storage := range []string{withWindow, withKnownWindow, victoriaWithZstd} {
			rows = append(rows, flakyRow{storage, []time.Duration{2 * time.Minute}, link, []string{"highlander", lastRelease}})
		}
	}
	if *flakyFlaps {
		thin.Loss = 0.01
		outages := []time.Duration{20 * time.Second, 3 * time.Minute, time.Minute}
		for _, storage := range []string{withWindow, withoutWindow} {
			rows = append(rows, flakyRow{storage, outages, thin, []string{"highlander", lastRelease, "vmagent"}})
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
	missing        int
}

// measureFlakyLink measures how a real pair's samples catch up after short outages. All programs run at once.
func measureFlakyLink(s *harness.Stage, o options) {
	if !hasNamespaces("flaky") {
		return
	}
	onOwnStage(s, func(s *harness.Stage) {
		sent, urls := newWindowSink(false), [2][]string{}
		server := httptest.NewServer(sent)
		s.Cleanup(server.Close)
		urls[0] = []string{server.URL}
		var runs []*flakyRun
		for _, row := range flakyRows(o.link) {
			for _, program := range row.programs {
				r := startFlakyRun(s, row, program, o.congestion)
				runs, urls[0] = append(runs, r), append(urls[0], r.write)
				if program != "vmagent" { // it gets one server, so it needs no deduplication
					urls[1] = append(urls[1], r.write)
				}
			}
		}
		startSmallPair(s, func(replica int) []harness.Map {
			return []harness.Map{startRelay(s, "flaky", urls[replica]).queue(1)}
		})
		var done sync.WaitGroup
		for _, r := range runs {
			done.Go(func() { r.flap(sent) })
		}
		done.Wait()
		printFlakyRuns(runs)
	})
}

// smallPairSeries is the size of the pair at a remote site.
const smallPairSeries = 20_000

// startSmallPair starts two real servers, of which the first becomes the current source, and lets them warm up.
func startSmallPair(s *harness.Stage, queues func(replica int) []harness.Map) {
	targets := startExporters(s, smallPairSeries)
	for replica := range 2 {
		startServerWithInterval(s, replica, scrapeInterval, targets, queues(replica)...)
		time.Sleep(2 * scrapeInterval)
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
	destination := harness.Map{"name": "sink", "url": url}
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
		until := began.Add(-2 * sendDeadline)
		want := sent.countBefore(until)
		for r.sink.countBefore(until) < want && time.Since(began) < flakyPatience {
			time.Sleep(250 * time.Millisecond)
		}
		r.took = append(r.took, time.Since(began).Round(time.Second))
		r.bytes += wireBytes(r.s, r.process) - bytes
		r.samples += float64(r.sink.counted().samples - samples)
		if r.missing = want - r.sink.countBefore(until); r.missing > 0 {
			return
		}
		time.Sleep(outagePause)
	}
}

func (r *flakyRun) seconds() (sum float64) {
	for _, took := range r.took {
		sum += took.Seconds()
	}
	return sum
}

func printFlakyRuns(runs []*flakyRun) {
	fmt.Printf("a real pair with %d series catches up; IP packets in both directions:\n", smallPairSeries)
	for len(runs) > 0 {
		row := runs[0].row
		base := runs[len(row.programs)-1]
		what := "the storage responds with 503"
		if row.link != (faults.Link{}) {
			what = fmt.Sprintf("a link of %.1f Mbit/s and %v with %.0f %% packet loss is down",
				float64(row.link.BytesPerSecond)*8/1e6, 2*row.link.Delay, 100*row.link.Loss)
		}
		fmt.Printf("  %s for %v; %s\n", what, row.outages, row.storage)
		for _, r := range runs[:len(row.programs)] {
			fmt.Printf("    %-10s %5.1f bytes per sample (%.2f), %4.1f MB (%.2f), in %v (%.2f); %d samples missing\n",
				r.program, r.bytes/r.samples, r.bytes/r.samples/(base.bytes/base.samples),
				r.bytes/1e6, r.bytes/base.bytes, r.took, r.seconds()/base.seconds(), max(r.missing, 0))
			if r.missing > 0 && r.program == "highlander" {
				r.s.Errorf("%s: %d samples are missing", row.storage, r.missing)
			}
		}
		runs = runs[len(row.programs):]
	}
}
