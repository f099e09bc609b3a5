package egress_test

import (
	"math"
	"testing"
	"time"

	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// newRefusedCrowd returns a scene in which 50 tenants have a cursor each, and ten scrapes behind it. Their requests hang.
func newRefusedCrowd(t *testing.T) *scene {
	bad := numberedGroups(50, func(n string) fsm.GroupID { return fsm.GroupID{Tenant: "c" + n, Name: "bad"} })
	s := newScene(t, append(bad, fsm.GroupID{Tenant: "a", Name: "good"})...)
	s.setFault(&answer{status: 401}, isOfBadGroup)
	s.elect()
	s.runFor(10 * sceneInterval)
	expect.Equal(t, "cursors", len(s.destination("lts").Tenants), 50)
	s.setFault(&answer{hang: true}, isOfBadGroup)
	time.Sleep(10 * time.Second)
	return s
}

// expectWaiting requires that each refused tenant has lost its oldest scrapes, give or take the one that a drop ends in.
func (s *scene) expectWaiting(t *testing.T, scrapes uint64) {
	t.Helper()
	d := s.destination("lts")
	for lane, own := range d.Tenants {
		if n := own.Backlog.Entries; n+1 < scrapes || n > scrapes+1 {
			t.Errorf("%d scrapes of %s wait, want about %d", n, lane.Group.Tenant, scrapes)
		}
	}
	expect.Equal(t, "cursors", len(d.Tenants), 50)
	expect.Equal(t, "dropped and waiting samples", d.Dropped[egress.DroppedFull]+d.Backlog.Samples, 50*10*10)
	expect.Equal(t, "the counters add up", d.Balanced(), true)
}

func TestOldestSamplesOfAllTenantsAreDroppedFirst(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	run(t, "of a backlog", func(t *testing.T) {
		s := newRefusedCrowd(t)
		expect.NoError(t, s.e.DropOldest(t.Context(), "lts", s.destination("lts").Backlog.Bytes/2))
		s.expectWaiting(t, 5)
	})
	run(t, "of the log, without a wait for each tenant", func(t *testing.T) {
		s := newRefusedCrowd(t)
		began := time.Now()
		expect.NoError(t, s.e.MakeRoom(t.Context(), s.destination("lts").Backlog.Bytes/2, math.MaxUint64))
		expect.Equal(t, "it takes the wait for one request at most", time.Since(began) <= time.Second, true)
		s.expectWaiting(t, 5)
	})
	run(t, "up to a limit", func(t *testing.T) {
		s := newRefusedCrowd(t)
		before := s.destination("lts")
		lowest, _ := before.LowestCursor()
		expect.NoError(t, s.e.MakeRoom(t.Context(), math.MaxUint64, lowest.Cursor))
		expect.Equal(t, "backlog", s.destination("lts").Backlog, before.Backlog)
	})
}

func TestRoomIsMadeAtAllDestinationsAtOnce(t *testing.T) {
	run(t, "all are down", func(t *testing.T) {
		c, _ := newRig(t, func(*write) answer { return answer{status: 503} })
		c.register("other", storageURL)
		c.scrapes(10, "a")
		e := c.egress(to("lts"), to("other"))
		c.lead(e)
		awaitState(t, e, egress.Retrying)
		expect.NoError(t, e.MakeRoom(t.Context(), c.destination("lts").Backlog.Bytes/2, math.MaxUint64))
		for _, name := range []string{"lts", "other"} {
			expect.Equal(t, "dropped at "+name, c.destination(name).Dropped[egress.DroppedFull], 5)
		}
	})
}
