package fsm_test

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// FuzzApply applies arbitrary entries to goldenState. After each entry the counters balance, and a snapshot restores an equal state. An
// entry that cannot be decoded changes nothing and stops the node.
func FuzzApply(f *testing.F) {
	base := snapshotBytes(f, goldenState(f).FSM)
	for _, g := range golden {
		f.Add([]byte(g.entry), []byte(golden[0].entry))
	}
	w := newWalker(3, restored(f, base))
	for range 40 {
		f.Add(expect.Value(fsm.Encode(w.command())), expect.Value(fsm.Encode(w.command())))
	}
	for _, c := range fitting {
		entry, err := fsm.Encode(c)
		expect.NoError(f, err)
		f.Add(entry, entry)
	}
	f.Fuzz(func(t *testing.T, one, two []byte) {
		var stopped error
		m := fsm.New(fsm.Options{Fatal: func(err error) { stopped = err }})
		expect.NoError(t, restore(m, base))
		for _, entry := range [][]byte{one, two} {
			before, index := hashOf(m), m.Applied()+1
			m.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: entry})
			if stopped != nil {
				m.ForgetFatalError()
				if hashOf(m) != before || m.Applied() >= index {
					t.Fatalf("FSM-9: %v, and the state has changed", stopped)
				}
				return
			}
			if _, _, err := fsm.Decode(entry); err != nil {
				t.Fatalf("FSM-9: applied, but %v", err)
			}
			checkState(t, m)
			again := restored(t, snapshotBytes(t, m))
			if hashOf(again) != hashOf(m) || again.Floor() != m.Floor() {
				t.Fatalf("FSM-1: another state after a snapshot, floor %d and %d", m.Floor(), again.Floor())
			}
		}
	})
}

// fitting has commands that change goldenState, as a beginning for the fuzzer.
var fitting = []any{
	&fsm.Switchover{Group: prod, FromEpoch: 2, To: "a", Reason: fsm.ReasonPin, Time: 5000, CutoffsFrom: 7},
	&fsm.SwitchoverEnd{Group: prod, Epoch: 2, Time: 5000},
	&fsm.SourceOp{Op: fsm.OpForget, Group: prod, Source: "b"},
	&fsm.SourceOp{Op: fsm.OpUnpin, Group: prod},
	&fsm.DestinationOp{Op: fsm.OpForget, Name: "lts"},
	&fsm.CursorMove{Destination: "two", From: 13, To: 14},
	&fsm.DeadLetterOp{Op: fsm.OpDelivered, ID: "x"},
	&fsm.DeadLetterOp{Op: fsm.OpRefused, ID: "x", Status: 400, Answer: "no"},
	&fsm.DeadLetterOp{Op: fsm.OpPurge},
	&fsm.Counters{Origin: "n1/1", Seq: 4, Groups: []fsm.GroupCounters{{Group: prod,
		Standby: map[string]fsm.StandbyCounters{"b": {Buffered: -1, BufferedBytes: -10, Backfilled: 1}}}}},
}
