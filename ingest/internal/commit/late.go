package commit

import (
	"context"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/internal/decode"
)

// Late is a request, or what is taken of one, whose samples go into the log as late batches.
type Late struct {
	Origin
	Destination string // empty: all
	// ID lets the log recognise a second copy, which must be cut into the same parts. Zero: it is not remembered.
	ID    fsm.RequestID
	Parts []wire.Part
	Gap   *fsm.GapRecord // the gap that the samples close; nil: none
}

// closedBy returns the period of the gap for which a part stands. Some targets have their edges outside the group's.
func (late *Late) closedBy(part wire.Part) *fsm.Period {
	if late.Gap == nil {
		return nil
	}
	within, _ := late.Gap.TakesLate(late.Source.Name)
	clamp := func(at int64) int64 { return min(max(at, within.From), within.To) }
	return &fsm.Period{From: clamp(part.Counts.MinTime), To: clamp(part.Counts.MaxTime)}
}

// ImportID returns the id for the late batches of a whole request. Its backfill would have the same, and so add nothing.
func (l *Log) ImportID(rq *decode.Request, parts []wire.Part) fsm.RequestID {
	return batchID(rq, parts, l.now())
}

// HasLate says whether the log has all parts already.
func (l *Log) HasLate(late Late) bool {
	return l.state.PredictVerdict(fsm.Batch{RequestID: late.ID, Parts: uint32(len(late.Parts))}) == fsm.Duplicate
}

// WriteLate returns when the late batches are committed, now or as an earlier copy.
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
