package refill_test

import (
	"flag"
	"fmt"
	"runtime/debug"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
)

var proofHistories = flag.Uint64("proof-histories", 12, "how many histories TestHistoriesOfProofs generates")

// No sample that verify would check is lacking in a proven period or a closed gap, unless a report names it as left out.
// With -v it prints how the gaps have ended, and how much was proven.
func TestHistoriesOfProofs(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	ends := map[string]int{}
	for seed := *firstHistory; seed < *firstHistory+expect.Seeds(*proofHistories); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newProofWorld(t, seed)
			w.addEventsOfProof()
			w.runBeforeGap()
			w.emptyDisks()
			w.setClock(w.whole.To, w.whole.To)
			w.startWithGap(false).tell("the gap is listed")
			w.checkProof()
			w.runAfterGap()
			ends[w.cluster.gap().State]++
			if compare.Period(w.proof().Summary().Proven).Contains(w.lossIn) {
				ends["proven across the gap"]++
			}
		})
	}
	t.Log("ends:", ends)
}

// runBeforeGap may meet servers that are late. What they have not sent yet is no finding.
func (w *proofWorld) runBeforeGap() {
	now := w.between(8, 11)
	w.setClock(now, now-w.Int64N(2)*w.Int64N(5*minute))
	w.start()
	w.verify(compare.Period{From: w.whole.From, To: now - 2*minute})
	summary := w.proof().Summary()
	if summary.Proven.To > w.sentTo+interval && w.earlierIn.To == 0 {
		w.fail("proven beyond what was sent: %s", w.span(compare.Period(summary.Proven)))
	}
	if summary.Findings.To != 0 && len(w.lost) == 0 && w.earlierIn.To == 0 {
		w.fail("a finding without a loss: %s", w.span(compare.Period(summary.Findings)))
	}
}

func (w *proofWorld) runAfterGap() {
	last := compare.Period{From: w.between(45, 48), To: w.whole.To - 2*minute}
	steps := []func(){w.verifyIfDue, func() { w.refillUnattended() }, []func(){
		func() { w.verify(compare.Period{From: w.between(10, 56), To: last.To}) },
		func() {
			w.verify(last, oneSeries)
			w.matchedIn = last
		},
		func() {
			w.tell("the findings are acknowledged")
			expect.Value(w.keeper.Acknowledge(w.t.Context(), "lts"))
		},
	}[w.IntN(3)]}
	for _, i := range w.Perm(len(steps)) {
		steps[i]()
		w.checkProof()
	}
	isOrdinary := !w.isStuck && w.earlierIn.To == 0 && w.emptiedAt == [2]int64{} && w.upgradedAt == [2]int64{}
	if isOrdinary && w.cluster.gap().State != api.GapClosed {
		w.fail("the gap is not closed")
	}
}

func (w *proofWorld) checkProof() {
	summary, gap := w.proof().Summary(), w.cluster.gap()
	proven, closed := compare.Period(summary.Proven), []compare.Period{w.lossIn}
	for _, p := range gap.Missing {
		closed = compare.Subtract(closed, []compare.Period{verify.PeriodOf(p)})
		if proven.Overlaps(verify.PeriodOf(p)) {
			w.fail("an open gap is proven: %s", w.span(proven))
		}
	}
	w.period = compare.Period{From: w.whole.From - compare.DelayMax, To: w.whole.To}
	for _, r := range w.lost {
		isProven := proven.Has(r.T) && w.isChecked(r)
		scraped := w.scrapesWith(r.own, r.T)
		isClosed := compare.AnyContains(closed, scraped) || gap.State == api.GapClosed && w.isSkipped(r, scraped.From)
		if (isProven || isClosed) && w.isLacking(r) && !w.isLeftOut(r) {
			w.fail("lacking (proven: %t, closed: %t): %s at %s", isProven, isClosed, r.own, w.clock(r.T))
		}
	}
}

// isChecked says whether the runs must have seen a loss. At a large site, they check only some series of each metric.
func (w *proofWorld) isChecked(r record) bool {
	if w.options.SliceWeight == 0 || r.metric() == "up" || r.job() == "cloud" || w.lossIn.Has(r.T) {
		return true
	}
	return r.T > w.lossIn.To && (r.metric() == "load" || w.matchedIn.Has(r.T))
}

// isLacking says whether a lost sample still leaves a hole that a server could fill.
func (w *proofWorld) isLacking(r record) bool {
	reach := int64(interval)
	if r.metric() == "usage_total" || r.job() == "cloud" { // with an exporter's timestamps, one missed scrape is no hole
		reach += 20 * second
	}
	if len(withoutMarkers(w.delivered.between(r.own, r.T-reach, r.T+reach))) > 0 {
		return false
	}
	if r.metric() == "aws_requests" {
		return w.has(0, r.own, r.Sample) || w.has(1, r.own, r.Sample)
	}
	return w.isRecoverable(r)
}

// isLeftOut demands both a report that says so, and a reason: a rule, or a series that does not span the gap, and
// of which the side before it says nothing.
func (w *proofWorld) isLeftOut(r record) bool {
	unfiltered := *w.gapWorld
	unfiltered.isFiltered = false
	if !unfiltered.isKeptBeside(r) { // it is ignored, or another server's to supply
		return true
	}
	isStoredIn := func(from, to int64) bool { return len(withoutMarkers(w.delivered.between(r.own, from, to))) > 0 }
	spansGap := isStoredIn(0, w.lossIn.From) && isStoredIn(w.lossIn.To, w.whole.To)
	hasNoSideBefore := w.isStuck || w.isFiltered && min(w.emptiedAt[0], w.emptiedAt[1]) > 0
	return w.namesLeftOut && (!w.isKeptBeside(r) || hasNoSideBefore && !spansGap)
}

func (w *gapWorld) countSent(metric string) (count int64) {
	for _, sent := range w.sent {
		if sent.Labels.Get("__name__") == metric {
			count++
		}
	}
	return count
}

func newQuarterHourGap(t *testing.T) *proofWorld {
	w := newProofWorld(t, 1)
	w.lossIn = compare.Period{From: w.whole.From + 20*minute, To: w.whole.From + 35*minute}
	return w
}

func TestOldTimestampsAreRefilledUnattended(t *testing.T) {
	for _, delay := range []int64{10 * minute, 10*minute + 7, 50 * minute} {
		w := newQuarterHourGap(t)
		w.addCloudWatch(delay, 1)
		// A rule may have made this hole, which the run passes while it looks back.
		w.isLostToo = func(r record) bool {
			return r.metric() == "load" && w.clock(r.T).Truncate(2*time.Minute) == 12*time.Minute
		}
		w.startWithGap(false)
		expect.Equal(t, "the attempt", w.refillUnattended(), api.RefillClosed)
		expect.Equal(t, "the samples with old timestamps", w.countSent("aws_requests"), 60)
		for _, sent := range w.sent {
			if w.isLostToo(record{Sample: sent.Samples[0], own: sent.Labels}) {
				w.fail("another hole gets %s", sent.Labels)
			}
		}
	}
}

// After a restart, Prometheus sends no sample whose timestamp is older than its start. With a gap that is shorter than the
// delay, most of those are neither scraped nor stamped within it.
func TestOldTimestampsThatARestartSkipsAreRefilledUnattended(t *testing.T) {
	expect.Slow(t)
	for _, length := range []int64{2 * minute, 15 * minute} {
		for _, step := range []int64{1, minute, 5 * minute} {
			t.Run(fmt.Sprintf("a gap of %d s, steps of %d ms", length/second, step), func(t *testing.T) {
				w := newQuarterHourGap(t)
				w.lossIn.To = w.lossIn.From + length
				w.addCloudWatch(10*minute, step)
				w.isLostToo = func(r record) bool {
					return r.metric() == "aws_requests" && r.T >= w.lossIn.From-10*minute && r.T < w.lossIn.To
				}
				w.startWithGap(false)
				expect.Equal(t, "the attempt", w.refillUnattended(), api.RefillClosed)
				for _, r := range w.lost {
					if r.metric() == "aws_requests" && w.isLacking(r) {
						w.fail("lacking: %s at %s", r.own, w.clock(r.T))
					}
				}
			})
		}
	}
}

// The servers have nothing from before the gap then, and the series is still lacking after it, as if a rule had dropped it.
func TestOldTimestampsThatServersWithEmptiedDisksSkipKeepTheGapOpen(t *testing.T) {
	w := newQuarterHourGap(t)
	w.addCloudWatch(14*minute, 1)
	restart := w.lossIn.To - 3*minute
	w.down = [2]compare.Period{{From: restart - interval, To: restart}, {From: restart - interval, To: restart}}
	w.emptiedAt = [2]int64{restart, restart}
	w.startWithGap(false)
	expect.Equal(t, "the attempt", w.refillUnattended(), api.RefillIncomplete)
	w.checkProof()
	w.refill()
	expect.Equal(t, "whether a person's refill sends them", w.countSent("aws_requests") >= 3*minute/interval, true)
}

func TestStuckShardIsLeftToAPerson(t *testing.T) {
	w := newQuarterHourGap(t)
	w.shardLag = func(r record) int64 { return map[string]int64{"info": 10 * minute}[r.metric()] }
	w.startWithGap(false)
	expect.Equal(t, "the attempt", w.refillUnattended(), api.RefillIncomplete)
	expect.Equal(t, "its samples of that shard", w.countSent("info"), 0)
	w.refill()
	expect.Equal(t, "those of a person", w.countSent("info"), 2*25*minute/interval)
	expect.Equal(t, "the gap", w.cluster.gap().State, api.GapClosed)
}

func TestServersWithEmptiedDisksAndNewRulesSendNothingUnwanted(t *testing.T) {
	w := newQuarterHourGap(t)
	w.emptiedAt = [2]int64{w.lossIn.From + 5*minute, w.lossIn.From + 5*minute}
	w.earlier.addRule(`{action: drop, source_labels: [__name__], regex: load}`)
	w.earlierIn.To = w.lossIn.To - minute
	w.startWithGap(false)
	expect.Equal(t, "the attempt", w.refillUnattended(), api.RefillIncomplete)
	expect.Equal(t, "whether a metric that is stored at both edges is sent", w.countSent("info") >= 2*10*minute/interval, true)
}

func TestOldTimestampsThatWereJustScrapedAreNeitherMissingNorProven(t *testing.T) {
	w := newQuarterHourGap(t)
	w.addCloudWatch(10*minute+7, 1)
	now := w.whole.From + 18*minute
	w.setClock(now, now-interval)
	w.start()
	w.verify(compare.Period{From: w.whole.From, To: now - 2*minute})
	summary := w.proof().Summary()
	expect.Equal(t, "the result", summary.Last.Result, verify.Complete)
	expect.Equal(t, "the end of the proof", w.clock(summary.Proven.To).Truncate(time.Minute), 7*time.Minute)
}

// The standby's buckets do not fit the stored ones, which are of other scrapes. They are lacking all the same.
func TestBucketsThatOnlyAnEmptiedServerHadAreNotProven(t *testing.T) {
	expect.Slow(t)
	for _, c := range []struct {
		name, bound                 string
		isUpgraded, beginsInTheLoss bool
	}{
		{name: "the last bucket", bound: "+Inf"},
		{name: "the count"},
		{name: "of a pod that begins meanwhile", bound: "1", beginsInTheLoss: true},
		{name: "the server comes back as Prometheus 3", bound: "0.5", isUpgraded: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newQuarterHourGap(t)
			life, stuck := w.whole, compare.Period{From: w.lossIn.From - 5*minute, To: w.lossIn.From}
			if c.beginsInTheLoss {
				life.From = stuck.From + minute
			}
			w.addTarget("app", "app:80", life, w.histogram()...)
			w.addTarget("app", "other:80", w.whole, w.histogram()...)
			w.isLostToo = func(r record) bool {
				isOfHistogram := r.own.Get("instance") == "app:80" && r.metric() != "up"
				return stuck.Has(r.T) && isOfHistogram && r.own.Get("le") == c.bound
			}
			w.emptiedAt[w.first] = w.lossIn.From + 5*minute
			if c.isUpgraded {
				w.upgradedAt[w.first] = w.emptiedAt[w.first]
			}
			w.startWithGap(false)
			w.verify(compare.Period{From: w.whole.From, To: w.whole.To - 2*minute})
			isFound := compare.Period(w.proof().Summary().Findings).Has(stuck.From + 2*minute)
			expect.Equal(t, "whether the loss is found", isFound, true)
			w.refillUnattended()
			w.checkProof()
		})
	}
}

// A rolling upgrade empties the disk of the current server last. Until then, the standby alone has le="1.0".
func TestUpgradeThatEmptiesTheCurrentServerIsProven(t *testing.T) {
	w := newProofWorld(t, 1)
	w.lossIn = compare.Period{}
	upgrade := w.whole.From + 30*minute
	w.upgradedAt[1-w.first] = w.whole.From
	w.upgradedAt[w.first] = upgrade
	w.emptiedAt[w.first] = upgrade
	w.switches = []int64{upgrade}
	w.addTarget("app", "app:80", w.whole, w.histogram()...)
	w.start()
	w.verify(compare.Period{From: w.whole.From, To: w.whole.To - 2*minute})
	expect.Equal(t, "the result", w.proof().Summary().Last.Result, verify.Complete)
}

// The hole of a series begins where the servers' disks do. That does not make it stored up to the gap.
func TestSeriesThatWasDroppedLongBeforeDisksWereEmptiedIsNotSent(t *testing.T) {
	w := newQuarterHourGap(t)
	w.addCloudWatch(15*minute, 1) // so that the run looks back to when the series was stored
	w.emptiedAt = [2]int64{w.lossIn.From + minute, w.lossIn.From + minute}
	w.earlier.addRule(`{action: drop, source_labels: [__name__], regex: load}`)
	w.earlierIn = compare.Period{From: w.lossIn.From - 10*minute, To: w.lossIn.To - minute}
	w.startWithGap(false)
	expect.Equal(t, "the attempt", w.refillUnattended(), api.RefillIncomplete)
	expect.Equal(t, "its samples of the dropped metric", w.countSent("load"), 0)
}

// A rule may have dropped the series just as well, so only the gap's ID sends the minutes before it.
func TestLossThatBeginsBeforeAnAcknowledgedGapIsSkippedWithIt(t *testing.T) {
	w := newQuarterHourGap(t)
	w.shardLag = func(r record) int64 { return map[string]int64{"info": 10 * minute}[r.metric()] }
	w.startWithGap(true).checkLeftAlone()
	w.gap = 1
	w.refill()
	expect.Equal(t, "the samples of that shard", w.countSent("info"), 2*25*minute/interval)
}
