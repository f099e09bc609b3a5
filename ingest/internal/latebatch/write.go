package latebatch

import (
	"context"

	"github.com/highlander-io/highlander/ingest/internal/commit"
	"github.com/highlander-io/highlander/ingest/internal/decode"
)

// storeLate writes parts of a buffered request as late batches for all destinations, and returns the number of their
// samples. That is zero if an earlier leader has written them. Every late sample of a standby passes here. The request
// has the id of its item in the buffer.
func (w *Writer) storeLate(ctx context.Context, rq *decode.Request, late commit.Late) (samples uint64, err error) {
	if err := w.deps.Gate(rq.Source.Group); err != nil {
		return 0, err
	}
	late.Origin = commit.Origin{Source: rq.Source, Protocol: rq.Protocol}
	if w.deps.Log.HasLate(late) {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, commit.Timeout)
	defer cancel()
	if err := w.deps.Log.WriteLate(ctx, late); err != nil {
		return 0, err
	}
	for _, part := range late.Parts {
		samples += part.Counts.Samples()
	}
	return samples, nil
}
