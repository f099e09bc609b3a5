package main

import (
	"flag"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// linkOptions are the flags of the scenario link.
type linkOptions struct {
	rows, programs string
	lasting        time.Duration
	link           badlink.Options
}

func (o *linkOptions) defineFlags() {
	flag.StringVar(&o.rows, "link.rows", "clean,resets,silences,half-up,many-series,newest-first,deadline",
		"what to measure on the bad link")
	flag.StringVar(&o.programs, "link.programs", "highlander,"+lastRelease+",vmagent", "who sends over it")
	flag.DurationVar(&o.lasting, "link.lasting", 2*time.Minute, "how long each of them sends, unless it catches up before")
	flag.IntVar(&o.link.BytesPerSecond, "link.rate", 250_000, "bytes per second of the link")
	flag.DurationVar(&o.link.RoundTrip, "link.round-trip", 300*time.Millisecond, "round trip of the link")
}

// linkRow is one kind of link with its load.
type linkRow struct {
	name, title string
	kind        badlink.Kind
	load        func() *linkLoad
	aim         string
	keys        harness.Map // of highlander's destination
	isVictoria  bool        // the storage says that it is VictoriaMetrics
}

const manySeriesRow = "many-series"

func linkRows(o linkOptions) []linkRow {
	hour := sync.OnceValue(func() *linkLoad { return newLinkLoad(20_000, time.Hour, o.lasting) })
	// New samples of so many series would fill the link by themselves.
	many := sync.OnceValue(func() *linkLoad { return newLinkLoad(200_000, 25*scrapeInterval, 0) })
	return []linkRow{
		{name: "clean", title: "clean", kind: badlink.Clean, load: hour, aim: "30000"},
		{name: "resets", title: "connections reset every 5 to 15 s", kind: badlink.Resets, load: hour, aim: "25000; 30 %"},
		{name: "silences", title: "connections go silent every 20 to 60 s", kind: badlink.Silences, load: hour, aim: "25000; 30 %"},
		{name: "half-up", title: "up half of the time", kind: badlink.HalfUp, load: hour, aim: "12000"},
		{name: manySeriesRow, kind: badlink.Clean, load: many},
	}
}

// linkLoad holds the requests that all cells of a row get.
type linkLoad struct {
	backlog, live [][]byte
	pause         time.Duration // between two requests of the source
	liveFrom      time.Time     // the samples of the backlog are older
}

func newLinkLoad(series int, backlog, live time.Duration) *linkLoad {
	liveFrom := time.Now().Add(min(outageStart, backlog))
	k := newKubernetes(series, liveFrom.Add(-backlog))
	l := &linkLoad{liveFrom: liveFrom, pause: scrapeInterval * seriesPerRequest / time.Duration(series)}
	for range backlog / l.pause {
		l.backlog = append(l.backlog, k.nextBody())
	}
	for range live / l.pause {
		l.live = append(l.live, k.nextBody())
	}
	return l
}

// outageStart is the part of the outage that passes in real time, so that a sender notices it. The rest of the backlog
// is written as fast as the sender takes it.
const outageStart = 45 * time.Second

// linkCell holds the figures of one program on one link.
type linkCell struct {
	rate      float64 // distinct samples per second at the storage
	wasted    float64 // share of the link's bytes that brought no new sample
	wireBytes float64 // for each sample
	diskBytes float64 // for each sample of the backlog
	moreRSS   int64   // by how much catching up has raised the peak of resident memory
}

// measureBadLink measures how a backlog crosses a thin link with faults. The link is the limit, so all cells run at
// once.
func measureBadLink(s *harness.Stage, all options) {
	o := all.link
	var rows []linkRow
	var settings []string
	known := linkRows(o)
	for name := range strings.SplitSeq(o.rows, ",") {
		if name == newestFirstRow || name == deadlineRow {
			settings = append(settings, name)
			continue
		}
		i := slices.IndexFunc(known, func(r linkRow) bool { return r.name == name })
		if i < 0 {
			s.Fatalf("unknown row %q: want clean, resets, silences, half-up, many-series, newest-first or deadline", name)
		}
		rows = append(rows, known[i])
	}
	if len(rows) > 0 {
		comparePrograms(s, o, rows)
	}
	measureSettings(s, o, settings)
}

func comparePrograms(s *harness.Stage, o linkOptions, rows []linkRow) {
	programs := strings.Split(o.programs, ",")
	harness.Binary(s) // built once, before any clock runs
	if slices.Contains(programs, lastRelease) {
		harness.ReleaseBinary(s, lastReleaseCommit)
	}
	cells, codes := make([]linkCell, len(rows)*len(programs)), make([]int, len(rows)*len(programs))
	var filled, done sync.WaitGroup
	filled.Add(len(cells))
	for i := range cells {
		row := rows[i/len(programs)]
		row.load()
		done.Go(func() {
			isFilled := sync.OnceFunc(filled.Done)
			defer isFilled()
			codes[i] = harness.OnStage(func(s *harness.Stage) {
				run := startLinkRun(s, programs[i%len(programs)], row, o)
				run.fill()
				isFilled()
				filled.Wait() // filling takes all of the CPU
				cells[i] = run.catchUp()
			})
		})
	}
	done.Wait()
	printLinkTables(o, rows, programs, cells)
	printSpeedAgainstRelease(rows, programs, cells)
	if slices.Max(codes) != 0 {
		s.Fatalf("link failed")
	}
}

func printLinkTables(o linkOptions, rows []linkRow, programs []string, cells []linkCell) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0)
	line := func(row int, title, aim string, show func(linkCell) string) {
		fmt.Fprint(w, title)
		for _, c := range cells[row*len(programs):][:len(programs)] {
			fmt.Fprint(w, "\t", show(c))
		}
		fmt.Fprintln(w, "\t"+aim)
	}
	fmt.Printf("an hour of backlog of 20,000 series over %.1f Mbit/s and %v, for up to %v:\n",
		float64(o.link.BytesPerSecond)*8/1e6, o.link.RoundTrip, o.lasting)
	fmt.Fprintf(w, "samples per second; bytes wasted\t%s\taim\n", strings.Join(programs, "\t"))
	for i, row := range rows {
		if row.name != manySeriesRow {
			line(i, row.title, row.aim, func(c linkCell) string { return fmt.Sprintf("%.0f; %.0f %%", c.rate, 100*c.wasted) })
		}
	}
	fmt.Fprintf(w, "\nbytes for each sample\t%s\taim\n", strings.Join(programs, "\t"))
	for i, row := range rows {
		wire := func(c linkCell) string { return fmt.Sprintf("%.1f; %d MB more memory", c.wireBytes, c.moreRSS/1e6) }
		switch row.name {
		case "clean":
			line(i, "on disk while a backlog grows", "22", func(c linkCell) string { return fmt.Sprintf("%.1f", c.diskBytes) })
			line(i, "on the wire while catching up, 20,000 series", "8", wire)
		case manySeriesRow:
			line(i, "on the wire while catching up, 200,000 series", "15; 150 MB", wire)
		}
	}
	fmt.Fprintln(w)
	_ = w.Flush()
}

func printSpeedAgainstRelease(rows []linkRow, programs []string, cells []linkCell) {
	own, release := slices.Index(programs, "highlander"), slices.Index(programs, lastRelease)
	if own < 0 || release < 0 {
		return
	}
	fmt.Printf("speed against %s, aim 0.95:\n", lastRelease)
	for i, row := range rows {
		ofRow := cells[i*len(programs):]
		fmt.Printf("  %-12s %.2f\n", row.name, ofRow[own].rate/ofRow[release].rate)
	}
	fmt.Println()
}

// linkRun is one program that sends over one link.
type linkRun struct {
	s       *harness.Stage
	name    string
	row     linkRow
	lasting time.Duration
	sink    *windowSink
	link    *badlink.Link
	system
	backlogBytes func() (float64, error)
	cell         linkCell
}

// startLinkRun starts a program with its defaults and the row's keys, behind a link that is down. Unless the row says
// otherwise, only vmagent may send zstd: highlander is measured with what every storage reads.
func startLinkRun(s *harness.Stage, program string, row linkRow, o linkOptions) *linkRun {
	r := &linkRun{s: s, name: program + ", " + row.name, row: row, lasting: o.lasting}
	r.sink = newWindowSink(program == "vmagent" || row.isVictoria)
	r.sink.isVictoria = row.isVictoria
	listener, err := net.Listen("tcp", harness.Address(harness.FreePort()))
	expect.NoError(s, err)
	server := &http.Server{Handler: r.sink}
	go func() { _ = server.Serve(listener) }()
	s.Cleanup(func() { _ = server.Close() })
	r.link = badlink.Start(s, listener.Addr().String(), o.link)
	r.link.Down()
	url := "http://" + r.link.Address() + "/api/v1/write"
	switch program {
	case "highlander", lastRelease:
		destination := harness.Map{"name": "sink", "url": url}
		maps.Copy(destination, row.keys)
		n := harness.NewNode(s, "n1", destination)
		if program == lastRelease {
			n.Program = harness.ReleaseBinary(s, lastReleaseCommit)
		}
		n.Start().WaitReady()
		r.system = system{write: n.WriteURL(), processes: []*harness.Process{n.Process}}
		r.backlogBytes = func() (float64, error) {
			d, err := n.Destination("sink")
			return float64(d.Backlog.Bytes), err
		}
	case "vmagent":
		p, write := harness.StartVMAgent(s, url)
		r.system = system{write: write, processes: []*harness.Process{p}}
		r.backlogBytes = func() (float64, error) {
			return pendingBytes(metricsURL(write))
		}
	default:
		s.Fatalf("unknown program %q: want highlander, %s or vmagent", program, lastRelease)
	}
	return r
}

// fill writes the backlog, and measures its size.
func (r *linkRun) fill() {
	load := r.row.load()
	for i, body := range load.backlog {
		sendUntilTaken(r.s, r.write+sourceAQuery, body)
		if time.Duration(i)*load.pause < outageStart {
			time.Sleep(load.pause)
		}
	}
	bytes, err := r.backlogBytes()
	expect.NoError(r.s, err)
	r.cell.diskBytes = bytes / float64(len(load.backlog)*seriesPerRequest)
}

// catchUp brings the link up and measures the delivery. The clock starts with the first byte, so that a pause between
// retries does not count.
func (r *linkRun) catchUp() linkCell {
	load, rss := r.row.load(), peakRSS(r.s, r.processes)
	r.link.Up()
	expect.EventuallyWithin(r.s, 3*time.Minute, "the first byte of "+r.name, func() error {
		return errorUnless(r.link.Counts().Carried > 0, "none yet")
	})
	r.link.StartFaults(r.row.kind, 1, 1)
	began, live := time.Now(), 0
	for time.Since(began) < r.lasting && r.sink.counted().samples < len(load.backlog)*seriesPerRequest {
		if live < len(load.live) && time.Since(began) >= time.Duration(live)*load.pause {
			sendUntilTaken(r.s, r.write+sourceAQuery, load.live[live])
			live++
		}
		time.Sleep(50 * time.Millisecond)
	}
	got, counts, seconds := r.sink.counted(), r.link.Counts(), time.Since(began).Seconds()
	if got.refused > 0 || got.late > 0 && strings.HasPrefix(r.name, "highlander") { // vmagent promises no order
		r.s.Errorf("%s: %d samples came out of order, %d were refused", r.name, got.late, got.refused)
	}
	settled := float64(counts.Carried - counts.Pending)
	r.cell.rate, r.cell.wasted = float64(got.samples)/seconds, max(1-got.useful/settled, 0)
	r.cell.wireBytes, r.cell.moreRSS = settled/float64(got.samples), peakRSS(r.s, r.processes)-rss
	return r.cell
}
