package commit

import (
	"context"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/internal/wire"
)

// Late holds the samples of a request, or of a part of one, that go into the log as late batches.
type Late struct {
	Origin
	Destination string // empty: all
	// ID lets the log recognise a duplicate, which must be cut into the same parts. A zero ID is not remembered.
	ID    fsm.RequestID
	Parts []wire.Part
	Gap   *fsm.GapRecord // the gap that the samples close; nil: none
}

// closedBy returns the period of late.Gap that the samples of part close, or nil if there is no gap. That is their time
// range, clamped to the gap, because some targets stopped earlier or resumed later than their group.
func (late *Late) closedBy(part wire.Part) *fsm.Period {
	if late.Gap == nil {
		return nil
	}
	within, _ := late.Gap.TakesLate(late.Source.Name)
	clamp := func(at int64) int64 { return min(max(at, within.From), within.To) }
	return &fsm.Period{From: clamp(part.Counts.MinTime), To: clamp(part.Counts.MaxTime)}
}

// ImportID returns the id for a buffered request that is written whole as late batches. It is the id that the request
// would get in a backfill, so the log drops a later backfill of the same request as a duplicate.
func (l *Log) ImportID(rq *decode.Request, parts []wire.Part) fsm.RequestID {
	return batchID(rq, parts, l.now())
}

// HasLate reports whether the log has all parts already. It goes by late.ID and the number of parts, not by the
// samples.
func (l *Log) HasLate(late Late) bool {
	return l.state.PredictVerdict(fsm.Batch{RequestID: late.ID, Parts: uint32(len(late.Parts))}) == fsm.Duplicate
}

// WriteLate proposes the late batches and waits until they are committed, or recognised as duplicates.
func (l *Log) WriteLate(ctx context.Context, late Late) error {
	b := fsm.LateBatch{Destination: late.Destination, Batch: late.batch()}
	b.RequestID = late.ID
	b.Parts = uint32(len(late.Parts))
	b.Time = l.clock.BatchTime(b.Group).UnixMilli()
	var proposed []Proposed
	for i, part := range late.Parts {
		b.Part = uint32(i + 1)
		b.Counts = part.Counts
		b.Body = part.Body
		b.Closes = late.closedBy(part)
		proposed = append(proposed, Propose(l, &b))
	}
	for _, p := range proposed {
		if err := p.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}
