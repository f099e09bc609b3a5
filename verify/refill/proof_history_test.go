package refill_test

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/refill"
)

// proofWorld is a world with a gap, in which runs follow each other while time passes.
type proofWorld struct {
	*gapWorld
	keeper proof.Keeper

	isStuck      bool           // a shard stops minutes before the gap
	namesLeftOut bool           // a report has said that series are left out
	matchedIn    compare.Period // a run has checked oneSeries
}

const oneSeries = `cpu_total{instance="web:9100",mode="user"}`

func newProofWorld(t *testing.T, seed uint64) *proofWorld {
	w := &proofWorld{gapWorld: newGapWorld(t, seed)}
	expect.NoError(t, apply(w.cluster, &fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"}))
	w.keeper = proof.Keeper{State: w.cluster.state, Commit: func(_ context.Context, p *fsm.Proof) error {
		return apply(w.cluster, p)
	}}
	return w
}

// addCloudWatch adds an exporter whose timestamps are old, and multiples of a step.
func (w *gapWorld) addCloudWatch(delay, step int64) {
	requests := w.gauge()
	w.addTarget("cloud", "aws:9106", w.whole, metric{[]string{"aws_requests"}, func(server int, at int64) compare.Sample {
		return requests.read(server, (at-delay)/step*step)
	}})
	w.delay = compare.Delay{Min: delay, Max: delay + step}
	w.tell("an exporter's timestamps are %d s old, in steps of %d ms", delay/second, step)
}

// scrapesWith returns when a sample was exposed.
func (w *gapWorld) scrapesWith(own labels.Labels, t int64) compare.Period {
	if own.Get("__name__") == "aws_requests" {
		return compare.Period{From: t + w.delay.Min, To: t + w.delay.Max}
	}
	return compare.Period{From: t, To: t + 1}
}

func (w *proofWorld) addStuckShard(lag int64) {
	w.shardLag = func(r record) int64 { return int64(r.own.Hash()%4/3) * lag }
	w.isStuck = true
	w.tell("a shard is stuck for %d s before the gap", lag/second)
}

func (w *proofWorld) addEventsOfProof() {
	if w.oneIn(2) {
		w.addEventsOfGap()
	} else {
		w.addRestarts()
	}
	if w.oneIn(2) {
		w.addCloudWatch(minute+w.Int64N(15*minute), []int64{1, minute}[w.IntN(2)])
	}
	if w.oneIn(4) {
		w.addStuckShard(minute + w.Int64N(8*minute))
	}
	if w.oneIn(3) {
		selector := []string{`load{job="node"}`, oneSeries}[w.IntN(2)]
		matchers, p := expect.Value(config.ParseSelector(selector)), compare.Period{From: w.between(48, 50), To: w.between(52, 55)}
		w.isLostToo = func(r record) bool { return p.Has(r.T) && fetch.Matches(r.own, matchers) }
		w.tell("%s is lost too, %s", selector, w.span(p))
	}
}

// emptyDisks may empty those of one server or of both, within the gap.
func (w *proofWorld) emptyDisks() {
	if !w.oneIn(4) {
		return
	}
	at := []int64{w.inGap(), w.lossIn.To}[w.IntN(2)]
	w.emptiedAt = [][2]int64{{at, 0}, {0, at}, {at, at}, {at, at}}[w.IntN(4)]
	w.tell("disks are emptied at %s: %t, %t", w.clock(at), w.emptiedAt[0] > 0, w.emptiedAt[1] > 0)
}

// setClock prepares for playing the history once more, up to a later time.
func (w *proofWorld) setClock(now, sentTo int64) {
	w.scrapedTo = now
	w.sentTo = sentTo
	w.cluster.began = time.UnixMilli(now)
	w.options.Servers = nil
	w.lost = nil
	w.tell("it is %s, and the servers have sent up to %s", w.clock(now), w.clock(sentTo))
}

func (w *proofWorld) proof() *proof.Proof { return proof.Load(w.cluster.state, "lts") }

const every = 2 * time.Minute

func (w *proofWorld) record(report *verify.Report, run *proof.Run) {
	report.Record(run)
	run.Time = w.cluster.now().UnixMilli()
	w.namesLeftOut = w.namesLeftOut || report.LeavesOut()
	expect.NoError(w.t, w.keeper.Record(w.t.Context(), run, every))
}

// verify does what the command does on a node.
func (w *proofWorld) verify(p compare.Period, match ...string) {
	w.tell("verify %v runs %s", match, w.span(p))
	options := w.options
	for _, selector := range match {
		options.Selectors = append(options.Selectors, expect.Value(config.ParseSelector(selector)))
	}
	report, err := expect.Value(verify.Open(w.t.Context(), options)).Verify(w.t.Context(), verify.Scope{
		Period: p, SentTo: func(string, string) int64 { return w.sentTo },
		Gaps: func(string, string) absence.Gaps {
			return verify.DescribeGaps(api.NewGapList(w.cluster.state.Gaps()).Gaps, 0)
		},
	})
	if err != nil && strings.HasPrefix(err.Error(), "nothing to compare") {
		w.tell("it has nothing to compare")
		return
	}
	expect.NoError(w.t, err)
	w.record(report, proof.NewRun(proof.Request{Destination: "lts", Match: match}, &config.Verify{}))
}

// verifyIfDue first checks what an earlier run has waited for, and then the rest.
func (w *proofWorld) verifyIfDue() {
	for range 2 {
		if p, isDue := w.proof().Due(w.cluster.now(), fsm.Period{From: w.whole.From, To: w.scrapedTo - 2*minute}, every); isDue {
			w.verify(compare.Period(p))
		}
	}
}

func (w *proofWorld) recordRefill(outcome refill.Outcome) {
	w.namesLeftOut = w.namesLeftOut || outcome.LeftOut > 0
	if report := cmp.Or(outcome.After, outcome.Before); report != nil {
		w.record(report, &proof.Run{VerifyRun: fsm.VerifyRun{Destination: "lts"}, OnlyResolves: true})
	}
}

// refillUnattended makes a second attempt if the first has sent samples, and allows one.
func (w *proofWorld) refillUnattended() api.RefillReason {
	attempt := w.attemptAndCheck()
	if first := w.sent; attempt.Reason == api.RefillIncomplete && !attempt.HasSentAll && len(first) > 0 {
		attempt = w.attemptAndCheck()
		w.sent = append(first, w.sent...)
	}
	return attempt.Reason
}

func (w *proofWorld) attemptAndCheck() api.Attempt {
	w.sent = nil
	w.period = refill.PeriodAround(w.cluster.gap(), w.cluster.now())
	run := w.newRun()
	attempt, err := run.Unattended(w.t.Context(), true)
	w.tell("an unattended refill ends as %s", attempt.Reason)
	if testing.Verbose() {
		w.t.Logf("%v; from %s: %s", err, time.UnixMilli(w.whole.From).UTC(), expect.Value(json.Marshal(run.Outcome)))
	}
	w.recordRefill(run.Outcome)
	w.checkSent()
	w.checkWanted()
	w.checkHistogramsWhole()
	return attempt
}
