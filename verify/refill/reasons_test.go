package refill_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
)

func TestReportSaysWhyASeriesIsNotSent(t *testing.T) {
	w := newQuarterHourGap(t)
	w.shardLag = func(r record) int64 { return map[string]int64{"info": 10 * minute}[r.metric()] }
	w.earlier.addRule(`{action: drop, source_labels: [mode], regex: idle}`)
	w.earlierIn.To = w.lossIn.To + 10*minute
	run := w.startWithGap(false).newRun()
	attempt, _ := run.Unattended(t.Context(), true)
	expect.Equal(t, "the attempt", attempt, api.Attempt{Reason: api.RefillIncomplete, Failure: compare.StoppedEarly.Explain()})

	type reasons []struct{ Reason, Example string }
	var printed struct {
		NotSent reasons `json:"not_sent"`
		After   struct {
			Groups []struct{ Findings, Differences []struct{ Reasons reasons } }
		}
	}
	expect.NoError(t, json.Unmarshal(expect.Value(json.Marshal(run.Outcome)), &printed))
	for part, list := range map[string]reasons{"not_sent": printed.NotSent, "findings": printed.After.Groups[0].Findings[0].Reasons} {
		expect.Equal(t, part, strings.Contains(fmt.Sprint(list), `stopped_early {__name__="info"`), true)
	}
	for part, list := range map[string]string{"not_sent": fmt.Sprint(printed.NotSent), "differences": fmt.Sprint(printed.After.Groups[0].Differences)} {
		expect.Equal(t, part, strings.Contains(list, `filtered {__name__="cpu_total"`), true)
	}
}

func TestReportNamesTheHistogramsThatAServerConverts(t *testing.T) {
	w := newPlainWorld(t)
	w.today.convertsNHCB = true
	w.start()
	for _, d := range w.servers {
		for at := w.whole.From; at < w.whole.To; at += interval {
			d.add(labels.FromStrings("__name__", nhcbMetric, "job", "node", "instance", "db:9100"), compare.Sample{T: at, V: 1})
		}
	}
	for _, w.options.SliceWeight = range []int{0, 400} { // every series is checked, or one of each metric
		report := w.refill().Before
		expect.Equal(t, "the result", report.Result, verify.Complete)
		expect.Equal(t, "the histograms", fmt.Sprint(report.Groups[0].ConvertedHistograms), "["+nhcbMetric+"]")
		var run proof.Run
		report.Record(&run)
		expect.Equal(t, "whether every series counts as verified", run.IsEverySeries, false)
	}
}

// newWorldWithPauses returns one in which the series of 200 pods pause for a scrape, each pod at another moment.
// It also counts the instant queries.
func newWorldWithPauses(t *testing.T) (*gapWorld, *atomic.Int64) {
	w := newQuarterHourGap(t).gapWorld
	paused := compare.Period{From: w.lossIn.From - 3*interval, To: w.lossIn.From - 2*interval}
	for pod := range 200 {
		w.addTarget("pods", fmt.Sprint("pod-", pod), w.whole, w.gauge("queued").onlyIf(func(_ int, at int64) bool { return !paused.Has(at) }))
	}
	var instantQueries atomic.Int64
	storage := serveStorage(w.storage)
	w.options.Storage = w.serve(http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.FormValue("query"), "}") {
			instantQueries.Add(1)
		}
		storage.ServeHTTP(response, r)
	}))
	return w, &instantQueries
}

func (w *gapWorld) countSentMarkers() (count int) {
	for _, sent := range w.sent {
		if isMarker(sent.Samples[0]) && sent.Labels.Get("__name__") == "queued" {
			count++
		}
	}
	return count
}

func TestSeriesThatPauseShareTheQueriesForTheirMarkers(t *testing.T) {
	expect.Slow(t)
	for areLost, queriesMax := range map[bool]int64{false: 20, true: 100} {
		w, instantQueries := newWorldWithPauses(t)
		w.isLostToo = func(r record) bool { return areLost && isMarker(r.Sample) }
		w.startWithGap(false).refill()
		expect.Equal(t, fmt.Sprint("whether ", instantQueries.Load(), " instant queries are few"), instantQueries.Load() <= queriesMax, true)
		expect.Equal(t, "whether markers are sent", w.countSentMarkers() > 0, areLost)
		w.checkSent()
	}
}
