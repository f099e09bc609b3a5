package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOvertake(t *testing.T) {
	m := stateOfLevel2(t)
	before := m.destination()
	jump := &fsm.Overtake{Destination: "lts", From: before.Cursor}
	m.refuses(fsm.ErrFeatureLevel, "overtake", jump)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level3})
	m.refuses(fsm.ErrInUse, "a replay has a cursor", jump)
	m.must(&fsm.ReplayOp{Op: fsm.OpCancel, Destination: "lts"})
	before = m.destination()
	m.must(jump)
	after, end := m.destination(), m.index-1
	key := fsm.OvertakenLane(end)
	expect.Equal(t, "cursor", after.Cursor, end)
	expect.Equal(t, "backlog", after.Backlog, before.Backlog)
	expect.Equal(t, "lane", after.Tenants[key], fsm.TenantCursor{Cursor: before.Cursor, Backlog: before.Backlog})
	expect.Equal(t, "windows of the lane", len(m.Windows("lts", key)), 1)
	m.refuses(fsm.ErrCursor, "overtake", jump)
	expect.Equal(t, "restored state", hashOf(restored(t, snapshotBytes(t, m.FSM))), hashOf(m.FSM))

	b := before.Backlog
	move := &fsm.CursorMove{
		Destination: "lts", Lane: key, From: before.Cursor, To: end + 1,
		Entries: b.Entries, Samples: b.Samples, Bytes: b.Bytes, Delivered: b.Samples,
	}
	m.refuses(fsm.ErrCursor, "at most", move)
	move.To = end
	m.must(move)
	expect.Equal(t, "lanes", len(m.destination().Tenants), 0)
}
