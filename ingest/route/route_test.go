package route_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/route"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/test/expect"
)

type rig struct {
	*fixture.Leader
	t       *testing.T
	router  *route.Router
	options route.Options
}

func newRig(t *testing.T) *rig {
	l := fixture.NewLeader(t)
	return &rig{Leader: l, t: t, options: route.Options{DefaultGroup: "default"}, router: route.New(route.Deps{
		Denied: func(tracker.Request) {},
		State:  l.FSM, Tracker: l.Tracker, Elector: l.Elector, Merger: l.Merger, Log: l.Commit, Counters: l.Counters,
		Confirm: func(context.Context) error { return nil }, GroupGate: func(fsm.GroupID) error { return nil },
		Now: time.Now, StandbysDecoded: prometheus.NewCounter(prometheus.CounterOpts{}),
	})}
}

// admit returns the outcome of a request. Without a source, the labels must name one.
func (r *rig) admit(source string, series ...prompb.TimeSeries) route.Outcome {
	rq := &route.Request{Request: *r.Request(source, series...)}
	rq.Envelope = route.Envelope{Routing: &r.options, Client: route.Client{User: "prometheus"}, Host: "10.0.0.1"}
	if source != "" {
		rq.From = tracker.Request{Group: fixture.Group, Source: source}
	}
	a, err := r.router.Admit(r.t.Context(), rq)
	if err != nil {
		a = route.AnswerFor(err)
	}
	return a.Outcome
}

func TestDividedBodyGetsTheWorstOutcomeOfItsParts(t *testing.T) {
	r := newRig(t)
	r.options.Permissions = []route.Permission{{Users: []string{"prom*"}, Tenants: []string{"*"}, Groups: []string{"g"}}}
	of := func(group, source string) prompb.TimeSeries {
		return fixture.Series("m", time.Now().UnixMilli(), "cluster", group, "replica", source)
	}
	expect.Equal(t, "the first source", r.admit("", of("g", "a")), route.Accepted)
	expect.Equal(t, "two standbys", r.admit("", of("g", "b"), of("g", "c")), route.Buffered)
	expect.Equal(t, "a standby and the current source", r.admit("", of("g", "b"), of("g", "a")), route.Accepted)
	expect.Equal(t, "with a group that is not permitted", r.admit("", of("g", "a"), of("other", "a")), route.Forbidden)
	expect.Equal(t, "groups", len(r.Groups()), 1)
}

// The log takes nothing for a while, so the backfill of 10 MiB stays far behind.
func TestNewSourceIsBufferedUntilItsBackfillHasCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, text := newRig(t), fixture.Noise(100<<10)
		var isStuck atomic.Bool
		r.Fail = func(entry []byte) error {
			kind, _ := fsm.PeekKind(entry)
			return expect.ErrorUnless(kind != fsm.KindBatch || !isStuck.Load(), "lost")
		}
		sent := 0
		send := func(source string) route.Outcome {
			time.Sleep(time.Second)
			sent++
			return r.admit(source, fixture.Series("m", time.Now().UnixMilli(), "text", text))
		}
		expect.Equal(t, "the first source", send("a"), route.Accepted)
		for range 100 {
			expect.Equal(t, "the standby", send("b"), route.Buffered)
		}
		isStuck.Store(true)
		r.SwitchOver(fixture.Group, "b")
		for range 5 {
			expect.Equal(t, "the new source during its backfill", send("b"), route.Buffered)
		}
		isStuck.Store(false)
		expect.Equal(t, "the new source after its backfill", send("b"), route.Accepted)
		batches := r.Batches()
		expect.Equal(t, "batches", len(batches), sent)
		for i := 1; i < len(batches); i++ {
			expect.Equal(t, "distance to the sample before", batches[i].Counts.MinTime-batches[i-1].Counts.MinTime, 1000)
		}
	})
}
