package commit

import (
	"context"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// Late is a request, or what is taken of one, whose samples go into the log as late batches.
type Late struct {
	Origin
	Destination string // empty: all
	// ID lets the log recognise a second copy, which must be cut into the same parts. Zero: it is not remembered.
	ID    fsm.RequestID
	Parts []wire.Part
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
		proposed = append(proposed, Propose(l, &b))
	}
	for _, p := range proposed {
		if err := p.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}
