package fsm_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// idSuffix is the second half of each request id of stream. So renew finds the id in an entry.
const idSuffix = "idsuffix"

// stream returns a machine that remembers as many batches as it can, and entries that can be applied next.
func stream(t testing.TB, groups int) (*machine, []*raft.Log) {
	m := newMachine(t)
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})
	ids := make([]fsm.GroupID, groups)
	for i := range ids {
		ids[i] = fsm.GroupID{Name: fmt.Sprint("group-", i)}
		m.must(&fsm.Switchover{Group: ids[i], To: "a", Reason: fsm.ReasonFirst})
	}
	for range fsm.RequestsMax {
		m.send(withoutSource)
	}
	logs := make([]*raft.Log, 64)
	for i := range logs {
		b := m.batch(size(40 << 10))
		b.Group, b.Time = ids[i%groups], 5000
		copy(b.RequestID[8:], idSuffix)
		logs[i] = &raft.Log{Type: raft.LogCommand, Data: b.Append(nil)}
	}
	return m, logs
}

// renew gives the entries new indices and request ids, so that they can be applied again.
func renew(m *machine, logs []*raft.Log) {
	for _, log := range logs {
		m.index++
		log.Index = m.index
		binary.LittleEndian.PutUint64(log.Data[bytes.Index(log.Data, []byte(idSuffix))-8:], m.index<<8)
	}
}

func TestHotPathDoesNotAllocate(t *testing.T) {
	expect.Slow(t)
	m, logs := stream(t, 16)
	m.ApplyBatch(logs[:0])
	renew(m, logs)
	m.ApplyBatch(logs)
	if n := testing.AllocsPerRun(100, func() {
		renew(m, logs)
		for _, v := range m.ApplyBatch(logs) {
			if v != fsm.Accepted {
				t.Fatalf("verdict %v", v)
			}
		}
	}); n > 0 {
		t.Errorf("ApplyBatch of %d batches: %v allocations", len(logs), n)
	}
	id := fsm.GroupID{Name: "group-3"}
	if n := testing.AllocsPerRun(100, func() {
		m.PredictVerdict(fsm.Batch{Group: id, Source: "a", Epoch: 1, RequestID: fsm.RequestID{1, 2, 3}})
		m.PredictVerdict(fsm.Batch{RequestID: fsm.RequestID{1, 2, 3}, Flags: fsm.FlagWithoutSource})
		m.Current(id)
		m.NotAccepted(m.index)
		m.Position("lts", fsm.Lane{})
		m.Floor()
	}); n > 0 {
		t.Errorf("readers: %v allocations", n)
	}
}

func BenchmarkApplyBatch(b *testing.B) {
	for _, groups := range []int{1, 64} {
		b.Run(fmt.Sprintf("groups=%d", groups), func(b *testing.B) {
			m, logs := stream(b, groups)
			b.ReportAllocs()
			b.ResetTimer()
			for i := 0; i < b.N; i += len(logs) {
				renew(m, logs)
				m.ApplyBatch(logs)
			}
		})
	}
}

func BenchmarkPredictVerdict(b *testing.B) {
	m, _ := stream(b, 64)
	id := fsm.GroupID{Name: "group-7"}
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			m.PredictVerdict(fsm.Batch{Group: id, Source: "a", Epoch: 1, RequestID: fsm.RequestID{1, 2, 3}})
		}
	})
}

func BenchmarkDecodeBatch(b *testing.B) {
	_, logs := stream(b, 1)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := fsm.DecodeBatch(logs[0].Data); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkSnapshot(b *testing.B) {
	for _, groups := range []int{1, 10_000} {
		b.Run(fmt.Sprintf("groups=%d", groups), func(b *testing.B) {
			m, _ := stream(b, groups)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := m.Snapshot(); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(len(snapshotBytes(b, m.FSM))), "bytes")
		})
	}
}
