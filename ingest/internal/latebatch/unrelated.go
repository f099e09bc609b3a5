package latebatch

import (
	"context"

	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/fill"
)

// storeUnrelated writes what the table has left over of a sender that has no replica. Between them they store all that it
// sends, so the rules for imports and gaps have nothing to add.
func (r *round) storeUnrelated(ctx context.Context) error {
	var left []*request
	for _, q := range r.requests {
		q.isSuspect = false
		for i := range r.gaps {
			q.lastGap = max(q.lastGap, r.gaps[i].ID)
		}
		if q.hasLate.Load() {
			left = append(left, q)
		}
	}
	filter := func(rq *decode.Request) (before []int64, isSettled bool) {
		body := r.bodyOf(rq)
		r.deps.Tables.Inspect(ctx, r.source.Group, func(t *fill.Table) { before, isSettled = t.LateBefore(body, r.source.Name) })
		return before, isSettled
	}
	return r.storeUnlogged(ctx, left, filter, "samples behind newer ones of their series")
}
