package merge

import (
	"context"
	"math"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

// Server a writes to every node, and dies after its path in use has sent half of a scrape. Its other paths flush at
// other moments, so they may have sent the rest. Without that rest, the scrape's histograms would be completed with b's
// buckets.

// drainTimeMax is how long reading the spare paths may delay a backfill.
const drainTimeMax = 500 * time.Millisecond

// drainSparePaths shows the table the last requests of a silent former server's spare paths. The table writes the
// samples that it needs before the new source's next ones.
func (m *Merger) drainSparePaths(ctx context.Context, s *switchover) {
	id := s.source.Group
	if s.change.Reason != fsm.ReasonSilence || s.isOfUnrelated() || !m.tables.isFilling(id) {
		return
	}
	reading, cancel := context.WithTimeout(ctx, drainTimeMax)
	defer cancel()
	var rest fill.Rest
	since := s.state.Boundary - m.tables.patience(id).Milliseconds()
	g, _ := m.deps.State.Group(id)
	hasSparePath := false
	for _, name := range g.SourcesNamed(fsm.ServerOf(s.change.From)) {
		if name != s.change.From {
			hasSparePath = true
			m.drainPath(reading, standby.Source{Group: id, Name: name}, since, &rest)
		}
	}
	if hasSparePath {
		lateView{m.tables}.Inspect(ctx, id, func(t *fill.Table) { t.HoldRest(&rest, s.change.From) })
	}
}

// drainPath reads a path's buffered requests into rest, newest first, until one has only samples before since.
func (m *Merger) drainPath(ctx context.Context, path standby.Source, since int64, rest *fill.Rest) {
	it := m.deps.Standbys.Before(path, math.MaxInt64)
	for isOld := false; it != nil && !isOld && ctx.Err() == nil; it = m.deps.Standbys.Before(path, it.Arrived) {
		err := m.deps.Unlogged.Read(path, it, func(rq *decode.Request) error {
			isOld = rq.Scan.Counts.Samples() > 0 && rq.Scan.Counts.MaxTime < since
			body := m.tables.bodyOf(rq)
			lateView{m.tables}.Inspect(ctx, path.Group, func(t *fill.Table) { t.CollectRest(rest, body, path.Name, it) })
			return nil
		})
		if err != nil { // there is no memory, and the backfill is more urgent
			return
		}
	}
}
