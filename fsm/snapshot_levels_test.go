package fsm_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// stateOfLevel2 returns a machine with a retention, a hold, a running replay, a fill and a window.
func stateOfLevel2(t *testing.T) *machine {
	m := refusedAsTooOld(t)
	m.must(startReplay(4, 8, 3))
	m.must(moveReplay(4, 5, 1))
	from := m.destination().Cursor
	fill := func(b *fsm.Batch) { b.Source, b.Flags = "b", fsm.FlagFill }
	expect.Equal(t, "verdict of the fill", m.send(fill), fsm.Accepted)
	window := fsm.Window{After: from, To: m.index, Sum: 7, Done: []fsm.SeriesRange{{From: 1, To: 3}}}
	m.must(&fsm.WindowProgress{Destination: "lts", Window: window, Time: 9})
	return m
}

// Release 1.1.0 has written these bytes. A cluster that is held at level 2 must still write them.
func TestGoldenSnapshotOfLevel2(t *testing.T) {
	checkGoldenSnapshot(t, fsm.Level2, stateOfLevel2(t))
}

// stateOfLevel3 adds the history of a destination and an overtaken part.
func stateOfLevel3(t *testing.T) *machine {
	m := stateOfLevel2(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level3})
	longest := fsm.Outage{From: 11, To: 13, Cause: "refused"}
	m.must(&fsm.HistoryOp{Destination: "lts", DeliveryHistory: fsm.DeliveryHistory{
		Since:   5,
		Days:    []fsm.DeliveryDay{{Start: 3, SentBytes: 17, Outages: 1, Down: 2, Longest: longest}},
		Outages: []fsm.Outage{longest, {From: 19, Cause: "timeout"}},
	}})
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "remote", URL: "http://remote"})
	from := m.index
	expect.Equal(t, "verdict of the batch that is overtaken", m.send(), fsm.Accepted)
	m.must(&fsm.Overtake{Destination: "remote", From: from, Time: 23})
	return m
}

// Release 1.2.0 has written these bytes. A cluster that is held at level 3 must still write them.
func TestGoldenSnapshotOfLevel3(t *testing.T) {
	checkGoldenSnapshot(t, fsm.Level3, stateOfLevel3(t))
}

// stateOfLevel4 adds the headers of two tenants, a postponed batch, and more lanes than level 3 allows.
func stateOfLevel4(t *testing.T) *machine {
	m := stateOfLevel3(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level4})
	m.must(&fsm.TenantOp{Tenant: "one", Header: "Thanos-Tenant", Time: 29})
	m.must(&fsm.TenantOp{Tenant: "two", Header: "Thanos-Tenant", Time: 31})
	m.must(&fsm.TenantOp{Tenant: "two", Header: "X-Team", Time: 37})
	postponed := func(b *fsm.Batch) { b.Flags = fsm.FlagPostponed }
	expect.Equal(t, "verdict of the postponed batch", m.send(postponed), fsm.Noted)
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "shared", URL: "http://shared"})
	from := m.index
	lanes := map[fsm.Lane]fsm.Backlog{}
	for i := range fsm.TenantsMax + 1 {
		m.send()
		lanes[fsm.TenantLane(fmt.Sprint(i))] = fsm.Backlog{Entries: 1}
	}
	m.must(&fsm.CursorMove{Destination: "shared", From: from, To: m.index, Deferred: lanes})
	return m
}

// Release 1.3.0 has written these bytes. A cluster that is held at level 4 must still write them.
func TestGoldenSnapshotOfLevel4(t *testing.T) {
	checkGoldenSnapshot(t, fsm.Level4, stateOfLevel4(t))
}

// checkGoldenSnapshot compares the golden snapshot of a level with that of a machine, and with its own after a restore.
func checkGoldenSnapshot(t *testing.T, level byte, built *machine) {
	t.Helper()
	file := fmt.Sprintf("testdata/v%d.snapshot", level)
	if *writeGolden && uint64(level) == fsm.FeatureLevel {
		expect.NoError(t, os.WriteFile(file, snapshotBytes(t, built.FSM), 0o644))
	}
	want := expect.Value(os.ReadFile(file))
	version := level
	if level >= fsm.Level6 { // level 6 adds no field, and has no version of its own
		version--
	}
	expect.Equal(t, "beginning", string(want[:5]), "HLFS"+string(rune(version)))
	for name, f := range map[string]*fsm.FSM{"built": built.FSM, "restored": restored(t, want)} {
		if got := snapshotBytes(t, f); !bytes.Equal(got, want) {
			t.Errorf("%s: got\n%q\nwant\n%q", name, got, want)
		}
	}
}
