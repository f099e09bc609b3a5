package late

import (
	"context"

	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
)

// storeUnrelated handles a sender that has no replica: it writes the samples that the table has left for late batches.
// The table's fills and these batches together store everything that the sender sends, so the rules for imports and
// gaps are skipped: each request is marked as not a suspect, and as examined for all gaps.
func (c *cycle) storeUnrelated(ctx context.Context) error {
	var left []*request
	for _, q := range c.requests {
		q.isSuspect = false
		for i := range c.gaps {
			q.lastGap = max(q.lastGap, c.gaps[i].ID)
		}
		if q.hasLate.Load() {
			left = append(left, q)
		}
	}
	filter := func(rq *decode.Request) (before []int64, isSettled bool) {
		body := c.bodyOf(rq)
		c.deps.Tables.Inspect(ctx, c.source.Group, func(t *fill.Table) { before, isSettled = t.LateBefore(body, c.source.Name) })
		return before, isSettled
	}
	return c.storeUnlogged(ctx, left, filter, "samples that arrived after newer ones of their series")
}
