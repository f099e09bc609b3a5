package verdict_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/verdict"
)

type (
	state  = verdict.State
	facts  = verdict.Facts
	result = verdict.Verdict
)

// Requests.
var (
	batch     = payload.Shape{Samples: 2000, Pieces: 1, IsOneGroup: true, Series: 2000, Jobs: 1}
	jobs      = payload.Shape{Samples: 2000, Pieces: 1, IsOneGroup: true, Series: 2000, Jobs: 5}
	extras    = payload.Shape{Samples: 400, Pieces: 1, IsOneGroup: true, Series: 400, Jobs: 1, HasExtras: true}
	batches   = payload.Shape{Samples: 20_000, Pieces: 10, IsOneGroup: true, Series: 2000, Jobs: 1}
	groups    = payload.Shape{Samples: 60, Pieces: 6, Series: 10, Jobs: 1}
	scrapes   = payload.Shape{Samples: 2000, Pieces: 1, IsOneGroup: true, Series: 500, Jobs: 1, HasRepeats: true, SpansTime: true}
	regrouped = payload.Shape{Samples: 2000, Pieces: 1, IsOneGroup: true, Series: 80, Jobs: 1, HasRepeats: true, IsRegrouped: true}
	oneSample = payload.Shape{Samples: 1, Pieces: 1, IsOneGroup: true, Series: 1, Jobs: 1}
	metadata  = payload.Shape{Pieces: 1, IsOneGroup: true, HasExtras: true}
)

// Responses.
var (
	delivered    = client.Answer{Outcome: client.Delivered, Status: 204}
	noConnection = client.Answer{Outcome: client.Retry}
	status500    = client.Answer{Outcome: client.Retry, Status: 500}
	timeout      = client.Answer{Outcome: client.TimedOut, Took: 30 * time.Second}
	reset        = client.Answer{Outcome: client.Retry, Cut: true}
	status401    = client.Answer{Outcome: client.NotAllowed, Status: 401}
	status413    = client.Answer{Outcome: client.TooLarge, Status: 413}
	status429    = client.Answer{Outcome: client.Limited, Status: 429}
	refused      = client.Answer{Outcome: client.Refused, Status: 400, Reason: client.Other}
	tooOld       = client.Answer{Outcome: client.Refused, Status: 400, Reason: client.TooOld}
	future       = client.Answer{Outcome: client.Refused, Status: 400, Reason: client.Other, IsFuture: true}
	outOfOrder   = client.Answer{Outcome: client.Refused, Status: 400, Reason: client.OutOfOrder}
)

// keepsGood makes a refusal that of a storage which has stored the good samples, as Cortex, Mimir and Thanos do.
func keepsGood(a client.Answer) client.Answer {
	a.Partial = true
	return a
}

func counted(a client.Answer, written uint64) client.Answer {
	a.Confirmed, a.Written = true, written
	return a
}

func of(r payload.Shape) facts { return facts{Request: r} }

// searched returns the facts at a storage that accepts other samples, with budget left.
func searched(r payload.Shape, f verdict.Finding) facts {
	return facts{Request: r, Finding: f, IsProven: true, MaySplit: true}
}

func noBudget(r payload.Shape) facts { return facts{Request: r, IsProven: true} }

func compared(r payload.Shape, o flow.Others) facts {
	return facts{Request: r, HasLanes: true, Finding: verdict.Mixed, Others: o}
}

// The rows follow "What follows a response" in egress/STORAGES.md.
func TestDecide(t *testing.T) {
	var first state
	failing, narrowed, bad := state{Failures: 4}, state{Phase: verdict.Narrowed}, state{Class: verdict.Bad}
	tenant, sibling := flow.Others{TenantAccepted: true}, flow.Others{TenantAccepted: true, SiblingAccepted: true}
	retry, halve := result{Action: verdict.Retry}, result{Action: verdict.Shrink, N: 2}
	deadLetters := result{Action: verdict.GiveUp, Class: verdict.Bad}
	for _, tt := range []struct {
		name   string
		answer client.Answer
		state  state
		facts  facts
		want   result
	}{
		{"2xx", delivered, first, of(batch), result{Action: verdict.Count, Delivered: 2000}},
		{"2xx with a count", counted(delivered, 1990), first, of(batch), result{Delivered: 1990, Reason: "refused"}},

		{"no connection, for ever", noConnection, state{Failures: 1000}, of(batches), retry},
		{"5xx", status500, state{Failures: 1}, of(batches), retry},
		{"5xx, four times", status500, failing, of(batches), halve},
		{"5xx for a tiny request, for ever", status500, state{Failures: 1000}, of(oneSample), retry},
		{"500 with exemplars, four times", status500, failing, of(extras), result{Action: verdict.Strip}},
		{"5xx for metadata, three times", status500, state{Failures: 3}, of(metadata), result{Action: verdict.Count}},
		{"reset", reset, state{Failures: 1}, facts{Request: batches, InRow: 9}, retry},
		{"timeout", timeout, state{Failures: 1}, of(batches), halve},
		{"timeout for several groups", timeout, state{Failures: 1}, of(groups), result{Action: verdict.SplitByPiece, N: 6}},
		{"429", status429, state{Failures: 1}, of(batches), halve},
		{"429 for a small request", status429, failing, of(batch), retry},
		{"429 while waiting may help", status429, failing, facts{Request: batches, MayPassLater: true}, retry},
		{"429, ten times", status429, state{Failures: 10}, facts{Request: batches, MayPassLater: true}, halve},
		{"5xx for several groups, four times", status500, failing, of(groups), result{Action: verdict.SplitByPiece, N: 6}},
		{"413", status413, first, of(batches), halve},
		{"413 for one sample", status413, first, of(oneSample), result{Action: verdict.Prove}},

		{"401", status401, state{Failures: 1}, facts{Request: batch, HasLanes: true}, result{Action: verdict.Compare}},
		{"401 for one tenant", status401, state{Failures: 1}, compared(batch, tenant), result{Action: verdict.IsolateTenant}},
		{"5xx for one group, once", status500, state{Failures: 4, Alone: 1}, compared(oneSample, sibling), retry},
		{"5xx for one group", status500, state{Failures: 6, Alone: 3}, compared(batch, sibling), result{Action: verdict.IsolateGroup}},
		{"timeouts for one group", timeout, state{Failures: 2, Alone: 2}, compared(batch, sibling), result{Action: verdict.IsolateGroup}},
		{
			"timeouts for all groups of a tenant", timeout, state{Failures: 2, Alone: 2},
			compared(batch, flow.Others{TenantAccepted: true, SiblingFailed: true}), result{Action: verdict.IsolateTenant},
		},

		{"refusal with a count", counted(keepsGood(tooOld), 5), first, of(batch), result{Delivered: 5, Reason: "too_old"}},
		{"refusal with exemplars", refused, first, of(extras), result{Action: verdict.Strip}},
		{"refusal while nothing else is accepted", refused, first, of(batches), result{Action: verdict.Prove}},
		{"refusal of several batches", refused, first, noBudget(batches), result{Action: verdict.SplitByPiece, N: 4}},
		{"refusal of several scrapes", refused, first, noBudget(scrapes), result{Action: verdict.SplitByTime}},
		{"refusal of several jobs", refused, first, noBudget(jobs), result{Action: verdict.SplitByJob, N: 4}},
		{"refusal of one job", refused, first, searched(batch, 0), result{Action: verdict.SplitBySeries, N: 4, Spends: true}},
		{"refusal of one series", refused, narrowed, searched(oneSample, 0), deadLetters},
		{"refusal without budget", refused, narrowed, noBudget(batch), deadLetters},
		{"refused before", refused, bad, of(batch), result{Action: verdict.Ask, N: 2}},
		{"refused before, and still", refused, bad, searched(batch, verdict.Alike), deadLetters},
		{
			"refused before, and some are accepted", refused, bad, searched(batch, verdict.Mixed),
			result{Action: verdict.SplitBySeries, N: 4, Spends: true},
		},
		{"refused before, with very many others", refused, bad, facts{Request: batch, IsCrowded: true}, deadLetters},
		{"refused before, in several batches", refused, bad, of(batches), result{Action: verdict.SplitByPiece, N: 10}},

		{"stored in part", keepsGood(refused), first, searched(batch, 0), result{Action: verdict.Ask, N: 8, Spends: true}},
		{"stored in part, all singles refused", keepsGood(refused), first, searched(batch, verdict.Alike), deadLetters},
		{"stored in part, refused before", keepsGood(refused), bad, of(batches), deadLetters},
		{
			"stored in part, without budget", keepsGood(refused), narrowed, noBudget(batch),
			result{Action: verdict.GiveUp, Class: verdict.Suspect, Reason: "unconfirmed"},
		},

		{"in the future, while nothing else is accepted", future, first, of(batches), result{Action: verdict.Prove}},
		{"in the future", future, first, searched(batches, 0), result{Action: verdict.Ask, N: 1}},
		{"in the future, the oldest too", future, first, searched(batches, verdict.Alike), deadLetters},
		{"in the future, but not the oldest", future, first, searched(scrapes, verdict.Mixed), result{Action: verdict.SplitByTime}},

		{"too old", tooOld, first, of(batch), result{Action: verdict.Ask, N: 8}},
		{"too old, several batches", tooOld, first, of(batches), result{Action: verdict.Ask, N: 2}},
		{"too old, perhaps as repeats", tooOld, state{IsUncertain: true}, of(batches), result{Action: verdict.SplitByPiece, N: 4}},
		{"too old, the newest too", tooOld, first, searched(batches, verdict.Alike), result{Reason: "too_old"}},
		{"too old, but not the newest", tooOld, first, searched(batches, verdict.Mixed), result{Action: verdict.SplitByPiece, N: 4}},
		{"too old, several scrapes", tooOld, first, of(scrapes), result{Action: verdict.SplitByTime}},
		{"too old, regrouped", tooOld, first, of(regrouped), result{Action: verdict.FindBoundary, N: 8}},
		{
			"too old, regrouped, up to a time", tooOld, first, searched(regrouped, verdict.Alike),
			result{Action: verdict.DropOlder, Reason: "too_old"},
		},
		{"too old, regrouped, some series", tooOld, first, searched(regrouped, verdict.Mixed), result{Action: verdict.SplitByTime}},
		{"refusal behind live samples, unproven", refused, first, facts{Request: batch, IsBehindLive: true}, result{Action: verdict.Prove}},
		{
			"refusal behind live samples, all singles too", refused, first,
			facts{Request: batch, IsBehindLive: true, IsProven: true, Finding: verdict.Alike},
			result{Action: verdict.DropOlder, Reason: "too_old"},
		},
		{"out of order", outOfOrder, first, of(batch), result{Action: verdict.Ask, N: 8}},
		{"out of order, all singles too", outOfOrder, first, searched(batch, verdict.Alike), result{Reason: "out_of_order"}},
		{
			"out of order, one series", outOfOrder, narrowed, of(oneSample),
			result{Action: verdict.GiveUp, Class: verdict.Late, Reason: "out_of_order"},
		},
		{
			"out of order after an unknown outcome", keepsGood(outOfOrder), state{IsUncertain: true}, of(scrapes),
			result{Action: verdict.Recheck, N: 32},
		},
		{
			"out of order after the recheck", keepsGood(outOfOrder), state{IsUncertain: true, Phase: verdict.Rechecked}, of(scrapes),
			result{Action: verdict.KeepNewest, Reason: "unconfirmed"},
		},
	} {
		if got := verdict.Decide(tt.state, tt.facts, tt.answer); got != tt.want {
			t.Errorf("%s: %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

func TestProof(t *testing.T) {
	crowded := state{Class: verdict.Crowded}
	for name, tt := range map[string]struct{ got, want bool }{
		"nothing":                             {verdict.Proof{}.Holds(crowded), false},
		"another request":                     {verdict.Proof{WasFound: true}.Holds(state{}), true},
		"a later sample":                      {verdict.Proof{HasLaterSample: true}.Holds(state{}), true},
		"another part, at some time":          {verdict.Proof{HasDeliveredPart: true}.Holds(state{}), false},
		"the other jobs before a crowded one": {verdict.Proof{HasDeliveredPart: true}.Holds(crowded), true},
		"an acceptance since the refusal":     {verdict.Since{WasOtherAccepted: true}.IsProof(), true},
		"an earlier delivery":                 {verdict.Since{HasDelivered: true}.IsProof(), false},
		"future samples":                      {verdict.Since{IsFuture: true}.IsProof(), false},
		"future samples after a delivery":     {verdict.Since{IsFuture: true, HasDelivered: true}.IsProof(), true},
	} {
		if tt.got != tt.want {
			t.Errorf("%s: proof is %t, want %t", name, tt.got, tt.want)
		}
	}
}

// No history and no fact lets a failure drop a sample, or an unproven refusal that is not about time.
func TestNoSampleIsDroppedWithoutAVerdict(t *testing.T) {
	for _, a := range []client.Answer{noConnection, status500, timeout, reset, status401, status429, status413, refused, keepsGood(refused), future} {
		if verdict.AreAllTooOld([]client.Answer{tooOld, a}) {
			t.Fatalf("a search continues after %+v for a real sample", a)
		}
		var floor verdict.AgeFloor
		probed := verdict.ProbeAges(edge, func(int64) client.Answer { return a })
		floor.EndSearch(verdict.FromSamples, floor.Describe(edge, began), probed, began)
		if upTo := floor.UnsentUpTo(began); upTo != verdict.NoAgeFloor {
			t.Fatalf("samples up to %d are not sent after %+v", upTo, a)
		}
		for _, r := range []payload.Shape{batch, jobs, extras, batches, groups, scrapes, regrouped, oneSample} {
			for bits := range 1 << 10 {
				bit := func(n int) bool { return bits>>n&1 == 1 }
				s := state{Phase: verdict.Phase(bits % 3), IsSearchDue: bit(2), IsUncertain: bit(3), Failures: bits % 7, Alone: bits % 5}
				f := facts{Request: r, HasLanes: bit(4), MaySplit: bit(5), IsCrowded: bit(6), IsProven: bit(7) && verdict.IsFailure(a)}
				f.IsBehindLive = bit(1)
				if bit(8) {
					s.Class = verdict.Crowded
				}
				if bit(9) { // a search for another request has found that these samples are too old
					f.MayHoldUnsent = true
					f.Age = verdict.Age{IsFloorKnown: true, Floor: edge}
				}
				if got := verdict.Decide(s, f, a); got.Action.DropsSamples() {
					t.Fatalf("%+v after %+v, with %+v and %+v", got, a, s, f)
				}
			}
		}
	}
	t.Run("only too old holds samples unsent", checkOnlyTooOldHoldsUnsent)
}
