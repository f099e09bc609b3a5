package disk

import (
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestWitnessLimitsRetentionOnlyIfThatHelps(t *testing.T) {
	for name, test := range map[string]struct {
		kept                     int64
		standsIn, keepsDelivered bool
		want                     bool
	}{
		"a full node is absent":       {750, true, true, true},
		"there is still room":         {749, true, true, false},
		"a burst between two polls":   {900, false, true, false},
		"the backlog is older anyway": {900, true, false, false},
	} {
		log := fakeLog(1000)
		s := expect.Value(Open(Options{
			Dir: t.TempDir(), MaxBytes: 1000, Log: &log, Logger: slog.New(slog.DiscardHandler),
			BacklogBytes: func() uint64 { return 0 }, NeededBytes: func() uint64 { return 0 },
			Witness: &Witness{
				KeptBytes:      func() int64 { return test.kept },
				StandsIn:       func() bool { return test.standsIn },
				KeepsDelivered: func() bool { return test.keepsDelivered },
			},
		}, time.Unix(1000, 0)))
		expect.Equal(t, name, s.State().LimitsRetention, test.want)
	}
}

func TestWitnessDoesNotCountWhatASwitchoverHoldsAsFree(t *testing.T) {
	log := fakeLog(1000)
	s := expect.Value(Open(Options{
		Dir: t.TempDir(), MaxBytes: 2000, Log: &log, Logger: slog.New(slog.DiscardHandler),
		BacklogBytes: func() uint64 { return 0 }, NeededBytes: func() uint64 { return 0 },
		Witness: &Witness{
			KeptBytes: func() int64 { return 900 }, HeldBytes: func() int64 { return 700 }, StandsIn: func() bool { return false },
		},
	}, time.Unix(1000, 0)))
	expect.Equal(t, "bytes that count as free", s.State().RetainedBytes, 300)
}

func TestWitnessHoldsUpSendersOnlyUntilTheLeaderKnows(t *testing.T) {
	w := Witness{KeptBytes: func() int64 { return 0 }, StandsIn: func() bool { return true }}
	var state WitnessState
	for second, want := range []bool{false, true, true, true, false, false} {
		now, disk := time.Unix(int64(1000+second), 0), State{Capacity: 1000}
		if second > 0 {
			disk.Full = "full"
		}
		state = w.check(disk, state, now)
		expect.Equal(t, now.String(), State{WitnessState: state}.awaitsNotice(now, 0), want)
	}
}

// spaceLeft is a log on a full disk, in which this many bytes are left after any entries.
type spaceLeft int64

func (s spaceLeft) Room(_ []*raft.Log, leave int64) bool { return leave <= int64(s) }
func (s spaceLeft) Scarce(bytes int64) bool              { return bytes > int64(s) }

func TestWitnessKeepsItsReserveFreeOfBatches(t *testing.T) {
	batch := []*raft.Log{{Data: []byte{fsm.Version, byte(fsm.KindBatch)}}}
	own := []*raft.Log{{Type: raft.LogNoop}, {Data: []byte{fsm.Version, byte(fsm.KindCursor)}}}
	left := spaceLeft(SegmentBytesMin/reserveShare - 1)
	storage := &Storage{options: Options{Witness: &Witness{}}}
	witness := NewReserve(left, storage, SegmentBytesMin)
	expect.Equal(t, "a witness takes a batch", witness.CheckFollower(batch) == nil, false)
	expect.NoError(t, witness.CheckFollower(own), witness.CheckCandidate())
	expect.NoError(t, NewReserve(left, &Storage{}, SegmentBytesMin).CheckFollower(batch))

	storage.state.Store(State{WitnessState: WitnessState{StandsIn: true, fullSince: time.Now()}})
	expect.Error(t, NewReserve(spaceLeft(1<<30), storage, SegmentBytesMin).CheckFollower(batch), errAwaitingNotice, "")
}

func TestWitnessGuardsItsFreeSpaceBeforeItKnowsOfADeadNode(t *testing.T) {
	const minFree = 1000
	batch := []*raft.Log{{Data: []byte{fsm.Version, byte(fsm.KindBatch)}}}
	storage := &Storage{options: Options{MinFreeBytes: minFree, Witness: &Witness{}}}
	witness := NewReserve(spaceLeft(1<<30), storage, SegmentBytesMin)
	justFull := WitnessState{fullSince: time.Now()}

	storage.state.Store(State{FreeBytes: minFree - 1, WitnessState: justFull})
	expect.Error(t, witness.CheckFollower(batch), errAwaitingNotice, "")
	storage.state.Store(State{FreeBytes: minFree, WitnessState: justFull}) // only storage.max_bytes is reached
	expect.NoError(t, witness.CheckFollower(batch))
	storage.state.Store(State{FreeBytes: minFree - 1}) // not full, because its log can be deleted
	expect.NoError(t, witness.CheckFollower(batch))
}
