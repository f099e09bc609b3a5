package flow_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// destination has what the lanes of a destination share.
type destination struct {
	t        *testing.T
	pace     *flow.Pace
	gate     *flow.Gate
	evidence *flow.Evidence
	index    uint64
}

func newDestination(t *testing.T, shards int) *destination {
	pace := flow.NewPace(flow.Limits{
		Samples: 100_000, Bytes: 1 << 20, Shards: shards,
		Timeout: 30 * time.Second, MinBackoff: 30 * time.Millisecond, MaxBackoff: 5 * time.Second,
	})
	return &destination{t: t, pace: pace, gate: flow.NewGate(pace), evidence: flow.NewEvidence()}
}

type lane struct {
	*destination
	health *flow.Health
	queue  *flow.Queue
}

func (d *destination) lane(which backlog.Lane) lane {
	health := flow.NewHealth(slog.New(slog.DiscardHandler), time.Now, d.evidence)
	return lane{d, health, d.gate.NewQueue(which, health)}
}

func (d *destination) request(tenant string, samples uint32) *payload.Request {
	d.index++
	piece := payload.Piece{
		Part:    wire.Part{Body: wire.Compress(nil, []byte("body")), Counts: wire.Counts{Floats: samples}},
		Account: &payload.Account{Group: fsm.GroupID{Tenant: tenant, Name: "g"}, Index: d.index},
	}
	return &payload.Request{Tenant: tenant, Pieces: []payload.Piece{piece}}
}

// visitor is a request that waits at the gate, or is in flight.
type visitor struct {
	queue    *flow.Queue
	admitted chan *flow.Ticket
}

func (l lane) enter(tenant string) visitor {
	v := visitor{l.queue, make(chan *flow.Ticket, 1)}
	r := l.request(tenant, 1)
	ctx, cancel := context.WithCancel(context.Background())
	l.t.Cleanup(cancel)
	go func() {
		if ticket, err := l.queue.Enter(ctx, r); err == nil {
			v.admitted <- ticket
		}
	}()
	synctest.Wait()
	return v
}

func (v visitor) isIn() bool {
	synctest.Wait()
	return len(v.admitted) > 0
}

func (v visitor) leave() { v.queue.Leave(<-v.admitted) }

// exchange sends a request of a tenant, which gets a response.
func (l lane) exchange(tenant string, samples uint32, a client.Answer) {
	ticket, err := l.queue.Enter(l.t.Context(), l.request(tenant, samples))
	expect.NoError(l.t, err)
	l.queue.RecordAnswer(ticket, a)
	l.queue.Leave(ticket)
}

var (
	common    = backlog.CommonLane("lts")
	delivered = client.Answer{Outcome: client.Delivered, Took: time.Millisecond}
	limited   = client.Answer{Outcome: client.Limited}
)

func TestLiveSamplesGoFirstAndOtherLanesTakeTurnsAtTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDestination(t, 2)
		live := d.lane(common)
		a := d.lane(backlog.TenantLane("lts", "a"))
		b := d.lane(backlog.TenantLane("lts", "b"))
		firstLive, secondLive := live.enter(""), live.enter("")
		firstOfA, secondOfA, ofB := a.enter("a"), a.enter("a"), b.enter("b")
		expect.Equal(t, "live requests", firstLive.isIn() && secondLive.isIn(), true)
		expect.Equal(t, "one other request beside them", firstOfA.isIn(), true)
		expect.Equal(t, "a second one", secondOfA.isIn() || ofB.isIn(), false)

		thirdLive := live.enter("")
		firstLive.leave()
		expect.Equal(t, "the free place is for live samples", thirdLive.isIn() && !ofB.isIn(), true)
		firstOfA.leave()
		expect.Equal(t, "the next turn is that of the other lane", ofB.isIn() && !secondOfA.isIn(), true)
	})
}

func TestHangingLaneTakesNoRoomFromAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDestination(t, 1)
		hanging := d.lane(backlog.TenantLane("lts", "a")).enter("a")
		other := d.lane(backlog.ReplayLane("lts")).enter("b")
		expect.Equal(t, "at first", hanging.isIn() && !other.isIn(), true)
		expect.Equal(t, "live samples", d.lane(common).enter("").isIn(), true)
		time.Sleep(time.Second)
		expect.Equal(t, "after a second", other.isIn(), true)
	})
}

func TestFailingLaneSendsOneRequestAndPrefersGroupsThatHaveNotFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		live := newDestination(t, 16).lane(common)
		live.exchange("good", 1, delivered) // so it is not its turn
		for _, tenant := range []string{"bad", "worse"} {
			live.health.RecordFailure(live.request(tenant, 1), flow.Retrying, "500", false)
		}
		bad, worse, good := live.enter("bad"), live.enter("worse"), live.enter("good")
		expect.Equal(t, "one at a time", bad.isIn() && !worse.isIn() && !good.isIn(), true)
		bad.leave()
		expect.Equal(t, "the healthy one is next", good.isIn() && !worse.isIn(), true)
	})
}

func TestRetryAfterPausesOneTenantOfOneLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDestination(t, 16)
		replay := d.lane(backlog.ReplayLane("lts"))
		replay.exchange("a", 1, client.Answer{Outcome: client.Limited, RetryAfter: time.Minute})
		paused := replay.enter("a")
		expect.Equal(t, "the tenant", paused.isIn(), false)
		expect.Equal(t, "another tenant", replay.enter("b").isIn(), true)
		expect.Equal(t, "another lane", d.lane(common).enter("a").isIn(), true)
		time.Sleep(time.Minute)
		expect.Equal(t, "the tenant after the pause", paused.isIn(), true)
	})
}

func TestLanesShareEvidenceButNotHealth(t *testing.T) {
	d := newDestination(t, 16)
	live, failing := d.lane(common), d.lane(backlog.TenantLane("lts", "bad"))
	fail := func() { failing.health.RecordFailure(d.request("bad", 1), flow.Retrying, "500", false) }
	earlier := d.evidence.Now()
	fail()
	refusedAt := d.evidence.Now()
	fail()
	expect.Equal(t, "failures alone, during an outage", failing.health.Report().FailedAlone, 0)

	live.health.RecordAccepted(d.request("good", 1), earlier, true)
	expect.Equal(t, "proof by an attempt that began earlier", d.evidence.HasProofAfter(refusedAt), false)
	live.health.RecordAccepted(d.request("good", 1), d.evidence.Now(), true)
	expect.Equal(t, "proof by a later one", d.evidence.HasProofAfter(refusedAt), true)
	fail()
	expect.Equal(t, "failures alone", failing.health.Report().FailedAlone, 1)
	expect.Equal(t, "the live lane is up", live.health.IsAccepting(), true)
}

func TestLimitOfATenantIsWaitedForBeforeItsRequestsShrink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDestination(t, 16)
		live := d.lane(common)
		live.exchange("a", 30_000, delivered)
		live.exchange("a", 40_000, limited)
		expect.Equal(t, "at once", d.pace.MayPassLater("a", 40_000, 0), true)
		expect.Equal(t, "after a second", d.pace.MayPassLater("a", 40_000, time.Second), false)
		expect.Equal(t, "a size that has passed", d.pace.MayPassLater("a", 30_000, time.Hour), true)

		d.pace.RecordTooMany("a", 40_000)
		expect.Equal(t, "parts of that size", d.pace.PartsFor(d.request("a", 40_000)), 2)
		expect.Equal(t, "parts of the size that has passed", d.pace.PartsFor(d.request("a", 30_000)), 1)
		expect.Equal(t, "parts for another tenant", d.pace.PartsFor(d.request("b", 40_000)), 1)
		time.Sleep(time.Minute)
		expect.Equal(t, "parts a minute later", d.pace.PartsFor(d.request("a", 40_000)), 1)
	})
}

func TestTimeoutsOfAnIsolatedLaneDoNotSlowTheOthers(t *testing.T) {
	d := newDestination(t, 16)
	live, failing := d.lane(common), d.lane(backlog.TenantLane("lts", "bad"))
	for range 2 {
		live.health.RecordAccepted(d.request("good", 1), d.evidence.Now(), true)
		failing.health.RecordFailure(d.request("bad", 1), flow.Retrying, "timeout", false)
	}
	before, timeout := d.pace.BytesInFlight(), client.Answer{Outcome: client.TimedOut}
	failing.exchange("bad", 1, timeout)
	expect.Equal(t, "bytes in flight after its timeout", d.pace.BytesInFlight(), before)
	live.exchange("good", 1, timeout)
	expect.Equal(t, "bytes in flight after one of live samples", d.pace.BytesInFlight(), before/2)
}

func TestLongLinkThatLosesPacketsGetsMoreRequests(t *testing.T) {
	type link struct {
		roundTrip, queue time.Duration
		bytes            int
	}
	const far = 300 * time.Millisecond
	for l, wantParts := range map[link]int{
		{time.Millisecond, 0, 4 << 10}: 4, {far, 0, 4 << 10}: 16,
		{far, time.Second, 64 << 10}: 16, {far, time.Second, 4 << 10}: 2,
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDestination(t, 16)
			q := d.lane(backlog.CommonLane("lts")).queue
			ticket := expect.Value(q.Enter(t.Context(), d.request("", 1)))
			q.RecordAnswer(ticket, client.Answer{
				Outcome: client.Delivered, Took: l.roundTrip, Bytes: l.bytes, QueueDelay: l.queue, HasLostPackets: true,
			})
			q.Leave(ticket)
			expect.Equal(t, "requests", d.pace.BytesInFlight()/d.pace.Limit().Stored, wantParts)
			time.Sleep(time.Minute)
			expect.Equal(t, "requests a minute later", d.pace.BytesInFlight()/d.pace.Limit().Stored, 4)
		})
	}
}
