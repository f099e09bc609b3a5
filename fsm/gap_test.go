package fsm_test

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func readyForGaps(t *testing.T) *machine {
	m := ready(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level5, Time: 7000})
	return m
}

func seconds(from, to int64) fsm.Period { return fsm.Period{From: from * 1000, To: to * 1000} }

func gapOfProd(from, to int64) fsm.GapRecord {
	return fsm.GapRecord{Group: &prod, Period: seconds(from, to), Interval: 10_000, Cause: fsm.CauseAway}
}

func gapOp(op string, gaps ...fsm.GapRecord) *fsm.GapOp { return &fsm.GapOp{Op: op, Gaps: gaps} }

// describeGaps returns what is missing, in seconds, as a node sees it that has begun with a snapshot.
func (m *machine) describeGaps() (text string) {
	gaps, _ := restored(m.t, snapshotBytes(m.t, m.FSM)).Gaps()
	for _, g := range gaps {
		text += fmt.Sprintf("#%d %s:", g.ID, g.Destination)
		for _, p := range g.Missing {
			text += fmt.Sprintf(" %d-%d", p.From/1000, p.To/1000)
		}
		if g.Acknowledged {
			text += " acknowledged"
		}
		text += ";"
	}
	return text
}

func TestGapsNeedLevel5(t *testing.T) {
	m := ready(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level4})
	m.refuses(fsm.ErrFeatureLevel, "gaps", gapOp(fsm.OpAdd, gapOfProd(1, 99)), &fsm.GapWatch{Group: prod})
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level5, Time: 7000})
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level5, Time: 9000})
	m.refuses(fsm.ErrUnknown, "prod", &fsm.GapWatch{Group: fsm.GroupID{Name: "other"}})
	_, since := m.Gaps()
	expect.Equal(t, "recorded since", since, 7000)
}

func TestFinalGapIsListedOnce(t *testing.T) {
	m := readyForGaps(t)
	m.must(&fsm.GapWatch{Group: prod, Provisional: []fsm.GapRecord{gapOfProd(100, 300)}})
	expect.Equal(t, "provisional", m.describeGaps(), "#0 :;")
	for range 2 {
		m.must(&fsm.GapWatch{Group: prod, Final: []fsm.GapRecord{gapOfProd(100, 200)}})
	}
	expect.Equal(t, "final", m.describeGaps(), "#1 : 100-200;")
}

func TestLateBatchesOfOneSourceCloseGap(t *testing.T) {
	m := readyForGaps(t)
	m.must(gapOp(fsm.OpAdd, gapOfProd(100, 300)))
	expect.Equal(t, "takes samples at the edge", m.TakeLate(prod, "b", 1, seconds(104, 110)), false)
	expect.Equal(t, "takes the middle", m.TakeLate(prod, "b", 5, seconds(180, 220)), true)
	expect.Equal(t, "takes a second source", m.TakeLate(prod, "c", 1, seconds(110, 120)), false)
	expect.Equal(t, "narrowed", m.describeGaps(), "#1 : 100-180 220-300;")
	m.TakeLate(prod, "b", 5, seconds(110, 170))
	m.TakeLate(prod, "b", 5, seconds(230, 290))
	expect.Equal(t, "takes a slow shard", m.TakeLate(prod, "b", 5, seconds(110, 290)), true)
	g := m.GapsOf(prod)[0]
	expect.Equal(t, "gap", fmt.Sprint(g.IsClosed(), g.Taken, " ", g.Source, " ", g.ClosedBy), "true 20 b late_batches")
}

func TestFromLevel6OnlyTheLeaderClosesAGap(t *testing.T) {
	m := readyForGaps(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level6})
	m.must(gapOp(fsm.OpAdd, gapOfProd(100, 400)))
	expect.Equal(t, "takes two samples", m.TakeLate(prod, "b", 2, seconds(110, 390)), true)
	expect.Equal(t, "after them", m.describeGaps(), "#1 : 100-400;")
	m.must(gapOp(fsm.OpClose, fsm.GapRecord{Group: &prod, Period: seconds(110, 200), ClosedBy: fsm.ClosedByLate}))
	expect.Equal(t, "after the leader's command", m.describeGaps(), "#1 : 200-400;")
	expect.Equal(t, "takes a second source", m.TakeLate(prod, "c", 1, seconds(210, 390)), false)
	expect.Equal(t, "takes the rest", m.TakeLate(prod, "b", 1, seconds(210, 390)), true)
}

func TestRefillLeavesGapToOtherDestinations(t *testing.T) {
	m := readyForGaps(t)
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "far"})
	m.must(gapOp(fsm.OpAdd, gapOfProd(100, 300)))
	stored := fsm.GapRecord{Group: &prod, Destination: "lts", Period: seconds(0, 200), ClosedBy: fsm.ClosedByReplay}
	m.must(gapOp(fsm.OpClose, stored))
	expect.Equal(t, "after a replay", m.describeGaps(), "#1 : 100-300;")
	stored.ClosedBy = fsm.ClosedByRefill
	m.must(gapOp(fsm.OpClose, stored, stored))
	expect.Equal(t, "after a refill", m.describeGaps(), "#1 : 200-300;#2 far: 100-200;")
	expect.Equal(t, "takes late batches", m.TakeLate(prod, "b", 1, seconds(110, 120)), false)
	stored.Destination = "far"
	m.must(gapOp(fsm.OpClose, stored))
	expect.Equal(t, "after both refills", m.describeGaps(), "#1 : 200-300;#2 far:;")
}

func TestGapOfDestinationGrowsUntilItIsAcknowledged(t *testing.T) {
	m := readyForGaps(t)
	drop := func(from, to int64) {
		m.must(gapOp(fsm.OpAdd, fsm.GapRecord{Destination: "lts", Period: seconds(from, to), Cause: "full"}))
	}
	drop(100, 110)
	drop(170, 180)
	drop(1000, 1010)
	m.must(gapOp(fsm.OpAcknowledge, fsm.GapRecord{ID: 2}))
	drop(1020, 1030)
	expect.Equal(t, "gaps", m.describeGaps(), "#1 lts: 100-180;#2 lts: 1000-1010 acknowledged;#3 lts: 1020-1030;")
}

func TestSilenceStaysListedWhenItsGroupIsForgotten(t *testing.T) {
	m := readyForGaps(t)
	silence := &fsm.GapWatch{Group: prod, Provisional: []fsm.GapRecord{gapOfProd(100, 0)}}
	m.must(silence)
	m.must(gapOp(fsm.OpAcknowledge, fsm.GapRecord{Group: &prod}))
	m.must(silence)
	expect.Equal(t, "while it lasts", m.describeGaps(), "#0 : acknowledged;")
	m.must(&fsm.SourceOp{Op: fsm.OpForgetGroup, Group: prod, Source: "a", Time: 500_000})
	expect.Equal(t, "afterwards", m.describeGaps(), "#1 : 100-500 acknowledged;")
}

func TestGapsAreMergedAtTheBound(t *testing.T) {
	m := readyForGaps(t)
	quiet := fsm.GapRecord{Group: &fsm.GroupID{Name: "quiet"}, Period: seconds(1, 99), Cause: fsm.CauseSilent}
	m.must(gapOp(fsm.OpAdd, quiet))
	const added = fsm.GapsMax + 50
	for i := range int64(added) {
		m.must(gapOp(fsm.OpAdd, gapOfProd(100*i, 100*i+50)))
	}
	gaps, since := m.Gaps()
	expect.Equal(t, "gaps", len(gaps), fsm.GapsMax)
	expect.Equal(t, "recorded since", since, 7000)
	expect.Equal(t, "gap of the quiet group", gaps[0].Period, quiet.Period)
	expect.Equal(t, "merged gap", gaps[1].Period, seconds(0, 5150))
	expect.Equal(t, "merged gap takes late batches", m.TakeLate(prod, "b", 1, seconds(60, 70)), false)

	const twoMonths = 60 * 24 * 3600
	m.must(&fsm.GapOp{Op: fsm.OpAdd, Gaps: []fsm.GapRecord{gapOfProd(twoMonths, twoMonths+50)}, Time: twoMonths * 1000})
	gaps, since = m.Gaps()
	expect.Equal(t, "first gap after two months", gaps[0].ID, 2)
	expect.Equal(t, "recorded since", since, quiet.To)
}
