package ingest_test

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

const abandonedHolds = "highlander_fill_postponed_abandoned_total"

// newPostponingSite returns a site with postponed failures, whose smallest node has room for 8 MiB of delivered entries.
func (c *cluster) newPostponingSite() *pairSite {
	s := c.newPairSite(15 * time.Second)
	c.commit(&fsm.Retention{MaxBytes: 8 << 20})
	s.postpone()
	expect.Equal(c, "failures are postponed", s.countWaiting() > 0, true)
	return s
}

// countWaiting returns how many acknowledged failures are not in the log yet.
func (s *pairSite) countWaiting() int {
	waiting, _ := s.countLost()
	return waiting
}

// growLog adds so many MiB to the log, in batches that are not accepted.
func (s *pairSite) growLog(mib int) {
	for range 8 * mib {
		b := fsm.Batch{Group: fsm.GroupID{Name: "bulk"}, Source: "c", Part: 1, Parts: 1, Protocol: wire.V1, Time: s.now().UnixMilli(), Body: make([]byte, 128<<10)}
		s.apply(expect.Value(fsm.Encode(&b)))
	}
}

func TestPostponedSamplesAreForcedOutOnlyIfThatFreesRoom(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		mib, room   int
		isDelivered bool
		isForced    bool
	}{
		"the hold is small":                {mib: 4, room: 8, isDelivered: true},
		"the hold takes the room":          {mib: 8, room: 8, isDelivered: true, isForced: true},
		"a backlog needs the same entries": {mib: 8, room: 8},
		"other files have filled the disk": {mib: 4, isDelivered: true, isForced: true},
		"the disk is full, the hold tiny":  {isDelivered: true},
	} {
		runFills(t, name, 1, func(c *cluster) {
			s := c.newPairSite(15 * time.Second)
			setFailing(true, s.a)
			s.setCut("b", true)
			c.scrape(12*time.Second, s.servers...)
			waiting := s.countWaiting()
			expect.Equal(c, "failures are postponed", waiting > 0, true)
			c.leading().gate.Store(new(errors.New("storage is full")))
			c.commit(&fsm.Retention{MaxBytes: uint64(test.room) << 20})
			s.growLog(test.mib)
			if test.isDelivered {
				s.compact()
			}
			pass(time.Second)
			expect.Equal(c, "the log is released", s.HeldFrom() == math.MaxUint64, test.isForced)
			pass(time.Minute)
			if test.isForced {
				waiting = 0
			}
			expect.Equal(c, "waiting failures", s.countWaiting(), waiting)
			expect.Equal(c, "abandoned holds", c.leading().metric(abandonedHolds), 0)
		})
	}
}

func TestPostponedSamplesWaitNoLongerThanTheLongestMargin(t *testing.T) {
	t.Parallel()
	runFills(t, "an outage does not count", 1, func(c *cluster) {
		s := c.newPostponingSite()
		waiting := s.countWaiting()
		s.outage(time.Hour)
		s.leading().lead()
		s.overShare.Store(true)
		s.idle(fsm.MarginMax)
		expect.Equal(c, "waiting failures", s.countWaiting(), waiting)
		s.idle(time.Minute)
		expect.Equal(c, "waiting failures at the end", s.countWaiting(), 0)
		expect.Equal(c, "the log is held from", s.HeldFrom(), math.MaxUint64)
	})
}

func TestHoldEndsWithoutAWorkingTable(t *testing.T) {
	t.Parallel()
	failBuilds := func(s *pairSite) { s.fail(isA(fsm.KindCluster), errLost) }
	for name, test := range map[string]struct {
		fault func(*pairSite)
		mib   int
		lasts time.Duration
	}{
		"no table can be built, and the hold takes the room": {failBuilds, 8, 10 * time.Second},
		"no table can be built, and the hold gets old":       {failBuilds, 0, 30*time.Minute + 30*time.Second},
		"the samples cannot be written":                      {func(s *pairSite) { s.fail(isBatchOf("g"), errLost) }, 8, 10 * time.Second},
	} {
		runFills(t, name, 1, func(c *cluster) {
			s := c.newPostponingSite()
			test.fault(s)
			s.outage(time.Second)
			s.leading().lead()
			s.growLog(test.mib)
			s.compact()
			s.idle(test.lasts * 9 / 10)
			expect.Equal(c, "the log is still held", s.HeldFrom() != math.MaxUint64, true)
			s.idle(test.lasts / 5)
			expect.Equal(c, "the log is held from", s.HeldFrom(), math.MaxUint64)
			expect.Equal(c, "abandoned holds", c.leading().metric(abandonedHolds), 1)
		})
	}
}

func TestHoldWaitsForASlowBuild(t *testing.T) {
	t.Parallel()
	runFills(t, "five minutes", 1, func(c *cluster) {
		s := c.newPostponingSite()
		s.outage(time.Second)
		s.growLog(8)
		s.interfere(isA(fsm.KindCluster), func() error { time.Sleep(5 * time.Minute); return nil })
		s.leading().lead()
		s.idle(6 * time.Minute)
		expect.Equal(c, "abandoned holds", c.leading().metric(abandonedHolds), 0)
		expect.Equal(c, "waiting failures", s.countWaiting(), 0)
	})
}

func TestFlappingTargetsRarelyMoveTheHold(t *testing.T) {
	t.Parallel()
	runFills(t, "twelve minutes", 1, func(c *cluster) {
		s := c.newPairSite(15 * time.Second)
		s.run(2 * time.Minute)
		expect.Equal(c, "entries while all targets are healthy", len(c.ofKind(fsm.KindSettled)), 0)
		for i := range 24 {
			setFailing(i%2 == 0, s.a, s.b)
			s.run(30 * time.Second)
		}
		expect.Equal(c, "entries that move the hold", len(c.ofKind(fsm.KindSettled)), 3)
	})
}
