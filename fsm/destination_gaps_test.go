package fsm_test

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func (m *machine) closeByRefill(destination string, p fsm.Period, now int64) {
	stored := fsm.GapRecord{Group: &prod, Destination: destination, Period: p, ClosedBy: fsm.ClosedByRefill}
	m.must(&fsm.GapOp{Op: fsm.OpClose, Gaps: []fsm.GapRecord{stored}, Time: now})
}

func TestDestinationInheritsNoGapFromBeforeItWasAdded(t *testing.T) {
	const whole = "#1 :;#2 new: 100-400;"
	for _, c := range []struct {
		name    string
		level   uint64
		addedAt int64 // in seconds
		want    string
	}{
		{"added before the gap", fsm.Level9, 50, whole},
		{"added within it", fsm.Level9, 300, "#1 :;#2 new: 300-400;"},
		{"added after it", fsm.Level9, 500, "#1 :;"},
		{"added by a clock that was ahead", fsm.Level9, 9000, whole},
		{"added below level 9", fsm.Level8, 500, whole},
	} {
		m := withGapAtLevel7(t)
		m.must(&fsm.DestinationOp{Op: fsm.OpForget, Name: "other"})
		m.must(&fsm.ClusterOp{FeatureLevel: c.level})
		m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "new", Time: c.addedAt * 1000})
		m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level9})
		m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "new", URL: "http://moved", Time: 600_000})
		m.FSM = restored(t, snapshotBytes(t, m.FSM))
		m.closeByRefill("lts", seconds(100, 400), 1_000_000)
		expect.Equal(t, c.name, m.describeGaps(), c.want)
	}
}

func TestRefillsAreRememberedPerDestination(t *testing.T) {
	m := withGapAtLevel7(t)
	m.refill(seconds(100, 150))
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level9})
	m.refill(seconds(140, 200))
	after := restored(t, snapshotBytes(t, m.FSM))
	expect.Equal(t, "at lts", fmt.Sprint(after.RefilledAt(prod, "lts")), "[{100000 200000}]")
	expect.Equal(t, "at another one", fmt.Sprint(after.RefilledAt(prod, "other")), "[{100000 150000}]")
	expect.Equal(t, "at any", fmt.Sprint(after.RefilledAt(prod, "")), "[{100000 200000}]")
}

func TestAttemptsAreKeptPerDestination(t *testing.T) {
	m := withGapAtLevel7(t)
	at := func(destination string, gap, count uint64) *fsm.DestinationAttempts {
		return &fsm.DestinationAttempts{Destination: destination, GapAttempts: fsm.GapAttempts{Gap: gap, Count: count}}
	}
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level8})
	m.refuses(fsm.ErrFeatureLevel, "several destinations", at("lts", 1, 1))
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level9})
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "new"})
	m.refuses(fsm.ErrUnknown, "gap 2", at("lts", 2, 1))
	m.refuses(fsm.ErrUnknown, "gone", at("gone", 1, 1))
	for _, attempts := range []*fsm.DestinationAttempts{at("lts", 1, 1), at("new", 1, 3), at("lts", 1, 2)} {
		m.must(attempts)
	}
	after := restored(t, snapshotBytes(t, m.FSM))
	expect.Equal(t, "at lts", after.DestinationAttempts("lts")[1].Count, 2)
	expect.Equal(t, "at new", after.DestinationAttempts("new")[1].Count, 3)
	m.must(&fsm.DestinationOp{Op: fsm.OpForget, Name: "new"})
	expect.Equal(t, "those of a forgotten destination", len(m.DestinationAttempts("new")), 0)
}
