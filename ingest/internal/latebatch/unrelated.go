package latebatch

import (
	"context"

	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/fill"
)

// storeUnrelated handles a sender that has no replica: it writes the samples that the table has left for late batches.
// The table's fills and these batches together store everything that the sender sends, so the rules for imports and
// gaps are skipped: each request is marked as not a suspect, and as examined for all gaps.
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
	return r.storeUnlogged(ctx, left, filter, "samples that arrived after newer ones of their series")
}
