package refill_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/refill"
	"github.com/highlander-io/highlander/verify/replicas"
)

var (
	histories    = flag.Uint64("histories", 60, "how many histories TestHistories generates")
	firstHistory = flag.Uint64("first-history", 1, "the seed of the first one")
)

// world has a site, maybe a second one with the same host names, their storage and a node.
type world struct {
	*site
	t       *testing.T
	storage *database
	sent    []compare.Series // one sample each
	options verify.Options
	period  compare.Period
	node    string
	gap     uint64 // the value of --gap
}

func newWorld(t *testing.T, seed uint64, movesInstance bool) *world {
	random := rand.New(rand.NewPCG(seed, 0))
	start := fullHour + random.Int64N(24*60*minute)
	label := []string{"cluster", "cluster", "site"}[random.IntN(3)] // only cluster names a group
	w := newEmptyWorld(t, random, label, start)
	w.movesInstance = movesInstance
	w.addEvents()
	w.start()
	if w.oneIn(3) {
		other := newSite(random, label, "lab", w.whole)
		other.play(w.storage)
		w.tell("another %s has the same host names", label)
		if w.oneIn(2) {
			w.nameServers(other)
			w.tell("its servers are named too")
		}
	}
	w.chooseFlags()
	return w
}

// newPlainWorld returns one without events, to which a test adds its own. A full hour is eleven minutes after its start.
func newPlainWorld(t *testing.T) *world {
	w := newEmptyWorld(t, rand.New(rand.NewPCG(1, 0)), "cluster", fullHour+49*minute)
	w.period = compare.Period{From: w.whole.From - 10*minute, To: w.whole.To - 2*minute}
	return w
}

func newEmptyWorld(t *testing.T, random *rand.Rand, label string, start int64) *world {
	w := &world{site: newSite(random, label, "shop", compare.Period{From: start, To: start + length}), t: t, storage: &database{}}
	w.options.Options = replicas.Options{Storage: w.serve(serveStorage(w.storage)), Now: func() time.Time { return time.UnixMilli(w.whole.To) }}
	w.node = w.serve(serveNode(w.store)).URL
	return w
}

func (w *world) store(set labels.Labels, sample compare.Sample) {
	w.storage.add(set, sample)
	w.sent = append(w.sent, compare.Series{Labels: set, Samples: []compare.Sample{sample}})
}

// start lets the history happen.
func (w *world) start() *world {
	w.play(w.storage)
	w.nameServers(w.site)
	return w
}

func (w *world) serve(handler http.Handler) fetch.Endpoint {
	server := httptest.NewServer(handler)
	w.t.Cleanup(server.Close)
	return fetch.Endpoint{URL: server.URL}
}

func (w *world) nameServers(s *site) {
	for i, d := range s.servers {
		w.options.Servers = append(w.options.Servers, w.serve(serveServer(d, s.today, fmt.Sprint(i))))
	}
}

func (w *world) chooseFlags() {
	w.period = compare.Period{From: w.whole.From - 10*minute, To: w.whole.To - 2*minute}
	if w.oneIn(2) {
		w.period.From = w.between(0, 40)
		w.period.To = min(w.period.To, w.period.From+6*minute+w.Int64N(40*minute))
	}
	w.options.AreRulesUnchanged = !w.isWidened && w.oneIn(4)
	weight := []int{0, 2500, 400}[w.IntN(3)]
	w.options.SliceWeight = weight
	if w.oneIn(4) {
		w.options.Selectors = [][]*labels.Matcher{expect.Value(config.ParseSelector(`{__name__!=""}`))}
	}
	w.tell("the run is %s, with --match %v, --rules-unchanged=%t and reads of %d", w.span(w.period), w.options.Selectors,
		w.options.AreRulesUnchanged, weight)
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(w.story, "; "))
}

func (w *world) newRun() *refill.Run {
	return refill.New(refill.Options{
		Checker: expect.Value(verify.Open(w.t.Context(), w.options)), Period: w.period, Node: apiclient.ForWebPort(w.node), Destination: "lts",
		Gap: w.gap, Now: w.options.Now, Waiting: func(string) {}, Progress: func(string) func(float64) { return nil },
	})
}

// refill does all that the command does. Its first step is all that verify does.
func (w *world) refill() refill.Outcome {
	ctx := w.t.Context()
	run := w.newRun()
	if err := run.Compare(ctx); err != nil {
		w.fail("verify fails: %v", err)
	}
	if plans := expect.Value(run.Plan(ctx)); len(plans) > 0 {
		expect.NoError(w.t, run.Send(ctx, plans))
	}
	if testing.Verbose() {
		w.t.Logf("from %s: %s", time.UnixMilli(w.whole.From).UTC(), expect.Value(json.Marshal(run.Outcome)))
	}
	return run.Outcome
}

// The flags -histories and -first-history run more of them, and -v prints the reports.
func TestHistories(t *testing.T) { checkHistories(t, false) }

// One reload may both add an external label and shorten the label instance.
func TestHistoriesInWhichInstanceChangesToo(t *testing.T) { checkHistories(t, true) }

// The one series that is checked for its metric may be one that a filter used to drop.
func TestLossBehindAWidenedFilterIsMended(t *testing.T) {
	w := newPlainWorld(t)
	w.earlier.addRule(`{action: keep, source_labels: [__name__], regex: ".*_total"}`)
	w.earlierIn = compare.Period{To: w.whole.From + 48*minute}
	w.isWidened = true
	w.lossIn = compare.Period{From: w.whole.From + 15*minute, To: w.whole.From + 21*minute}
	w.isLost = func(r record) bool { return r.own.Get("instance") == "web:9100" }
	w.isLossOfJob = true
	w.options.SliceWeight = 400 // so that the site is too large for a check of every series
	w.start().check()
}

// A refill reads an hour at a time. The hour that ends within the gap must see the filter too.
func TestFilterThatEndsJustAfterAGapHoldsForAllOfIt(t *testing.T) {
	w := newPlainWorld(t)
	w.earlier.addRule(`{action: drop, source_labels: [__name__], regex: load}`)
	w.earlierIn = compare.Period{To: w.whole.From + 23*minute}
	w.isWidened = true
	w.lossIn = compare.Period{From: w.whole.From - minute, To: w.whole.From + 20*minute}
	w.isLost = func(record) bool { return true }
	w.start().check()
	for _, sent := range w.sent {
		if sent.Labels.Get("__name__") == "load" {
			w.fail("the filter had dropped %s", sent.Labels)
		}
	}
}

func checkHistories(t *testing.T, movesInstance bool) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // the heap is tiny, and would be collected all the time
	for seed := *firstHistory; seed < *firstHistory+expect.Seeds(*histories); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { newWorld(t, seed, movesInstance).check() })
	}
}

func (w *world) check() {
	losses := slices.DeleteFunc(slices.Clone(w.lost), func(r record) bool { return !w.isRecoverable(r) })
	due := slices.DeleteFunc(slices.Clone(losses), w.mayStay)
	outcome := w.refill()
	w.checkSent()
	w.checkNoFalseAlarm(outcome.Before)
	if w.isLossOfJob || w.options.Selectors != nil {
		w.checkFound(losses, outcome.Before)
		w.checkMended(due)
	}
	if sent := len(w.sent); sent > 0 {
		w.checkNoFalseAlarm(w.refill().Before)
		if len(w.sent) > sent {
			w.fail("a second run sends %s at %s", w.sent[sent].Labels, w.clock(w.sent[sent].Samples[0].T))
		}
	}
}

// has says whether a server has this very sample.
func (w *world) has(server int, own labels.Labels, s compare.Sample) bool {
	found := w.servers[server].between(own, s.T, s.T)
	return len(found) == 1 && math.Float64bits(found[0].V) == math.Float64bits(s.V)
}

// checkSent demands that each sent sample is a server's, doubles nothing, and is no standby's alert.
func (w *world) checkSent() {
	ownOf := map[uint64]labels.Labels{}
	for _, s := range slices.Concat(w.servers[0].series, w.servers[1].series) {
		ownOf[w.today.apply(s.Labels).Hash()] = s.Labels
	}
	var alerts []record
	for _, sent := range w.sent {
		r := record{Sample: sent.Samples[0], own: ownOf[sent.Labels.Hash()]}
		if !w.has(0, r.own, r.Sample) {
			r.server = 1
		}
		switch {
		case len(w.lost) == 0:
			w.fail("a complete storage gets %s at %s", sent.Labels, w.clock(r.T))
		case !w.has(r.server, r.own, r.Sample):
			w.fail("no server has %s at %s", sent.Labels, w.clock(r.T))
		case isMarker(r.Sample):
			w.checkMarker(r)
		case len(withoutMarkers(w.delivered.between(r.own, r.T-interval/3, r.T+interval/3))) > 0:
			w.fail("doubled: %s at %s", sent.Labels, w.clock(r.T))
		case r.metric() == "ALERTS" && !w.has(1-r.server, r.own, r.Sample):
			alerts = append(alerts, r)
		}
		w.delivered.add(r.own, r.Sample)
	}
	steady := labels.FromStrings("__name__", "cpu_total", "job", "node", "instance", "db:9100", "mode", "user")
	for _, r := range alerts {
		beside := w.delivered.between(steady, r.T-interval, r.T+interval)
		isOwn := func(s compare.Sample) bool { return w.has(r.server, steady, s) }
		if w.currentAt(r.T) != r.server && len(beside) > 1 && !slices.ContainsFunc(beside, isOwn) {
			w.fail("a standby's alert is sent: %s at %s", r.own, w.clock(r.T))
		}
	}
}

// checkMarker demands that a series which was delivered to its end does not get the other server's stale marker too.
func (w *world) checkMarker(marker record) {
	isNear := func(r record) bool { return labels.Equal(r.own, marker.own) && r.T > marker.T-3*interval }
	next := w.delivered.between(marker.own, marker.T, marker.T+interval)
	if len(next) > 0 && isMarker(next[0]) && next[0].T > marker.T && !slices.ContainsFunc(w.lost, isNear) {
		w.fail("a second stale marker: %s at %s", marker.own, w.clock(marker.T))
	}
}

func (w *world) checkNoFalseAlarm(report *verify.Report) {
	for _, g := range report.Groups {
		for _, f := range g.Findings {
			p := compare.Period{From: f.From.UnixMilli(), To: f.To.UnixMilli()}
			isLack := f.Kind != compare.Twice && f.Kind != compare.FalseReset
			isOfLoss := isLack && len(w.lost) > 0 && w.lossIn.Widen(minute).Overlaps(p)
			isOfFilter := f.Kind == compare.Absent && w.isWidened
			// After two changes at once, verify may know that a job had other labels, and not find each series under them.
			isUnsure := f.Kind == compare.MissingUnderOtherLabels && w.movesInstance && w.earlierIn.Widen(minute).Contains(p)
			if !isOfLoss && !isOfFilter && !isUnsure {
				w.fail("a false alarm: %s %s, %d samples such as %s", f.Kind, w.span(p), f.Samples, f.Example)
			}
		}
	}
}

// isRecoverable says whether a lost sample leaves a hole within the period, for which a server can supply a sample.
func (w *world) isRecoverable(r record) bool {
	if isMarker(r.Sample) || !w.period.Widen(-2*interval).Has(r.T) || len(w.delivered.between(r.own, r.T, r.T)) > 0 {
		return false
	}
	seesEdge := w.period.Has(w.lossIn.From) && w.whole.Has(w.lossIn.From)
	isOnDisk := r.T > w.emptiedAt[r.server]+2*interval
	switch {
	case r.metric() == "ALERTS":
		// In a gap, any one server may supply the alerts. The storage shows which was current only if the run sees an edge.
		return seesEdge && w.down == [2]compare.Period{} && w.lossIn.From > w.emptiedAt[r.server]+minute
	case r.isRule(): // only the current server supplies them, and the moment of a switchover is not stored
		return isOnDisk && !w.down[0].Widen(2*minute).Has(r.T) && !w.down[1].Widen(2*minute).Has(r.T)
	case r.job() == "prometheus": // only a server that is stored at an edge supplies its own counters
		return w.emptiedAt == [2]int64{} && w.currentAt(w.lossIn.From-interval) == r.server && seesEdge
	}
	// The first and last scrapes of a pod depend on the server.
	return slices.ContainsFunc(w.servers[:], func(d *database) bool {
		return len(withoutMarkers(d.between(r.own, r.T-3*interval, r.T+3*interval))) >= 6
	})
}

// mayStay says whether there is a reason not to send a lost sample: the loss is in or beside a period in which the
// series had other labels, or was filtered.
func (w *world) mayStay(r record) bool {
	if w.earlierIn.To == 0 || !w.earlierIn.Widen(minute).Overlaps(w.lossIn) {
		return false
	}
	return !labels.Equal(w.earlier.apply(r.own), w.today.apply(r.own))
}

func (w *world) checkFound(losses []record, report *verify.Report) {
	var findings []verify.Finding
	for _, g := range report.Groups {
		findings = append(findings, g.Findings...)
	}
	for _, r := range losses {
		isFound := slices.ContainsFunc(findings, func(f verify.Finding) bool {
			p := compare.Period{From: f.From.UnixMilli(), To: f.To.UnixMilli()}
			return p.Widen(3*interval).Has(r.T) && slices.Contains(f.Jobs, r.job())
		})
		if !isFound {
			w.fail("not found: %s at %s", r.own, w.clock(r.T))
		}
	}
}

func (w *world) checkMended(due []record) {
	for _, r := range due {
		reach := int64(interval)
		if r.metric() == "usage_total" { // the exporter collects up to 20 s apart
			reach += 20 * second
		}
		if len(withoutMarkers(w.delivered.between(r.own, r.T-reach, r.T+reach))) == 0 {
			w.fail("not mended: %s at %s", r.own, w.clock(r.T))
		}
		if r.job() == "pods" {
			w.checkEnded(r.own)
		}
	}
}

// checkEnded demands a stale marker for a series that a server saw end during the loss.
func (w *world) checkEnded(own labels.Labels) {
	p := w.period.Widen(-minute)
	for _, d := range w.servers {
		seen := d.between(own, max(p.From, w.lossIn.From+interval), min(p.To, w.lossIn.To-interval))
		if stored := w.delivered.between(own, 0, w.whole.To); slices.ContainsFunc(seen, isMarker) && !isMarker(stored[len(stored)-1]) {
			w.fail("not ended: %s", own)
		}
	}
}
