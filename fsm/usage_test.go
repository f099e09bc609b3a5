package fsm_test

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// sendBodies applies many large batches, and uses the same memory for each. next returns the group and the body of batch i.
func (m *machine) sendBodies(n int, next func(i int) (fsm.GroupID, []byte)) {
	var entry []byte
	for i := range n {
		b := m.batch(withoutSource)
		b.Group, b.Body = next(i)
		entry = b.Append(entry[:0])
		m.index++
		expect.Equal(m.t, "verdict", m.Apply(&raft.Log{Index: m.index, Data: entry}), any(fsm.Accepted))
	}
}

func TestLogUsageByTenantAndGroup(t *testing.T) {
	m, body := ready(t), make([]byte, 90_000)
	m.sendBodies(60_000, func(i int) (fsm.GroupID, []byte) { // 3 GB
		if i%2 == 0 {
			return fsm.GroupID{Tenant: "large", Name: fmt.Sprint(i % 500)}, body
		}
		return fsm.GroupID{Tenant: "small", Name: fmt.Sprint(i % 500)}, body[:10_000]
	})
	var large, all float64
	for id, bytes := range m.LogUsage() {
		all += float64(bytes)
		if id.Tenant == "large" {
			large += float64(bytes)
		}
	}
	if share := large / all; !(share >= 0.89 && share <= 0.91) {
		t.Errorf("the large tenant has %.2f of the log, want 0.90", share)
	}
	m.must(allDelivered(m.destination(), m.index))
	expect.Equal(t, "groups that hold bytes when all is delivered", len(m.LogUsage()), 0)
}

// The log cannot be cut above the cursor of a refused tenant, so all later batches count for that tenant.
func TestLogUsageOfATenantBehind(t *testing.T) {
	const period = 128 // batches; the tenants take turns, each for one period
	m, body := ready(t), make([]byte, fsm.UsageBytesMin/period)
	start := m.index
	m.sendBodies(100*period, func(i int) (fsm.GroupID, []byte) {
		return fsm.GroupID{Tenant: fmt.Sprint(i / period % 10), Name: "prod"}, body
	})
	m.must(&fsm.CursorMove{Destination: "lts", From: 1, To: start + 20*period})
	m.must(&fsm.CursorMove{Destination: "lts", From: start + 20*period, To: start + 80*period,
		Deferred: map[fsm.Lane]fsm.Backlog{fsm.TenantLane("3"): {Entries: 1}}})
	usage := m.LogUsage()
	expect.Equal(t, "periods of the tenant behind, from 21 to 80", usage[fsm.GroupID{Tenant: "3"}]/fsm.UsageBytesMin, 60)
	expect.Equal(t, "periods of another tenant, above 80", usage[fsm.GroupID{Tenant: "4", Name: "prod"}]/fsm.UsageBytesMin, 2)
}

func TestLogUsageOfAGroupBehind(t *testing.T) {
	m, id := ready(t), fsm.GroupID{Tenant: "t", Name: "prod"}
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level2})
	m.sendBodies(4, func(int) (fsm.GroupID, []byte) { return id, make([]byte, fsm.UsageBytesMin) })
	lane := fsm.GroupLane(id)
	m.must(&fsm.CursorMove{Destination: "lts", From: 1, To: m.index, Deferred: map[fsm.Lane]fsm.Backlog{lane: {Entries: 4}}})
	expect.Equal(t, "periods of the group", m.LogUsage()[id]/fsm.UsageBytesMin, 4)
}
