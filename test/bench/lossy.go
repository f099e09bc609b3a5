package main

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/faults"
	"github.com/highlander-io/highlander/test/harness"
)

// lossyRow is a link that loses packets in both directions.
type lossyRow struct {
	title, aim string
	loss       float64
	packetMax  int
	isVictoria bool // the storage reads zstd, and highlander is configured to send it
	isCompact  bool // highlander sends the compact encoding to a central highlander
}

var lossyRows = []lossyRow{
	{title: "1 % packet loss", loss: 0.01, aim: "3 times vmagent; 0"},
	{title: "5 % packet loss", loss: 0.05, aim: "3 times vmagent; 0"},
	{title: "1 % packet loss, to VictoriaMetrics", loss: 0.01, isVictoria: true, aim: "3 times vmagent; 0"},
	{title: "packets over 1,300 bytes vanish", packetMax: 1300, aim: "delivery"},
}

var compactRows = []lossyRow{
	{title: "compact encoding, no packet loss", isCompact: true, aim: "10 times vmagent; 0"},
	{title: "compact encoding, 5 % packet loss", loss: 0.05, isCompact: true, aim: "10 times vmagent; 0"},
}

func measureLossyLink(s *harness.Stage, o options)      { measureCatchUp(s, o, lossyRows) }
func measureCompactBacklog(s *harness.Stage, o options) { measureCatchUp(s, o, compactRows) }

// measureCatchUp measures how a backlog crosses a thin link on which TCP loses packets. All cells run at once.
func measureCatchUp(s *harness.Stage, o options, rows []lossyRow) {
	if !hasNamespaces("lossy") {
		return
	}
	harness.Binary(s)
	load := newLinkLoad(20_000, time.Hour, o.link.lasting)
	programs := []string{"highlander", "vmagent"}
	cells := make([]string, len(rows)*len(programs))
	var filled, done sync.WaitGroup
	filled.Add(len(cells))
	for i := range cells {
		done.Go(func() {
			isFilled := sync.OnceFunc(filled.Done)
			defer isFilled()
			harness.OnStage(func(s *harness.Stage) {
				row := rows[i/len(programs)]
				run := startLossyRun(s, row, programs[i%len(programs)], o.congestion)
				for _, body := range load.backlog {
					sendUntilTakenBy(s, run.client, run.write, body)
				}
				isFilled()
				filled.Wait() // filling takes all of the CPU
				cells[i] = run.catchUp(row, load, o.link)
			})
		})
	}
	done.Wait()
	fmt.Printf("an hour of backlog of 20,000 series over %.1f Mbit/s and %v, with %s, for up to %v:\n",
		float64(o.link.link.BytesPerSecond)*8/1e6, o.link.link.RoundTrip, o.congestion, o.link.lasting)
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "samples per second; requests that failed\thighlander\tvmagent\taim")
	for i, row := range rows {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", row.title, cells[2*i], cells[2*i+1], row.aim)
	}
	fmt.Fprintln(w)
	_ = w.Flush()
	if slices.Contains(cells, "") {
		s.Errorf("lossy failed")
	}
}

// lossyRun is one program at a site, and a storage behind a link.
type lossyRun struct {
	s      *harness.Stage
	wire   *faults.Wire
	sink   *windowSink
	client *http.Client
	write  string
	node   *harness.Node // nil for vmagent
}

// startLossyRun starts a program behind a link that is down. vmagent may always send zstd.
func startLossyRun(s *harness.Stage, row lossyRow, program, congestion string) *lossyRun {
	r := &lossyRun{s: s, wire: newNetwork(s, congestion, "site", "storage"), sink: newWindowSink(row.isVictoria || program == "vmagent")}
	r.sink.isVictoria = row.isVictoria
	site := r.wire.Space("site")
	r.wire.Split("site")
	r.client = site.Client()
	r.write = "http://" + site.AddressOf(webPort) + "/api/v1/write" + sourceAQuery
	url := serveSink(s, r.wire.Space("storage"), r.sink)
	if program == "highlander" {
		destination := harness.Map{"name": "sink", "url": url}
		if row.isVictoria {
			destination["compression"] = "zstd"
		}
		if row.isCompact {
			centre := newNodeIn(s, r.wire.Space("storage"), destination).Start().WaitReady()
			destination = centralDestination(centre.Web, "compact")
		}
		r.node = newNodeIn(s, site, destination).Start().WaitReady()
		return r
	}
	startVMAgentIn(s, site, url)
	return r
}

// catchUp brings the link up and measures the delivery. The clock starts with the first sample, so that a pause between
// retries does not count.
func (r *lossyRun) catchUp(row lossyRow, load *linkLoad, o linkOptions) string {
	r.wire.SetBetween([]string{"site"}, []string{"storage"}, faults.Link{
		Loss: row.loss, PacketMax: row.packetMax, Delay: o.link.RoundTrip / 2, BytesPerSecond: o.link.BytesPerSecond,
	})
	err := expect.Poll(o.lasting, func() error { return errorUnless(r.sink.counted().samples > 0, "no sample has arrived") })
	if err != nil {
		return "0"
	}
	began, before, failed := time.Now(), r.sink.counted().samples, r.countFailures()
	for live := 0; time.Since(began) < o.lasting && r.sink.counted().samples < len(load.backlog)*seriesPerRequest; {
		if live < len(load.live) && time.Since(began) >= time.Duration(live)*load.pause {
			sendUntilTakenBy(r.s, r.client, r.write, load.live[live])
			live++
		}
		time.Sleep(50 * time.Millisecond)
	}
	rate := float64(r.sink.counted().samples-before) / time.Since(began).Seconds()
	if r.node == nil {
		return fmt.Sprintf("%.0f", rate)
	}
	return fmt.Sprintf("%.0f; %.0f", rate, r.countFailures()-failed)
}

// countFailures returns how many attempts of highlander have failed. Those on a connection that was given up are among them.
func (r *lossyRun) countFailures() float64 {
	if r.node == nil {
		return 0
	}
	metrics, err := r.node.Metrics()
	expect.NoError(r.s, err)
	return metrics.Sum("highlander_egress_retries_total")
}
