package admission_test

import (
	"context"
	"encoding/binary"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/test/expect"
)

const roomBatchBytes = 16 << 10

// roomRig is a state with the destination lts, and its Retainer.
type roomRig struct {
	t          *testing.T
	state      *fsm.FSM
	retainer   admission.Retainer
	limit      int64
	isComplete bool
}

// newRoomRig returns a rig whose log has room for so many batches.
func newRoomRig(t *testing.T, batches int64) *roomRig {
	r := &roomRig{t: t, state: fsm.New(fsm.Options{}), limit: batches * roomBatchBytes, isComplete: true}
	r.retainer = admission.Retainer{
		State: r.state, Now: time.Now, Duration: func() time.Duration { return 0 },
		LogLimit: func() (int64, bool) { return r.limit, r.isComplete },
		Commit: func(_ context.Context, retention *fsm.Retention) error {
			r.apply(fsm.Encode(retention))
			return nil
		},
	}
	r.apply(fsm.Encode(&fsm.ClusterOp{FeatureLevel: fsm.BaseLevel}))
	r.apply(fsm.Encode(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"}))
	r.update()
	return r
}

func (r *roomRig) apply(command []byte, encodeErr error) {
	err, _ := r.state.Apply(&raft.Log{Index: r.state.Applied() + 1, Data: command}).(error)
	expect.NoError(r.t, encodeErr, err)
}

// update lets the Retainer act, and returns the destination.
func (r *roomRig) update() fsm.Destination {
	r.retainer.Update(r.t.Context())
	d, _ := r.state.Destination("lts")
	return d
}

// burst adds batches without giving the Retainer a turn in between.
func (r *roomRig) burst(batches int) {
	for range batches {
		var id fsm.RequestID
		binary.LittleEndian.PutUint64(id[:], r.state.Applied())
		r.apply(fsm.Encode(&fsm.Batch{
			Flags: fsm.FlagWithoutSource, RequestID: id, Part: 1, Parts: 1, Protocol: wire.V1,
			Counts: wire.Counts{Floats: 1}, Time: time.Now().UnixMilli(), Body: make([]byte, roomBatchBytes),
		}))
	}
	r.update()
}

func (r *roomRig) send(batches int) {
	for range batches {
		r.burst(1)
	}
}

func (r *roomRig) refuseAll() (refused fsm.Backlog) {
	d := r.update()
	r.apply(fsm.Encode(&fsm.CursorMove{
		Destination: "lts", From: d.Cursor, To: r.state.Applied(), Time: time.Now().UnixMilli(),
		Entries: d.Backlog.Entries, Bytes: d.Backlog.Bytes, Samples: d.Backlog.Samples,
		Dropped: map[string]uint64{fsm.DroppedTooOld: d.Backlog.Samples},
	}))
	return d.Backlog
}

func (r *roomRig) giveUp() {
	r.apply(fsm.Encode(&fsm.ReplayOp{Op: fsm.OpGiveUp, Destination: "lts"}))
}

func (r *roomRig) expectHalf(when string) {
	r.update()
	expect.Equal(r.t, "room "+when, r.state.Retained().MaxBytes, uint64(r.limit/2))
}

func TestRoomForARefusedBacklog(t *testing.T) {
	r := newRoomRig(t, 160)
	r.send(1)
	r.refuseAll()
	r.expectHalf("for a few held samples")
	r.giveUp()

	r.isComplete = false
	r.send(140)
	refused := r.refuseAll()
	expect.Equal(t, "lost although a node is down", r.update().Unheld, 0)
	r.isComplete = true
	r.limit += r.limit / 2
	expect.Equal(t, "lost after the limit was raised", r.update().Unheld, 0)
	r.limit -= r.limit / 3

	d := r.update()
	r.apply(fsm.Encode(&fsm.ReplayOp{
		Op: fsm.OpStart, Destination: "lts", From: d.Held().From, To: d.Cursor, Backlog: refused,
	}))
	r.send(15)
	expect.Equal(t, "aborted below the limit", r.update().Dropped[fsm.DroppedReplayNoRoom], 0)
	r.send(10)
	expect.Equal(t, "aborted above the limit", r.update().Dropped[fsm.DroppedReplayNoRoom], 140)

	r.giveUp()
	r.expectHalf("without held samples")
}

// The room grows in steps. Wherever the last step has ended, it must be enough for nine tenths of the log.
func TestRoomForABacklogDoesNotDependOnItsSteps(t *testing.T) {
	for first := 176; first < 183; first++ {
		r := newRoomRig(t, 400)
		r.burst(first)
		r.send(360 - first)
		r.refuseAll()
		if lost := r.update().Unheld; lost > 0 {
			t.Errorf("%d batches are lost after a first step of %d", lost, first)
		}
	}
}
