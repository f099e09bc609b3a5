package verdict_test

import (
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/verdict"
	"github.com/highlander-io/highlander/test/expect"
)

// Sample times, in milliseconds.
const (
	minute = int64(time.Minute / time.Millisecond)
	hour   = 60 * minute
	edge   = 10 * hour
)

var began = time.Unix(1e9, 0)

// raise records a search that has found the edge of the window at upTo, for a request that begins just before it.
func raise(f *verdict.AgeFloor, search verdict.Search, upTo int64, now time.Time) {
	f.BeginSearch(search, now)
	f.EndSearch(search, f.Describe(upTo-1, now), verdict.Probed{IsTooOld: true, UpTo: upTo, HasEdge: true}, now)
}

func foundEdge(f *verdict.AgeFloor) { raise(f, verdict.FromSamples, edge, began) }

func TestUnsentUpTo(t *testing.T) {
	deliveredOlder := func(f *verdict.AgeFloor) { f.RecordDelivered(edge-hour, edge-hour, began) }
	for name, tt := range map[string]struct {
		history func(*verdict.AgeFloor)
		after   time.Duration
		want    int64
	}{
		"no search":          {history: deliveredOlder, want: verdict.NoAgeFloor},
		"a search":           {history: foundEdge, after: 59 * time.Second, want: edge},
		"a minute later":     {history: foundEdge, after: time.Minute, want: verdict.NoAgeFloor},
		"older ones arrived": {history: func(f *verdict.AgeFloor) { foundEdge(f); deliveredOlder(f) }, want: edge - hour - 1},
		"a head start holds samples that would be accepted": {
			history: func(f *verdict.AgeFloor) { raise(f, verdict.FromEdge, edge, began); deliveredOlder(f) },
			after:   119 * time.Second, want: edge + minute,
		},
	} {
		var f verdict.AgeFloor
		tt.history(&f)
		expect.Equal(t, name, f.UnsentUpTo(began.Add(tt.after)), tt.want)
	}
	expect.Equal(t, "it applies to a request", state{}.MayStayUnsent(), true)
	expect.Equal(t, "it applies to a probe", state{IsProbe: true}.MayStayUnsent(), false)
}

func TestChooseSearch(t *testing.T) {
	nothing := func(*verdict.AgeFloor) {}
	delivering := func(upTo int64) func(*verdict.AgeFloor) {
		return func(f *verdict.AgeFloor) { foundEdge(f); f.RecordDelivered(edge+minute, upTo, began) }
	}
	inVain := func(search verdict.Search, p verdict.Probed) func(*verdict.AgeFloor) {
		return func(f *verdict.AgeFloor) {
			foundEdge(f)
			f.BeginSearch(search, began)
			f.EndSearch(search, f.Describe(edge+minute, began), p, began)
		}
	}
	accepted := verdict.Probed{HasEdge: true}
	for name, tt := range map[string]struct {
		history func(*verdict.AgeFloor)
		oldest  int64
		waiting uint64
		after   time.Duration
		want    verdict.Search
	}{
		"a backlog":                {nothing, hour, 65, 0, verdict.FromSamples},
		"a few batches":            {nothing, hour, 64, 0, verdict.NoSearch},
		"other series arrive":      {func(f *verdict.AgeFloor) { f.RecordDelivered(hour, hour, began) }, hour, 65, 0, verdict.NoSearch},
		"the floor explains it":    {foundEdge, edge, 65, 0, verdict.NoSearch},
		"the floor has expired":    {foundEdge, edge, 65, time.Minute, verdict.FromSamples},
		"the edge has caught up":   {delivering(edge + 2*minute), edge + minute, 65, 0, verdict.FromEdge},
		"one exporter lags":        {delivering(edge + hour), edge + minute, 65, 0, verdict.NoSearch},
		"long after the last edge": {foundEdge, edge + minute, 65, 15 * time.Minute, verdict.FromSamples},

		"just after a vain race":    {inVain(verdict.FromEdge, accepted), edge + minute, 65, 2 * time.Second, verdict.NoSearch},
		"soon after a vain race":    {inVain(verdict.FromEdge, accepted), edge + minute, 65, 3 * time.Second, verdict.FromEdge},
		"real samples were taken":   {inVain(verdict.FromSamples, verdict.Probed{}), edge, 65, 59 * time.Second, verdict.NoSearch},
		"a minute after that":       {inVain(verdict.FromSamples, verdict.Probed{}), edge, 65, time.Minute, verdict.FromSamples},
		"only repeats were refused": {inVain(verdict.FromSamples, accepted), edge, 65, 14 * time.Minute, verdict.NoSearch},
	} {
		var f verdict.AgeFloor
		tt.history(&f)
		now := began.Add(tt.after)
		expect.Equal(t, name, f.ChooseSearch(f.Describe(tt.oldest, now), 100, 100+tt.waiting, now), tt.want)
	}
}

func TestHeadStart(t *testing.T) {
	var f verdict.AgeFloor
	for i, step := range []struct {
		search  verdict.Search
		oldest  int64
		hasEdge bool
		want    int64
	}{
		{verdict.FromSamples, edge, true, 0},
		{verdict.FromEdge, edge, true, minute},
		{verdict.FromEdge, edge, true, 2 * minute},
		{verdict.FromEdge, edge, true, 4 * minute},
		{verdict.FromEdge, edge, true, 8 * minute},
		{verdict.FromEdge, edge, true, 8 * minute},
		{verdict.FromEdge, edge + minute, true, 0}, // the request was not refused because of the edge
		{verdict.FromEdge, edge, true, minute},
		{verdict.FromEdge, edge, false, 0}, // the edge is hours ahead
	} {
		f.EndSearch(step.search, f.Describe(step.oldest, began), verdict.Probed{IsTooOld: true, UpTo: edge, HasEdge: step.hasEdge}, began)
		if got := f.UnsentUpTo(began) - edge; got != step.want {
			t.Errorf("step %d: a head start of %d ms, want %d", i, got, step.want)
		}
	}
}

func TestProbeAges(t *testing.T) {
	for name, tt := range map[string]struct {
		from   int64
		beyond client.Answer // the response for a time after the edge
		want   verdict.Probed
		slack  int64
	}{
		"the first probe is accepted": {edge + 1, delivered, verdict.Probed{HasEdge: true}, 0},
		"the edge is near":            {edge - 70*minute, delivered, verdict.Probed{IsTooOld: true, UpTo: edge, HasEdge: true}, minute / 4},
		"the edge is far":             {hour, delivered, verdict.Probed{IsTooOld: true, UpTo: 3 * hour}, 0},
		"later probes fail":           {edge - 70*minute, timeout, verdict.Probed{IsTooOld: true, UpTo: edge}, minute / 4},
	} {
		refusedUpTo := tt.from
		got := verdict.ProbeAges(tt.from, func(at int64) client.Answer {
			expect.Equal(t, name+": at most 30 minutes after a refused probe", at <= refusedUpTo+30*minute, true)
			if at > edge {
				return tt.beyond
			}
			refusedUpTo = max(refusedUpTo, at)
			return tooOld
		})
		if got.UpTo <= tt.want.UpTo && got.UpTo >= tt.want.UpTo-tt.slack {
			got.UpTo = tt.want.UpTo
		}
		expect.Equal(t, name, got, tt.want)
	}
}

func TestDecideAboutAge(t *testing.T) {
	aged := func(r payload.Shape, floor int64, probe verdict.Finding) facts {
		age := verdict.Age{Oldest: edge, Newest: edge + 10*minute, IsFloorKnown: true, Floor: floor, OldestProbe: probe}
		return facts{Request: r, MayHoldUnsent: true, Age: age, Finding: verdict.Mixed}
	}
	crossing := func(probe verdict.Finding) facts { return aged(regrouped, edge+minute, probe) }
	below, keepNewest := result{Action: verdict.HoldBelowAgeFloor}, result{Action: verdict.KeepNewest, Reason: "unconfirmed"}
	for _, tt := range []struct {
		name   string
		answer client.Answer
		state  state
		facts  facts
		want   result
	}{
		{"too old", tooOld, state{}, facts{Request: batch, MayHoldUnsent: true}, result{Action: verdict.FindAgeFloor}},
		{"too old, a probe", tooOld, state{IsProbe: true}, facts{Request: oneSample, MayHoldUnsent: true}, result{Reason: "refused"}},
		{"too old, several groups", tooOld, state{}, facts{Request: groups, MayHoldUnsent: true}, result{Action: verdict.SplitByPiece, N: 4}},
		{"out of order", outOfOrder, state{}, facts{Request: batch, MayHoldUnsent: true}, result{Action: verdict.Ask, N: 8}},
		{"the oldest sample is at the floor", tooOld, state{}, aged(scrapes, edge, 0), below},
		{"all samples are above the floor", tooOld, state{}, aged(scrapes, edge-1, 0), result{Action: verdict.SplitByTime}},
		{"stored in part, all at the floor", keepsGood(tooOld), state{}, aged(regrouped, edge+10*minute, 0), below},

		{"stored in part, across the floor", keepsGood(tooOld), state{}, crossing(verdict.NotAsked), result{Action: verdict.ProbeOldest}},
		{"only a repeat is too old", keepsGood(tooOld), state{}, crossing(verdict.Mixed), keepNewest},
		{"across the edge", keepsGood(tooOld), state{}, crossing(verdict.Alike), result{Action: verdict.HoldOldest, UpTo: edge + minute}},
		{
			"across the edge again", keepsGood(tooOld), state{WasAtEdge: true}, crossing(verdict.Alike),
			result{Action: verdict.HoldOldestKeepNewest, UpTo: edge + minute, Reason: "unconfirmed"},
		},
		{"across the edge, not regrouped", keepsGood(tooOld), state{}, aged(scrapes, edge, verdict.NotAsked), keepNewest},
		{"across the edge in a replay", keepsGood(tooOld), state{}, facts{Request: regrouped, Finding: verdict.Mixed}, keepNewest},
	} {
		if got := verdict.Decide(tt.state, tt.facts, tt.answer); got != tt.want {
			t.Errorf("%s: %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

// checkOnlyTooOldHoldsUnsent requires that samples are held without an attempt of their own only after "too old", and
// only in a lane that may do so. All other facts suggest that they are too old.
func checkOnlyTooOldHoldsUnsent(t *testing.T) {
	for _, a := range []client.Answer{outOfOrder, keepsGood(outOfOrder), counted(keepsGood(tooOld), 5), tooOld, keepsGood(tooOld)} {
		for _, r := range []payload.Shape{batch, batches, scrapes, regrouped} {
			for bits := range 1 << 6 {
				bit := func(n int) bool { return bits>>n&1 == 1 }
				s := state{Phase: verdict.Phase(bits % 3), IsUncertain: bit(2), WasAtEdge: bit(3)}
				f := facts{Request: r, Finding: verdict.Mixed, MayHoldUnsent: bit(4) && !verdict.IsTooOld(a)}
				f.Age = verdict.Age{Newest: edge, IsFloorKnown: true, Floor: edge - int64(bits>>5), OldestProbe: verdict.Alike}
				got := verdict.Decide(s, f, a)
				holds := []verdict.Action{verdict.HoldBelowAgeFloor, verdict.HoldOldest, verdict.HoldOldestKeepNewest}
				if slices.Contains(holds, got.Action) {
					t.Fatalf("%+v after %+v, with %+v and %+v", got, a, s, f)
				}
			}
		}
	}
}
