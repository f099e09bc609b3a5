package refill_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/refill"
)

// gapWorld is a world with one gap that the cluster lists.
type gapWorld struct {
	*world
	cluster *gapNode

	upgradedAt     [2]int64 // when a server became Prometheus 3; 0: never
	hasOtherLabels bool
	isFiltered     bool
	storageDrops   string        // a metric
	showsNothing   bool          // the storage confirms late samples, and does not show them
	delay          compare.Delay // of the job cloud

	hides         func(labels.Labels, compare.Sample) bool // showsNothing for some samples; may be nil
	beforeStoring func(labels.Labels)                      // is called for each late sample; may be nil
}

// newGapWorld returns one in which nothing happens but the gap.
func newGapWorld(t *testing.T, seed uint64) *gapWorld {
	random := rand.New(rand.NewPCG(seed, 1))
	return newGapWorldAt(t, random, fullHour+random.Int64N(24*60*minute))
}

// fullHour is a time at which a window of a run ends.
const fullHour = 1_800_000_000_000

func newGapWorldAt(t *testing.T, random *rand.Rand, start int64) *gapWorld {
	w := &gapWorld{world: newEmptyWorld(t, random, "cluster", start)}
	w.lossIn.From = w.between(12, 24)
	w.lossIn.To = w.lossIn.From + minute + w.Int64N(19*minute)
	w.isLost = func(record) bool { return true }
	w.tell("the gap is %s", w.span(w.lossIn))
	w.cluster = newGapNode(w.options.Now(), func(set labels.Labels, sample compare.Sample) {
		if w.beforeStoring != nil {
			w.beforeStoring(set)
		}
		if !w.showsNothing && (w.hides == nil || !w.hides(set, sample)) {
			w.store(set, sample)
		}
	})
	w.node = w.serve(w.cluster).URL
	w.options.Now = w.cluster.now
	return w
}

func (w *gapWorld) inGap() int64 { return w.lossIn.From + w.Int64N(w.lossIn.Length()) }

func (m metric) onlyIf(isExposed func(server int, at int64) bool) metric {
	return metric{m.pairs, func(server int, at int64) compare.Sample {
		if !isExposed(server, at) {
			return compare.Sample{}
		}
		return m.read(server, at)
	}}
}

// histogram returns the series of one, with a bucket that Prometheus 3 spells differently.
func (w *gapWorld) histogram() []metric {
	isUpgraded := func(server int, at int64) bool { return w.upgradedAt[server] != 0 && at >= w.upgradedAt[server] }
	bucket := w.counter("wait_bucket", "le", "1")
	return []metric{
		w.counter("wait_bucket", "le", "0.5"), w.counter("wait_bucket", "le", "+Inf"), w.counter("wait_count"),
		bucket.onlyIf(func(server int, at int64) bool { return !isUpgraded(server, at) }),
		metric{[]string{"wait_bucket", "le", "1.0"}, bucket.read}.onlyIf(isUpgraded),
	}
}

// addKubernetes adds histograms, pods in two namespaces, and series that live for one scrape near the gap's edges.
func (w *gapWorld) addKubernetes() {
	metrics := append(w.histogram(), w.counter("vllm:tokens_total"))
	for id := range 4 {
		from := []int64{w.lossIn.From, w.lossIn.To}[id%2] + w.Int64N(2*minute) - minute
		life := compare.Period{From: from, To: from + interval}
		metrics = append(metrics, constant("phase", "pod", fmt.Sprint(id)).onlyIf(func(_ int, at int64) bool { return life.Has(at) }))
	}
	w.addTarget("app", "app:80", w.whole, metrics...)
	for _, namespace := range []string{"prod", "test"} {
		for from, n := w.whole.From, 0; from < w.whole.To; n++ {
			life := compare.Period{From: from, To: from + 2*minute + w.Int64N(20*minute)}
			w.addTarget("workers", fmt.Sprint(namespace, "-", n), life, append(w.histogram(), w.gauge("queued"))...)
			from = life.To
		}
	}
}

// addFilter adds a rule that is gone today. It holds on at least one side of the gap: nothing can show any other.
func (w *gapWorld) addFilter() {
	rule := []string{
		`{action: drop, source_labels: [job], regex: "app|workers"}`,
		`{action: drop, source_labels: [__name__], regex: "load|queued"}`,
		`{action: drop, source_labels: [mode], regex: idle}`,
		`{action: drop, source_labels: [instance], regex: "test-.*"}`,
		`{action: drop, source_labels: [le], regex: "0.5"}`,
		`{action: keep, source_labels: [__name__], regex: ".*_total"}`,
		`{source_labels: [__name__], regex: load, target_label: __name__, replacement: renamed}`,
	}[w.IntN(7)]
	w.earlierIn = compare.Period{From: w.between(-8, 8), To: w.between(48, 54)}
	switch w.IntN(4) {
	case 0:
		w.earlierIn.From = w.inGap()
	case 1:
		w.earlierIn.To = w.inGap()
	}
	w.earlier.addRule(rule)
	w.isFiltered = true
	w.tell("the rule %s holds %s", rule, w.span(w.earlierIn))
}

// addRestarts restarts the servers within the gap, one after the other.
func (w *gapWorld) addRestarts() {
	for server, at := w.IntN(2), w.inGap(); w.down[server].To == 0 && !w.oneIn(4); server = 1 - server {
		down := compare.Period{From: at, To: at + 5*second + w.Int64N(2*minute)}
		if down.To+interval >= w.lossIn.To {
			break
		}
		w.down[server] = down
		w.tell("server %d is down %s", server, w.span(down))
		if w.oneIn(6) {
			w.upgradedAt[server] = down.To
			w.tell("it comes back as Prometheus 3")
		}
		at = down.To + 20*second + w.Int64N(3*minute)
	}
	if w.oneIn(2) {
		w.switches = []int64{w.lossIn.To - 2*interval}
		w.tell("the other server is current after the gap")
	}
}

func (w *gapWorld) addEventsOfGap() {
	w.addKubernetes()
	w.addRestarts()
	switch w.IntN(8) {
	case 0, 1, 2, 3:
		w.addFilter()
	case 4:
		w.today.external["region"] = "north"
		w.earlierIn.To = w.between(5, 54)
		w.hasOtherLabels = w.earlierIn.To > w.lossIn.From-7*minute
		w.tell("an external label is added at %s", w.clock(w.earlierIn.To))
	}
	if w.oneIn(2) {
		w.shardLag = func(r record) int64 { return int64(r.own.Hash()%4) * 8 * second }
		w.tell("the shards stop unevenly")
	}
	if w.oneIn(6) {
		w.cluster.isRefusing = true
		w.tell("a live series is refused")
	}
	if w.oneIn(6) {
		w.storageDrops = "info"
		w.options.Ignored = [][]*labels.Matcher{{fetch.OneOf("__name__", w.storageDrops)}}
		w.tell("the storage drops a metric, which is ignored")
	}
	w.options.SliceWeight = []int{0, 2500, 400}[w.IntN(3)]
	w.tell("reads of %d", w.options.SliceWeight)
}

// startWithGap lets the history happen, lists the gap, and aims the run at it.
func (w *gapWorld) startWithGap(isAcknowledged bool) *gapWorld {
	w.start()
	w.storage.series = slices.DeleteFunc(w.storage.series, func(s *compare.Series) bool { return s.Labels.Get("__name__") == w.storageDrops })
	gap := fsm.GapRecord{Group: &shop, Period: fsm.Period(w.lossIn), Interval: interval, Cause: fsm.CauseAway, Acknowledged: isAcknowledged}
	expect.NoError(w.t, apply(w.cluster, &fsm.GapOp{Op: fsm.OpAdd, Gaps: []fsm.GapRecord{gap}}))
	w.gap = 1
	w.period = refill.PeriodAround(w.cluster.gap(), w.cluster.now())
	w.options.Group = &shop
	w.options.Known = known{shop: sending("0", "1")}
	return w
}

// addServerTroubles names a server of another group that is down, and lets one of this group cut a response off.
func (w *gapWorld) addServerTroubles() {
	var requests atomic.Int64
	healthy, cutAt := serveServer(w.servers[0], w.today, "0"), 1+w.Int64N(20)
	w.options.Servers[0] = w.serve(http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		healthy.ServeHTTP(response, r)
		if r.Method == http.MethodPost && requests.Add(1) == cutAt {
			response.Write([]byte{100}) // the beginning of a frame
		}
	}))
	down := w.serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	w.options.Servers = slices.Insert(w.options.Servers, w.IntN(3), down)
	w.tell("servers are away")
}
