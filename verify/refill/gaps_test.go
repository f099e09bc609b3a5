package refill_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

var gapHistories = flag.Uint64("gap-histories", 24, "how many histories TestHistoriesOfListedGaps generates")

// With -v it prints how the runs have ended.
func TestHistoriesOfListedGaps(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	ends := map[string]int{}
	for seed := *firstHistory; seed < *firstHistory+expect.Seeds(*gapHistories); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newGapWorld(t, seed)
			w.addEventsOfGap()
			if w.oneIn(10) {
				w.startWithGap(true).checkLeftAlone()
				ends["acknowledged"]++
				return
			}
			ends[string(w.startWithGap(false).checkUnattended())]++
		})
	}
	t.Log(ends)
}

// checkLeftAlone runs a plain refill over an acknowledged gap.
func (w *gapWorld) checkLeftAlone() {
	w.gap = 0
	w.refill()
	for _, sent := range w.sent {
		if !isMarker(sent.Samples[0]) {
			w.fail("an acknowledged gap gets %s at %s", sent.Labels, w.clock(sent.Samples[0].T))
		}
	}
}

func (w *gapWorld) attempt(maySend bool) api.Attempt {
	run := w.newRun()
	attempt, err := run.Unattended(w.t.Context(), maySend)
	if err != nil {
		w.t.Logf("%v; from %s: %s", err, time.UnixMilli(w.whole.From).UTC(), expect.Value(json.Marshal(run.Outcome)))
	}
	return attempt
}

func (w *gapWorld) checkUnattended() api.RefillReason {
	if w.oneIn(6) {
		w.addServerTroubles()
	}
	due := slices.DeleteFunc(slices.Clone(w.lost), func(r record) bool { return !w.isRecoverable(r) || !w.isKeptBeside(r) })
	var second sync.WaitGroup
	if w.oneIn(6) {
		w.tell("two runs begin at once")
		second.Go(func() { w.attempt(true) })
	}
	reason := w.attempt(true).Reason
	second.Wait()
	w.checkSent()
	w.checkWanted()
	w.checkHistogramsWhole()
	isUpgraded := w.upgradedAt != [2]int64{}
	switch {
	case reason == api.RefillClosed:
		w.checkMended(due)
	case reason == api.RefillOldLabels && w.hasOtherLabels && len(w.sent) == 0:
	case isUpgraded && reason != api.RefillFailed: // buckets that are spelled anew stay a hole
		return reason + " after an upgrade"
	case reason == api.RefillIncomplete && w.looksLikeAStuckShard():
		w.checkMended(slices.DeleteFunc(due, func(r record) bool { return strings.HasPrefix(r.metric(), "wait_") }))
		return reason + " after a rule that ended in the gap"
	default:
		w.fail("the gap is not closed: %s", reason)
	}
	return reason
}

// looksLikeAStuckShard says whether series were stored, dropped from before the gap, and are stored again right after it.
// With a rule that drops a bucket, the histogram of a pod that starts between the side and the gap looks the same.
func (w *gapWorld) looksLikeAStuckShard() bool {
	dropsBucket := w.earlier.apply(labels.FromStrings("le", "0.5")).IsEmpty()
	return w.isFiltered && (w.whole.Has(w.earlierIn.From) || dropsBucket) && w.lossIn.Has(w.earlierIn.To)
}

// isKeptBeside says whether the sides of the gap show that a lost sample is wanted.
func (w *gapWorld) isKeptBeside(r record) bool {
	switch {
	case r.metric() == w.storageDrops, strings.HasPrefix(r.metric(), "wait_") && w.upgradedAt != [2]int64{}:
		return false
	case r.isRule() && r.server != w.first: // they come from the server that was current before the gap
		return false
	case r.job() == "prometheus" && w.switches != nil && w.down[1-r.server].Widen(2*interval).Has(r.T):
		return false // the other server may supply its own counters here, and one scrape of this one between them would be a reset
	case !w.isFiltered:
		return true
	}
	isNew := len(w.delivered.between(r.own, 0, w.lossIn.From-minute)) == 0
	endsUnderNewRule := w.lossIn.Has(w.earlierIn.From) && len(withoutMarkers(w.delivered.between(r.own, w.lossIn.To+minute, w.whole.To))) == 0
	if r.job() == "workers" && (isNew || endsUnderNewRule) {
		return false
	}
	return labels.Equal(w.earlier.apply(r.own), w.today.apply(r.own))
}

// checkWanted demands that the rules of its time would have let each sent sample through, under these labels.
func (w *gapWorld) checkWanted() {
	for _, sent := range w.sent {
		own, s := labels.NewBuilder(sent.Labels).Del("cluster", "region").Labels(), sent.Samples[0]
		wasOther := w.earlierIn.Contains(w.scrapesWith(own, s.T)) && !labels.Equal(w.earlier.apply(own), sent.Labels)
		if wasOther && !isMarker(s) || own.Get("__name__") == w.storageDrops {
			w.fail("unwanted: %s at %s", sent.Labels, w.clock(s.T))
		}
	}
}

func (w *gapWorld) checkHistogramsWhole() {
	isOfHistogram := fetch.OneOf("__name__", "wait_bucket", "wait_count")
	dropsBucket := w.earlier.apply(labels.FromStrings("le", "0.5")).IsEmpty()
	for _, sent := range w.sent {
		s, instance := sent.Samples[0], sent.Labels.Get("instance")
		if isMarker(s) || !isOfHistogram.Matches(sent.Labels.Get("__name__")) {
			continue
		}
		var bounds []string
		for _, stored := range w.storage.read([]*labels.Matcher{isOfHistogram, fetch.OneOf("instance", instance)}, s.T, s.T) {
			if !isMarker(stored.Samples[0]) {
				bounds = append(bounds, cmp.Or(strings.TrimSuffix(stored.Labels.Get("le"), ".0"), "count"))
			}
		}
		if got := strings.Join(bounds, " "); got != "+Inf 0.5 1 count" && !(dropsBucket && got == "+Inf 1 count") {
			w.fail("the histogram of %s has only %s at %s", instance, got, w.clock(s.T))
		}
	}
}

// The current server comes back as Prometheus 3 ten scrapes into a gap of forty. A run compares an hour at a time, and what
// it sends must not depend on where that hour ends.
func TestRespelledBucketsAcrossAFullHour(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	newUpgradedWorld := func(t *testing.T, hourAt int64) *gapWorld {
		w := newGapWorldAt(t, rand.New(rand.NewPCG(1, 1)), fullHour-15*minute-hourAt)
		w.lossIn = compare.Period{From: w.whole.From + 15*minute, To: w.whole.From + 25*minute}
		w.upgradedAt[w.first] = w.lossIn.From + 10*interval
		w.targets = nil
		w.addTarget("app", "app:80", w.whole, w.histogram()...)
		return w
	}
	for _, hourAt := range []int64{-3 * minute, 2 * minute, 5 * minute, 9*minute + 30*second} {
		t.Run(fmt.Sprint("the other server takes over/", hourAt/second), func(t *testing.T) {
			w := newUpgradedWorld(t, hourAt)
			w.switches = []int64{w.lossIn.To}
			w.startWithGap(false).refill()
			w.options.AreRulesUnchanged = true
			w.refill()
			w.checkHistogramsWhole()
			expect.Equal(t, "the sent buckets", w.countSentBuckets(), "map[+Inf:10 0.5:10 1:10]")
		})
		t.Run(fmt.Sprint("it stays current/", hourAt/second), func(t *testing.T) {
			w := newUpgradedWorld(t, hourAt).startWithGap(false)
			expect.Equal(t, "the attempt", w.attempt(true).Reason, api.RefillClosed)
			expect.Equal(t, "the sent buckets", w.countSentBuckets(), "map[+Inf:40 0.5:40 1:10 1.0:30]")
		})
	}
}

// countSentBuckets counts samples by their label le.
func (w *gapWorld) countSentBuckets() string {
	counts := map[string]int{}
	for _, sent := range w.sent {
		if bound := sent.Labels.Get("le"); bound != "" && !isMarker(sent.Samples[0]) {
			counts[bound]++
		}
	}
	return fmt.Sprint(counts)
}

func TestPlainRefillLeavesADeletedJobAlone(t *testing.T) {
	w := newPlainWorld(t)
	w.addTarget("deleted", "old:80", w.whole, w.gauge("load"))
	w.earlier.addRule(`{action: drop, source_labels: [job], regex: deleted}`)
	w.earlierIn = compare.Period{To: w.whole.From + 48*minute}
	w.isWidened = true
	w.start().check()
}

func TestWhatTheStorageDoesNotShowIsNotSentAgain(t *testing.T) {
	w := newGapWorld(t, 1).startWithGap(false)
	w.showsNothing = true
	expect.Equal(t, "the first attempt", w.attempt(true), api.Attempt{Reason: api.RefillNotShown, HasSentAll: true})
	w.showsNothing = false
	expect.Equal(t, "the second one", w.attempt(false).Reason, api.RefillNotShown)
	expect.Equal(t, "its samples", len(w.sent), 0)
}

func TestUnattendedRunWaitsForAllServers(t *testing.T) {
	w := newGapWorld(t, 1).startWithGap(false)
	w.options.Servers = w.options.Servers[:1]
	expect.Equal(t, "the attempt", w.attempt(true), api.Attempt{Reason: api.RefillAwaitsServers})
}

func TestWaitForABacklogHasADeadline(t *testing.T) {
	w := newGapWorld(t, 1).startWithGap(false)
	w.cluster.isStuck = true
	expect.Equal(t, "the attempt", w.attempt(true), api.Attempt{Reason: api.RefillAwaitsDelivery})
	expect.Equal(t, "the leases", len(w.cluster.state.Leases()), 0)
}

// A plain refill reads the whole history, in which the storage has the rest of the group.
func TestHistoriesWithADeletedJob(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	for seed := *firstHistory; seed < *firstHistory+expect.Seeds(*gapHistories/4); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newGapWorld(t, seed)
			w.addEventsOfGap()
			w.startWithGap(false)
			job := []string{"app", "workers"}[w.IntN(2)]
			w.tell("the job %s is deleted at the storage", job)
			w.storage.series = slices.DeleteFunc(w.storage.series, func(s *compare.Series) bool { return s.Labels.Get("job") == job })
			w.gap, w.period = 0, compare.Period{From: w.whole.From - 10*minute, To: w.whole.To - 2*minute}
			w.refill()
			w.checkSent()
			for _, sent := range w.sent {
				if sent.Labels.Get("job") == job {
					w.fail("the deleted job gets %s at %s", sent.Labels, w.clock(sent.Samples[0].T))
				}
			}
		})
	}
}

// The standby is Prometheus 3 and the current server is not, so the storage lacks the standby's le="1.0" all the time.
func TestStandbysSpellingIsNotSent(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	for _, current := range []string{"named", "not named", "emptied"} {
		for _, weight := range []int{0, 400} {
			t.Run(fmt.Sprint("the current server is ", current, "/", weight), func(t *testing.T) {
				w := &gapWorld{world: newPlainWorld(t)}
				standby := 1 - w.first
				w.upgradedAt[standby] = w.whole.From
				w.addTarget("app", "app:80", w.whole, w.histogram()...)
				if current == "emptied" {
					w.emptiedAt[w.first] = w.whole.From + 30*minute
				}
				w.start()
				if current == "not named" {
					w.options.Servers = w.options.Servers[standby : standby+1]
				}
				w.options.SliceWeight = weight
				w.options.AreRulesUnchanged = true
				w.check()
			})
		}
	}
}
