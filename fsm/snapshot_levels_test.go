package fsm_test

import (
	"bytes"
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
	want := expect.Value(os.ReadFile("testdata/v2.snapshot"))
	for name, f := range map[string]*fsm.FSM{"built": stateOfLevel2(t).FSM, "restored": restored(t, want)} {
		if got := snapshotBytes(t, f); !bytes.Equal(got, want) {
			t.Errorf("%s: got\n%q\nwant\n%q", name, got, want)
		}
	}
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
	want := expect.Value(os.ReadFile("testdata/v3.snapshot"))
	expect.Equal(t, "beginning", string(want[:5]), "HLFS\x03")
	for name, f := range map[string]*fsm.FSM{"built": stateOfLevel3(t).FSM, "restored": restored(t, want)} {
		if got := snapshotBytes(t, f); !bytes.Equal(got, want) {
			t.Errorf("%s: got\n%q\nwant\n%q", name, got, want)
		}
	}
}
