package egress_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// Both storages acknowledge a test series at any age. Only their responses to a real series differ.
func TestJumpAtAStorageThatAcknowledgesAnyTestSeries(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	run(t, "none if it has an allow-list and a short window", func(t *testing.T) {
		r := newRemote(t, 10*time.Minute, func(r *remote) {
			r.refuse = func(w *write) *answer {
				w.samples = slices.DeleteFunc(w.samples, func(p point) bool { return !strings.HasPrefix(p.series, "t") })
				return nil
			}
		})
		r.runFor(time.Minute)
		r.outage(30 * time.Minute)
		r.runFor(time.Minute)
		r.expectInOrder(t, "does not have the window")
		r.finishWithAll(t)
	})
	run(t, "one if it validates later, as Mimir with ingest storage does", func(t *testing.T) {
		r := newRemote(t, week, func(r *remote) {
			judge := r.storage.answer
			r.storage.answer = func(w *write) answer {
				if a := judge(w); a.status == 503 {
					return a
				}
				return ok
			}
		})
		r.outage(30 * time.Minute)
		r.runFor(20 * time.Second)
		expect.Equal(t, "jumps", r.jumps(), 1)
		r.finishWithAll(t)
	})
}

func TestJumpWhileAnotherSiteKeepsTheClockAtThePresent(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	const window = 30 * time.Minute
	shared := func(t *testing.T, configured time.Duration) *remote {
		r := newRemote(t, window, func(r *remote) {
			r.to.OutOfOrderTimeWindow = configuredWindow(configured)
			r.refuse = func(*write) *answer {
				r.newest.Store(time.Now().UnixMilli())
				return nil
			}
		})
		r.runFor(time.Minute)
		return r
	}
	run(t, "one after an outage of more than half the window", func(t *testing.T) {
		r := shared(t, window)
		r.outage(20 * time.Minute)
		r.runFor(20 * time.Second)
		expect.Equal(t, "jumps", r.jumps(), 1)
		r.finishWithAll(t)
	})
	run(t, "none after an outage beyond the real window", func(t *testing.T) {
		r := shared(t, week)
		r.outage(40 * time.Minute)
		r.runFor(20 * time.Second)
		r.expectInOrder(t, "does not have the window")
		r.finishWithAll(t)
	})
}

func TestReasonsAgainstAJump(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	run(t, "no histogram has been delivered", func(t *testing.T) {
		r := newRemote(t, week, nil)
		r.outage(30 * time.Minute)
		r.write("", &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
			Labels: labelsOf("latency"), Histograms: []prompb.Histogram{{Timestamp: time.Now().UnixMilli()}},
		}}})
		r.runFor(20 * time.Second)
		r.expectInOrder(t, "cannot be checked until one has been delivered")
	})
	run(t, "nothing of a tenant has been delivered", func(t *testing.T) {
		r := newRemote(t, week, nil)
		r.outage(30 * time.Minute)
		r.batch("new", time.Now().UnixMilli(), "other")
		r.runFor(20 * time.Second)
		r.expectInOrder(t, "has not confirmed its window")
	})
	run(t, "the link is slower than the site", func(t *testing.T) {
		r := newRemote(t, week, func(r *remote) {
			r.to.QueueConfig.MaxSamplesPerSend, r.to.QueueConfig.MaxShards = 40, 2
			r.cost = func(w *write) time.Duration { return time.Duration(len(w.samples)) * time.Second / 8 }
		})
		r.outage(5 * time.Minute)
		r.runFor(2 * time.Minute)
		r.expectInOrder(t, "samples arrive faster than they are delivered")
	})
	run(t, "the disk is full", func(t *testing.T) {
		r := newRemote(t, week, nil)
		r.depose(r.stop)
		r.e = r.egressWith(egress.Options{HasLittleRoom: func() bool { return true }}, r.to)
		r.lead(r.e)
		r.outage(30 * time.Minute)
		r.runFor(20 * time.Second)
		r.expectInOrder(t, "the disk is full")
	})
	run(t, "a tenant has its own cursor", func(t *testing.T) {
		s := newSite(t, time.Hour, func(s *site) { s.other = &fsm.GroupID{Tenant: "second", Name: "g"} })
		s.failure.Store(&answer{status: 403})
		s.runFor(time.Minute)
		s.outage(20 * time.Minute)
		s.runFor(30 * time.Second)
		expect.Equal(t, "parts", s.parts(), 0)
		expect.Equal(t, "reason", statusOf(s.e, "lts").WhyInOrder, "a tenant, a group or a replay has a separate cursor")
	})
	run(t, "too many backlogs are waiting", func(t *testing.T) {
		r := newRemote(t, week, nil)
		r.outage(4 * time.Hour)
		// The first jump can take two rounds, because a sample must be delivered that is old enough to test the window.
		for i := 0; i < 2*fsm.OvertakenMax && r.jumps() < fsm.OvertakenMax; i++ {
			r.outage(3 * time.Minute)
			r.runFor(15 * time.Second)
		}
		r.outage(10 * time.Minute)
		r.runFor(5 * time.Second)
		expect.Equal(t, "jumps", r.jumps(), fsm.OvertakenMax)
		expect.Equal(t, "reason", statusOf(r.e, "lts").WhyInOrder, "too many backlogs from earlier outages are still waiting")
	})
}
