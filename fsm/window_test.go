package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestWindowIsKeptUntilTheCursorEntersIt(t *testing.T) {
	m := ready(t)
	from := m.destination().Cursor
	m.send()
	progress := &fsm.WindowProgress{Destination: "lts", Window: fsm.Window{After: from, To: m.index, Sum: 7}}
	m.refuses(fsm.ErrFeatureLevel, "window", progress)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level2})
	m.must(progress)
	progress.Done = []fsm.SeriesRange{{From: 0, To: 3}, {From: 5, To: 6}}
	m.must(progress)

	windows := restored(t, snapshotBytes(t, m.FSM)).Windows("lts", fsm.Lane{})
	expect.Equal(t, "windows", len(windows), 1)
	for series, want := range []bool{true, true, true, false, false, true, false} {
		expect.Equal(t, "is delivered", windows[0].Has(uint64(series)), want)
	}
	expect.Equal(t, "windows of a lane", len(m.Windows("lts", fsm.TenantLane(""))), 0)

	m.must(allDelivered(m.destination(), progress.To))
	expect.Equal(t, "windows behind the cursor", len(m.Windows("lts", fsm.Lane{})), 0)
	m.refuses(fsm.ErrCursor, "window", progress)
}
