package merge

import (
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/latebatch"
	"github.com/highlander-io/highlander/ingest/standby"
)

// This file connects the tables with package latebatch, which writes what they cannot put in order.

func (f *tables) newLateWriter() *latebatch.Writer {
	d := f.deps
	state, _ := d.State.(latebatch.State)
	return latebatch.New(latebatch.Deps{
		State: state, Tables: lateView{f}, Tracker: d.Tracker, Standbys: d.Standbys, Ready: d.Ready, Recent: d.Recent,
		Log: d.Log, Memory: &f.memory, Gate: d.Gate, Options: func() *decode.Options { return d.Options().Decode },
		Now: d.Now, Logger: d.Logger, Lines: d.Lines,
	})
}

// lateView implements latebatch.Tables.
type lateView struct{ f *tables }

func (v lateView) IsFilling(id fsm.GroupID) bool { return v.f.isFilling(id) }

func (v lateView) IsUnrelated(source standby.Source) bool {
	v.f.mu.Lock()
	defer v.f.mu.Unlock()
	g := v.f.groups[source.Group]
	return g != nil && slices.Contains(g.status.Strangers, fsm.ServerOf(source.Name))
}
