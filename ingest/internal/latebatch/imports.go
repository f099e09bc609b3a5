package latebatch

import (
	"context"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/commit"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/late"
	"github.com/highlander-io/highlander/ingest/internal/recent"
)

// storeImports writes the suspects of which the log has no series, as many as one search has room for.
func (r *round) storeImports(ctx context.Context) error {
	suspects, search, err := r.searchSuspects(ctx)
	if err != nil || len(suspects) == 0 {
		return err
	}
	r.withSource(func(s *listing) { s.imports.AddKnown(search.Found()) })
	var stored uint64
	for _, q := range suspects {
		err := r.readBuffered(q, func(rq *decode.Request, body late.Body) error {
			if !search.IsImport(body) {
				return nil
			}
			samples, err := r.writeImport(ctx, rq)
			q.item.Tally.AddStoredApart(samples)
			stored += samples
			return err
		})
		if err != nil {
			return err
		}
		q.isSuspect = false
	}
	if stored > 0 && r.deps.Lines.Allow() {
		r.logger().Info("a standby has sent old samples of new series; they are stored as late batches", "samples", stored)
	}
	return nil
}

// searchSuspects returns the next suspects, and which of their series the log has.
func (r *round) searchSuspects(ctx context.Context) (suspects []*request, search *late.Search, err error) {
	search = new(late.Search)
	hasRoom := true
	for _, q := range r.requests {
		if !q.isSuspect || !hasRoom {
			continue
		}
		err := r.readBuffered(q, func(_ *decode.Request, body late.Body) error {
			hasRoom = search.Add(body)
			return nil
		})
		if err != nil {
			return nil, nil, err
		}
		suspects = append(suspects, q)
	}
	if len(suspects) == 0 {
		return nil, nil, nil
	}
	return suspects, search, r.readLog(ctx, func(*recent.Entry) bool { return true }, search.AddLogged)
}

// writeImport writes a whole request, with the id that its backfill would have.
func (r *round) writeImport(ctx context.Context, rq *decode.Request) (uint64, error) {
	if r.deps.Tables.IsUnrelated(r.source) { // the table writes what such a source sends
		return 0, nil
	}
	if r.deps.State.FeatureLevel() < fsm.Level5 {
		if r.deps.Lines.Allow() {
			r.logger().Warn("a standby has sent old samples of new series, which are not stored: late batches wait for "+
				"the upgrade to feature level 5; send them again then", "samples", rq.Scan.Counts.Samples())
		}
		return 0, nil
	}
	parts, err := rq.Scan.Parts(nil, true, fsm.MaxBodyBytes)
	if err != nil {
		return 0, err
	}
	return r.storeLate(ctx, rq, commit.Late{Parts: parts, ID: r.deps.Log.ImportID(rq, parts)})
}
