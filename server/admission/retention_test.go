package admission_test

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/test/expect"
)

func TestHoldExpiresOnlyByBothClocks(t *testing.T) {
	state, began := fsm.New(fsm.Options{}), time.Unix(1e9, 0)
	apply := func(command any) error {
		err, _ := state.Apply(&raft.Log{Index: state.Applied() + 1, Data: expect.Value(fsm.Encode(command))}).(error)
		return err
	}
	send := func(after time.Duration) {
		expect.NoError(t, apply(&fsm.Batch{
			Flags: fsm.FlagWithoutSource, RequestID: fsm.RequestID{byte(state.Applied()), byte(state.Applied() >> 8)},
			Part: 1, Parts: 1, Protocol: wire.V1, Counts: wire.Counts{Floats: 1}, Time: began.Add(after).UnixMilli(),
		}))
	}
	heldAfter := func(byNode time.Duration) uint64 {
		retainer := admission.Retainer{
			State: state, Now: func() time.Time { return began.Add(byNode) }, Duration: func() time.Duration { return 0 },
			LogLimit: func() (int64, bool) { return 1 << 30, true },
			Commit:   func(_ context.Context, r *fsm.Retention) error { return apply(r) },
		}
		retainer.Update(t.Context())
		d, _ := state.Destination("lts")
		return d.Held().Samples
	}
	expect.NoError(t, apply(&fsm.ClusterOp{FeatureLevel: fsm.BaseLevel}), apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"}))
	heldAfter(0)
	send(0)
	expect.NoError(t, apply(&fsm.CursorMove{
		Destination: "lts", From: 2, To: state.Applied(), Entries: 1, Samples: 1,
		Dropped: map[string]uint64{fsm.DroppedTooOld: 1}, Time: began.UnixMilli(),
	}))
	expect.Equal(t, "held while the node's clock is ahead", heldAfter(2*fsm.HoldFor), 1)
	for at := fsm.ClockJumpMax; at <= 2*fsm.HoldFor; at += fsm.ClockJumpMax { // a longer step would count as a jump
		send(at)
	}
	expect.Equal(t, "held while the log's clock is ahead", heldAfter(time.Hour), 1)
	expect.Equal(t, "held when both have passed its end", heldAfter(2*fsm.HoldFor), 0)
}

func TestSamplesOfAnOpenGapAreHeldForFiveDays(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		after          time.Duration
		isAcknowledged bool
		held           uint64
	}{
		"four days":              {4 * day, false, 1},
		"six days":               {6 * day, false, 0},
		"acknowledged, two days": {2 * day, true, 0},
	} {
		state, now := fsm.New(fsm.Options{}), time.Unix(1e9, 0)
		apply := func(command any) error {
			err, _ := state.Apply(&raft.Log{Index: state.Applied() + 1, Data: expect.Value(fsm.Encode(command))}).(error)
			return err
		}
		send := func() {
			expect.NoError(t, apply(&fsm.Batch{
				Flags: fsm.FlagWithoutSource, RequestID: fsm.RequestID{byte(state.Applied()), byte(state.Applied() >> 8)}, Part: 1, Parts: 1,
				Protocol: wire.V1, Counts: wire.Counts{Floats: 1}, Time: now.UnixMilli(),
			}))
		}
		retainer := admission.Retainer{
			State: state, Now: func() time.Time { return now }, Duration: func() time.Duration { return 0 },
			LogLimit: func() (int64, bool) { return 1 << 30, true },
			Commit:   func(_ context.Context, r *fsm.Retention) error { return apply(r) },
		}
		at := now.UnixMilli()
		expect.NoError(t, apply(&fsm.ClusterOp{FeatureLevel: fsm.BaseLevel, Time: at}), apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"}))
		retainer.Update(t.Context())
		send()
		expect.NoError(t, apply(&fsm.CursorMove{
			Destination: "lts", From: 2, To: state.Applied(), Entries: 1, Samples: 1, Dropped: map[string]uint64{fsm.DroppedTooOld: 1}, Time: at,
		}))
		gap := fsm.GapRecord{Destination: "lts", Period: fsm.Period{From: at - 60_000, To: at}, Cause: fsm.DroppedTooOld, Found: at}
		expect.NoError(t, apply(&fsm.GapOp{Op: fsm.OpAdd, Gaps: []fsm.GapRecord{gap}, Time: at}))
		if c.isAcknowledged {
			expect.NoError(t, apply(&fsm.GapOp{Op: fsm.OpAcknowledge, Gaps: []fsm.GapRecord{{ID: 1}}, Time: at}))
		}
		now = now.Add(8 * time.Hour) // a pause in the writes, which does not count
		for range c.after / fsm.ClockJumpMax {
			now = now.Add(fsm.ClockJumpMax)
			send()
			retainer.Update(t.Context())
		}
		d, _ := state.Destination("lts")
		expect.Equal(t, name, d.Held().Samples, c.held)
	}
}
