package admission_test

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/test/expect"
)

// waitRig gets a batch every ten seconds, by a simulated clock.
type waitRig struct {
	*roomRig
	now     time.Time
	commits int
}

func newWaitRig(t *testing.T, retention time.Duration) *waitRig {
	r := &waitRig{roomRig: newRoomRig(t, 1<<20), now: time.Now()}
	r.retainer.Duration = func() time.Duration { return retention }
	r.retainer.Members = func() []cluster.NodeStatus { return nil }
	r.update()
	return r
}

func (r *waitRig) pass(d time.Duration, isUp bool) {
	for end := r.now.Add(d); r.now.Before(end); r.now = r.now.Add(10 * time.Second) {
		var id fsm.RequestID
		binary.LittleEndian.PutUint64(id[:], r.state.Applied())
		r.apply(fsm.Encode(&fsm.Batch{
			Flags: fsm.FlagWithoutSource, RequestID: id, Part: 1, Parts: 1, Protocol: wire.V1,
			Counts: wire.Counts{Floats: 1}, Time: r.now.UnixMilli(), Body: []byte{0},
		}))
		applied := r.state.Applied()
		d := r.update()
		r.commits += int(r.state.Applied() - applied)
		if isUp {
			r.apply(fsm.Encode(&fsm.CursorMove{
				Destination: "lts", From: d.Cursor, To: r.state.Applied(), Time: r.now.UnixMilli(),
				Entries: d.Backlog.Entries, Bytes: d.Backlog.Bytes, Samples: d.Backlog.Samples, Delivered: d.Backlog.Samples,
			}))
		}
	}
}

func (r *waitRig) elect() {
	old := r.retainer
	r.retainer = admission.Retainer{
		State: old.State, Now: old.Now, Duration: old.Duration, LogLimit: old.LogLimit, Commit: old.Commit,
		Members: old.Members,
	}
}

func TestRetentionCountsFromDelivery(t *testing.T) {
	for _, hasElection := range []bool{false, true} {
		r := newWaitRig(t, time.Hour)
		r.pass(4*time.Hour, true)
		expect.Equal(t, "entries at a healthy site", r.commits, 0)

		begin, first := r.now, r.state.Applied()+1
		r.pass(72*time.Hour, false)
		t.Log("entries in an outage of three days:", r.commits)
		expect.Equal(t, "few entries in an outage", r.commits < 100, true)
		r.pass(time.Minute, true)
		if hasElection {
			r.elect()
		}
		r.pass(58*time.Minute, true)
		expect.Equal(t, "the backlog is retained", r.state.Retained().From <= first, true)
		expect.Equal(t, "little else is", begin.UnixMilli()-r.state.Retained().Since < (20*time.Minute).Milliseconds(), true)

		r.pass(5*time.Minute, true)
		expect.Equal(t, "the backlog is released", r.state.Retained().Duration < (2*time.Hour).Milliseconds(), true)
		r.pass(65*time.Minute, true) // a long retention has coarse marks, which look like a short wait
		expect.Equal(t, "the duration afterwards", r.state.Retained().Duration, time.Hour.Milliseconds())
	}
}

func TestTheFirstBacklogIsRetained(t *testing.T) {
	r := newWaitRig(t, time.Hour)
	first := r.state.Applied() + 1
	r.pass(3*time.Hour, false)
	r.pass(58*time.Minute, true)
	expect.Equal(t, "the backlog is retained", r.state.Retained().From <= first, true)
}

func TestABacklogIsNotRetainedWithoutRetention(t *testing.T) {
	r := newWaitRig(t, 0)
	r.pass(3*time.Hour, false)
	r.pass(time.Minute, true)
	expect.Equal(t, "entries", r.commits, 0)
}

func TestABacklogIsReleasedWhenTheRetentionIsTurnedOff(t *testing.T) {
	r := newWaitRig(t, time.Hour)
	r.pass(3*time.Hour, false)
	r.pass(time.Minute, true)
	last := r.state.Applied()
	r.retainer.Duration = func() time.Duration { return 0 }
	r.pass(time.Minute, true)
	expect.Equal(t, "the backlog is released", r.state.Retained().From > last, true)
}

func TestTheFirstBacklogIsRetainedAfterAnElection(t *testing.T) {
	r := newWaitRig(t, time.Hour)
	first := r.state.Applied() + 1
	r.pass(3*time.Hour, false)
	r.elect()
	r.pass(58*time.Minute, true)
	expect.Equal(t, "the backlog is retained", r.state.Retained().From <= first, true)
}
