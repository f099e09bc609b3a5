package refill_test

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
)

// newWorldWithReplicaLabel returns one in which `replica` is a replica label, and is removed on the way to the storage.
func newWorldWithReplicaLabel(t *testing.T, add func(*world)) *world {
	w := newPlainWorld(t)
	add(w)
	w.options.ReplicaLabels = []string{"replica"}
	w.today.addRule(`{action: labeldrop, regex: replica}`)
	w.play(w.storage)
	w.today.rules = nil
	w.nameServers(w.site)
	return w
}

func TestSeriesThatTheReplicaLabelMergesAreAFinding(t *testing.T) {
	for name, other := range map[string][]string{"two values": {"lag", "replica", "2"}, "one value and none": {"lag"}} {
		w := newWorldWithReplicaLabel(t, func(w *world) {
			w.addTarget("db", "db:9187", w.whole, constant("lag", "replica", "1"), constant(other...))
		})
		for _, w.options.SliceWeight = range []int{0, 400} { // every series is checked, or one of each metric
			scope := verify.Scope{Period: w.period, SentTo: func(_, _ string) int64 { return w.period.To }}
			report := expect.Value(expect.Value(verify.Open(t.Context(), w.options)).Verify(t.Context(), scope))
			expect.Equal(t, name+": the result", report.Result, verify.Findings)
			g := report.Groups[0]
			expect.Equal(t, "the findings", fmt.Sprint(len(g.Findings), g.Findings[0].Kind, g.MergingLabels), "1merged[replica]")
			var run proof.Run
			report.Record(&run)
			recorded := compare.Period(run.ByGroup[0].Findings[0]).Widen(interval)
			expect.Equal(t, "whether no time is verified", recorded.Contains(compare.Period{From: w.whole.From, To: w.period.To}), true)
		}
	}
}

func TestRefillSendsAllButTheMergedSeries(t *testing.T) {
	w := newWorldWithReplicaLabel(t, func(w *world) {
		w.addTarget("db", "db:9187", w.whole, w.gauge("lag", "replica", "1"), w.gauge("lag", "replica", "2"), w.gauge("size"))
		w.lossIn = compare.Period{From: w.whole.From + 15*minute, To: w.whole.From + 21*minute}
		w.isLost = func(record) bool { return true }
	})
	w.refill()
	sent := map[string]int{}
	for _, series := range w.sent {
		sent[series.Labels.Get("__name__")]++
	}
	expect.Equal(t, "the samples of merged series", sent["lag"], 0)
	expect.Equal(t, "the samples of another series", sent["size"], 24)
}

func TestReplicaLabelThatMergesNothingIsNoFinding(t *testing.T) {
	w := newWorldWithReplicaLabel(t, func(w *world) {
		w.addTarget("db", "db-1:9187", w.whole, constant("lag", "replica", "1"))
		w.addTarget("db", "db-2:9187", w.whole, constant("lag", "replica", "2"))
		change := w.whole.From + 20*minute
		w.addTarget("db", "db-3:9187", w.whole,
			constant("lag", "replica", "true").onlyIf(func(_ int, at int64) bool { return at < change }),
			constant("lag", "replica", "false").onlyIf(func(_ int, at int64) bool { return at >= change }))
	})
	expect.Equal(t, "the result", w.refill().Before.Result, verify.Complete)
}

func TestSeriesThatTakeTurnsAreNotMerged(t *testing.T) {
	w := newWorldWithReplicaLabel(t, func(w *world) {
		turn := func(n int64) func(int, int64) bool { return func(_ int, at int64) bool { return at/minute%2 == n } }
		w.addTarget("federate", "balancer:9090", w.whole,
			constant("lag", "replica", "0").onlyIf(turn(0)), constant("lag", "replica", "1").onlyIf(turn(1)))
	})
	expect.Equal(t, "the result", w.refill().Before.Result, verify.Complete)
}
