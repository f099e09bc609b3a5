package merge

import (
	"context"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/late"
)

// This file connects the tables with package latebatch, which writes the samples that the tables cannot write in order.

// newLateWriter returns the writer of late batches, which shares the tables' memory limit.
func (f *tables) newLateWriter() *late.Writer {
	d := f.deps
	return late.NewWriter(late.Deps{
		State: d.State, Tables: lateView{f}, Tracker: d.Tracker, Standbys: d.Standbys, Ready: d.Ready, Recent: d.Recent,
		Log: d.Log, Memory: f.memory, Gate: d.Gate, Options: func() *decode.Options { return d.Options().Decode },
		Unlogged: d.Unlogged, Now: d.Now, Logger: d.Logger, Lines: d.Lines,
	})
}

// lateView implements latebatch.Tables.
type lateView struct{ f *tables }

// IsFilling reports whether a group gets fills now: they are enabled, and the group is not pinned.
func (v lateView) IsFilling(id fsm.GroupID) bool { return v.f.isFilling(id) }

// Inspect calls use with the group's table locked. It does nothing if the group has no table, or the table is being
// built.
func (v lateView) Inspect(ctx context.Context, id fsm.GroupID, use func(*fill.Table)) {
	g := v.f.find(id)
	if g == nil {
		return
	}
	if o, err := v.f.tryTable(ctx, g); o != nil || err != nil {
		return
	}
	defer g.release()
	if !g.isClosed {
		use(g.table)
	}
}
