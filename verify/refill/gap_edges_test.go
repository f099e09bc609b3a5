package refill_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
)

// forOffsets runs a test for several choices of the moments at which the servers scrape and evaluate their rules. Each world
// has a gap of five minutes, which ends the given time after a full hour.
func forOffsets(t *testing.T, afterHour int64, test func(w *gapWorld)) {
	t.Helper()
	for seed := range uint64(8) {
		t.Run(fmt.Sprintf("%d s after the hour/%d", afterHour/second, seed), func(t *testing.T) {
			w := newGapWorldAt(t, rand.New(rand.NewPCG(seed, 1)), fullHour+afterHour-25*minute)
			w.lossIn = compare.Period{From: w.whole.From + 20*minute, To: w.whole.From + 25*minute}
			w.targets = nil
			for _, host := range []string{"db:9100", "web:9100"} {
				w.addTarget("node", host, w.whole, w.counter("cpu_total", "mode", "user"), w.gauge("load"))
			}
			test(w)
		})
	}
}

// A run reads the hour after it has sent the one before, whose scrapes are no sign that the gap has ended.
func TestRulesAreRefilledBetweenAFullHourAndASwitchover(t *testing.T) {
	expect.Slow(t)
	for _, afterHour := range []int64{32 * second, 45 * second} {
		forOffsets(t, afterHour, func(w *gapWorld) {
			w.addRules()
			w.switches = []int64{w.lossIn.To - 2*interval}
			w.startWithGap(false)
			expect.Equal(w.t, "the attempt", w.checkUnattended(), api.RefillClosed)
			for _, r := range w.lost {
				isDue := r.metric() == "site:load" && r.server == w.first && r.T < w.lossIn.To-2*interval
				if isDue && len(w.delivered.between(r.own, r.T, r.T)) == 0 {
					w.fail("lacking: %s at %s", r.own, w.clock(r.T))
				}
			}
		})
	}
}

func TestServerThatRestartsAsItsStandbyTakesOverSuppliesNoAlerts(t *testing.T) {
	expect.Slow(t)
	forOffsets(t, 30*minute, func(w *gapWorld) {
		w.addRules()
		w.down[w.first] = compare.Period{From: w.lossIn.To - 2*minute, To: w.lossIn.To - 22*second}
		w.switches = []int64{w.lossIn.To - 2*interval}
		w.startWithGap(false).checkUnattended()
		for _, sent := range w.sent {
			s := sent.Samples[0]
			if sent.Labels.Get("__name__") == "ALERTS" && s.T >= w.down[w.first].To && s.T < w.lossIn.To-interval-5*second {
				w.fail("the restarted server supplies %s at %s", sent.Labels, w.clock(s.T))
			}
		}
	})
}

func TestPodThatEndsJustAfterAGapGetsNoSecondStaleMarker(t *testing.T) {
	expect.Slow(t)
	forOffsets(t, 30*minute, func(w *gapWorld) {
		for pod := range int64(8) {
			life := compare.Period{From: w.whole.From, To: w.lossIn.To + 20*second + pod*2*second}
			w.addTarget("pods", fmt.Sprint("pod-", pod), life, w.gauge("queued"))
		}
		w.switches = []int64{w.lossIn.To - 2*interval}
		w.startWithGap(false).checkUnattended()
		for _, sent := range w.sent {
			if isMarker(sent.Samples[0]) {
				w.fail("a second stale marker: %s", sent.Labels)
			}
		}
	})
}

// The first scrapes of the emptied servers bring timestamps from before the gap. That does not make those minutes a side.
func TestTimestampsFromBeforeEmptiedDisksDoNotVouchForOtherSeries(t *testing.T) {
	expect.Slow(t)
	forOffsets(t, 30*minute, func(w *gapWorld) {
		w.addExporterWithTimestamps()
		w.addCloudWatch(10*minute, 1)
		w.emptiedAt = [2]int64{w.lossIn.From + second, w.lossIn.From + second}
		w.earlier.addRule(`{action: drop, source_labels: [__name__], regex: load}`)
		w.earlierIn = compare.Period{From: w.whole.From + 5*minute, To: w.lossIn.To - minute}
		w.startWithGap(false).attempt(true)
		w.checkWanted()
	})
}

// The storage has two of the pod's four series before the gap. Those two are no model of a whole histogram.
func TestStuckShardAndAnUpgradeLeaveNoPartialHistogram(t *testing.T) {
	expect.Slow(t)
	forOffsets(t, 30*minute, func(w *gapWorld) {
		upgrade := w.lossIn.From + 2*minute
		w.down[w.first] = compare.Period{From: upgrade - 5*second, To: upgrade}
		w.upgradedAt[w.first] = upgrade
		w.addTarget("app", "old:80", w.whole, w.histogram()...)
		w.addTarget("app", "new:80", compare.Period{From: w.lossIn.From - 70*second, To: w.whole.To}, w.histogram()...)
		w.shardLag = func(r record) int64 {
			if r.own.Get("instance") != "new:80" {
				return 0
			}
			return map[string]int64{"1": 2 * minute, "+Inf": 2 * minute}[r.own.Get("le")]
		}
		w.startWithGap(false).attempt(true)
		w.checkHistogramsWhole()
	})
}
