package main

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The rows of the scenario link that compare settings of highlander. Each has a table of its own.
const newestFirstRow, deadlineRow = "newest-first", "deadline"

const (
	catchUpMax    = 10 * time.Minute
	benchDeadline = 2 * time.Minute
	// deadlineWarmUp is left out of the measurement: the first responses show who the storage is.
	deadlineWarmUp = 30 * time.Second
)

// settingsCell is one run, and the line that it prints.
type settingsCell struct {
	row     linkRow
	measure func(*linkRun) string
}

func newestFirstCells() (cells []settingsCell) {
	load := sync.OnceValue(func() *linkLoad { return newLinkLoad(20_000, time.Hour, catchUpMax) })
	for _, kind := range []badlink.Kind{badlink.Clean, badlink.HalfUp} {
		inOrder := linkRow{
			title: string(kind) + ", in order", kind: kind, load: load,
			keys: harness.Map{"out_of_order_time_window": outOfOrderWindow.String()},
		}
		newest := inOrder
		newest.title, newest.aim = string(kind)+", newest_first", "15 s; 1.5 times as long as in order"
		newest.keys = harness.Map{"out_of_order_time_window": outOfOrderWindow.String(), "newest_first": true}
		cells = append(cells, settingsCell{inOrder, (*linkRun).timeCatchUp}, settingsCell{newest, (*linkRun).timeCatchUp})
	}
	return cells
}

func deadlineCells() []settingsCell {
	load := sync.OnceValue(func() *linkLoad { return newLinkLoad(20_000, 0, 2*deadlineWarmUp+benchDeadline) })
	queue := harness.Map{"batch_send_deadline": benchDeadline.String()}
	window := harness.Map{"queue_config": queue, "out_of_order_time_window": outOfOrderWindow.String()}
	return []settingsCell{
		{linkRow{title: "no deadline", load: load}, (*linkRun).weighLive},
		{linkRow{title: "deadline, remote write 1.0 with Snappy", load: load, keys: window, aim: "11"}, (*linkRun).weighLive},
		{linkRow{
			title: "deadline, to VictoriaMetrics", load: load, keys: harness.Map{"queue_config": queue, "compression": "zstd"},
			isVictoria: true, aim: "6",
		}, (*linkRun).weighLive},
	}
}

// measureSettings runs the cells of some rows at once, and prints their tables.
func measureSettings(s *harness.Stage, o linkOptions, rows []string) {
	headings := map[string]string{
		newestFirstRow: "an hour of backlog of 20,000 series\tuntil a live sample; until the whole backlog\taim",
		deadlineRow:    fmt.Sprintf("live samples of 20,000 series, deadline %v\tbytes for each sample\taim", benchDeadline),
	}
	cells := map[string][]settingsCell{newestFirstRow: newestFirstCells(), deadlineRow: deadlineCells()}
	lines := map[string][]string{}
	harness.Binary(s)
	var done sync.WaitGroup
	for _, name := range rows {
		results := make([]string, len(cells[name]))
		lines[name] = results
		for i, c := range cells[name] {
			c.row.name = c.row.title
			done.Go(func() {
				harness.OnStage(func(s *harness.Stage) {
					results[i] = c.row.title + "\t" + c.measure(startLinkRun(s, "highlander", c.row, o)) + "\t" + c.row.aim
				})
			})
		}
	}
	done.Wait()
	for _, name := range rows {
		w := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0)
		for _, line := range slices.Concat([]string{headings[name]}, lines[name], []string{""}) {
			fmt.Fprintln(w, line)
		}
		_ = w.Flush()
		if slices.Contains(lines[name], "") {
			s.Errorf("%s failed", name)
		}
	}
}

// sendLive sends new samples at their pace until isDone, which gets the time since the first one.
func (r *linkRun) sendLive(isDone func(time.Duration) bool) {
	load := r.row.load()
	for began, sent := time.Now(), 0; !isDone(time.Since(began)); time.Sleep(50 * time.Millisecond) {
		if sent < len(load.live) && time.Since(began) >= time.Duration(sent)*load.pause {
			sendUntilTaken(r.s, r.write+sourceAQuery, load.live[sent])
			sent++
		}
	}
}

// timeCatchUp measures how long the storage waits for a live sample and for the backlog, once the link is back.
func (r *linkRun) timeCatchUp() string {
	load := r.row.load()
	r.sink.countBacklogBefore(load.liveFrom)
	r.fill()
	r.link.Up()
	r.link.StartFaults(r.row.kind, 1, 1)
	var live, whole time.Duration
	r.sendLive(func(since time.Duration) bool {
		got := r.sink.counted()
		if live == 0 && got.samples > got.backlog {
			live = since
		}
		if whole == 0 && got.backlog == len(load.backlog)*seriesPerRequest {
			whole = since
		}
		if got.refused > 0 || since > catchUpMax {
			r.s.Fatalf("%s: after %v: %+v", r.name, since, got)
		}
		return live > 0 && whole > 0
	})
	return fmt.Sprintf("%.0f s; %.0f s", live.Seconds(), whole.Seconds())
}

// weighLive measures the bytes on the link for each live sample.
func (r *linkRun) weighLive() string {
	r.link.Up()
	var bytes, samples float64
	r.sendLive(func(since time.Duration) bool {
		if since < deadlineWarmUp {
			bytes, samples = float64(r.link.Counts().Carried), float64(r.sink.counted().samples)
		}
		return since >= 2*deadlineWarmUp+benchDeadline
	})
	samples = float64(r.sink.counted().samples) - samples
	expect.NoError(r.s, errorUnless(samples > 0, "no sample has arrived"))
	return fmt.Sprintf("%.1f", (float64(r.link.Counts().Carried)-bytes)/samples)
}
