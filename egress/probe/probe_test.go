package probe_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/fixture"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/egress/verdict"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

var group, sibling = fsm.GroupID{Tenant: "t", Name: "g"}, fsm.GroupID{Tenant: "t", Name: "sibling"}

func contentsOf(r *payload.Request) *payload.Contents {
	return expect.Value(r.Pieces[0].Decode(wire.V1))
}

func newLookout(log *fixture.Log) *probe.Finder {
	return &probe.Finder{Log: log.Log, Lane: backlog.CommonLane(fixture.Destination), Filter: log.Filter()}
}

func TestNeighbourIsTheFirstSampleOfAnotherGroupAndFarOnlyOnRequest(t *testing.T) {
	for _, tt := range []struct {
		ahead          time.Duration
		isFar, isFound bool
	}{{time.Minute, false, true}, {time.Minute, true, false}, {time.Hour, false, false}, {time.Hour, true, true}} {
		log := fixture.NewLog(t)
		begin := time.Now().Add(-3 * time.Hour)
		log.Write(group, begin, "a")
		log.Write(sibling, begin.Add(tt.ahead), "b")
		log.Write(sibling, begin.Add(2*time.Hour), "b")
		q := probe.NeighbourQuery{Group: group, NearTo: begin.UnixMilli(), IsFar: tt.isFar}
		got := expect.Value(newLookout(log).Neighbour(t.Context(), q))
		expect.Equal(t, fmt.Sprintf("found with %+v", tt), got != nil, tt.isFound)
		if got != nil {
			expect.Equal(t, "its time", got.Counts().MinTime, begin.Add(tt.ahead).UnixMilli())
		}
	}
}

func TestSamplesAheadAreTriedAtDoublingDistances(t *testing.T) {
	for reach, want := range map[probe.Reach]string{probe.InTurn: "[]", probe.Doubling: "[1 2 4 8 10]"} {
		log := fixture.NewLog(t)
		begin := time.Now().Add(-time.Hour)
		refused := contentsOf(log.Write(group, begin, "a"))
		for i := range 10 {
			log.Write(group, begin.Add(time.Duration(i+1)*time.Second), "a")
		}
		var seconds []int64
		isMore, err := newLookout(log).Ahead(t.Context(), refused, refused.Series[0], reach, func(r *payload.Request, _ bool) bool {
			seconds = append(seconds, (r.Counts().MinTime-begin.UnixMilli())/1000)
			return true
		})
		expect.NoError(t, err)
		expect.Equal(t, "more samples wait", isMore, true)
		expect.Equal(t, "probes", fmt.Sprint(seconds), want)
	}
}

// samplesByClass returns how many samples of a request go into the part of each class.
func samplesByClass(r *probe.Refused, request *payload.Request) (samples [verdict.Classes]uint64) {
	parts, _ := r.Partition(request)
	for class, part := range parts {
		samples[class] = part.Counts().Samples()
	}
	return samples
}

func TestRefusedSeriesTravelApartUntilTheyAreAccepted(t *testing.T) {
	log := fixture.NewLog(t)
	refused := probe.NewRefused(time.Now)
	bad := contentsOf(log.Write(group, time.Now(), "bad"))
	refused.Remember(bad, verdict.Bad, client.Answer{}, 1)
	both := log.Write(group, time.Now(), "bad", "better")
	expect.Equal(t, "known", samplesByClass(refused, both), [verdict.Classes]uint64{verdict.Unknown: 1, verdict.Bad: 1})
	ofOther := log.Write(fsm.GroupID{Tenant: "other", Name: "g"}, time.Now(), "bad")
	expect.Equal(t, "another tenant", samplesByClass(refused, ofOther), [verdict.Classes]uint64{verdict.Unknown: 1})
	refused.Forget(bad)
	expect.Equal(t, "forgotten", samplesByClass(refused, both), [verdict.Classes]uint64{verdict.Unknown: 2})
}

func TestJobThatChurnsGoesWholeOnlyWhereGoodSamplesAreKept(t *testing.T) {
	for keepsGood, want := range map[bool][verdict.Classes]uint64{
		true:  {verdict.Unknown: 1, verdict.Suspect: 2},
		false: {verdict.Unknown: 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			log := fixture.NewLog(t)
			refused := probe.NewRefused(time.Now)
			for i := range 3 {
				c := contentsOf(log.Write(group, time.Now(), fmt.Sprint("a_id_", i)))
				refused.Remember(c, verdict.Bad, client.Answer{Partial: keepsGood, Reason: client.Other}, 10)
			}
			next := log.Write(group, time.Now(), "a_id_new", "a_good", "other_job")
			expect.Equal(t, "while it churns", samplesByClass(refused, next), want)
			time.Sleep(2 * time.Minute)
			expect.Equal(t, "afterwards", samplesByClass(refused, next), [verdict.Classes]uint64{verdict.Unknown: 3})
		})
	}
}

func TestRepeatsAreLearnedForEachTenantFromADeliveredSample(t *testing.T) {
	for outcome, want := range map[client.Outcome]time.Duration{client.Delivered: profile.SpanMax, client.Refused: 0} {
		log := fixture.NewLog(t)
		repeats := &probe.Repeats{Profile: profile.New(profile.Declared{})}
		begin := time.Now().Add(-time.Hour)
		repeats.Want("t", backlog.CommonLane("lts"))
		repeat, _ := repeats.RecordDelivered(log.Write(group, begin, "a"), nil)
		expect.Equal(t, "a repeat without a successor", repeat != nil, false)
		repeat, age := repeats.RecordDelivered(log.Write(group, begin.Add(time.Minute), "a"), nil)
		expect.Equal(t, "the repeated time", repeat.Counts().MinTime, begin.UnixMilli())
		repeats.RecordRepeat("t", age, client.Answer{Outcome: outcome, Status: 400})

		span, isOpen := repeats.Span("t")
		expect.Equal(t, "span", span, want)
		_, isOtherOpen := repeats.Span("other")
		expect.Equal(t, "open only for another tenant", !isOpen && isOtherOpen, true)
	}
}

func TestSearchForAScoutRestsOnlyForSafeRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := probe.Repeats{Profile: profile.New(profile.Declared{})}
		r.RecordRepeat("t", time.Second, client.Answer{Status: 204, Outcome: client.Delivered})
		isDue := func(span time.Duration) bool {
			_, isScoutDue := r.Check("t", span, time.Now().Add(-span).UnixMilli(), time.Now().UnixMilli())
			return isScoutDue
		}
		expect.Equal(t, "a safe request at first", isDue(time.Second), true)
		r.RecordNoScout("t")
		expect.Equal(t, "the next one", isDue(time.Second), false)
		expect.Equal(t, "one that spans more than was shown", isDue(time.Minute), true)
		time.Sleep(10 * time.Second)
		expect.Equal(t, "a safe one after the rest", isDue(time.Second), true)
	})
}
