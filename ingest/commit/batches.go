package commit

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// Cut builds the batch bodies for a decoded request. isWhole is true if the caller has removed no samples from it.
//
// Usually the received body becomes the only batch. It is re-encoded if samples were removed or wire.Request.Rewrite is
// set. It is split if it is too large for one entry, or for conversion to remote write 1.0. If all samples were
// removed, the result may be empty.
func Cut(rq *decode.Request, isWhole bool) ([]wire.Part, error) {
	scan := rq.Scan
	fitsOneEntry := len(rq.Body) <= fsm.MaxBodyBytes && scan.Counts.Texts <= wire.WrittenOutMax
	if isWhole && fitsOneEntry && !scan.Rewrite {
		return []wire.Part{{Body: rq.Body, Counts: scan.Counts}}, nil
	}
	parts, err := scan.Parts(nil, true, fsm.MaxBodyBytes)
	if _, tooMany := errors.AsType[*wire.LimitError](err); tooMany {
		return nil, &decode.BodyError{Reason: err.Error(), IsTooLarge: true}
	}
	if err != nil {
		return nil, fmt.Errorf("divide a request into batches: %w", err)
	}
	if !isWhole {
		parts = slices.DeleteFunc(parts, isEmpty)
	}
	return parts, nil
}

// isEmpty reports whether a batch body has nothing to store: no samples, metadata or exemplars.
func isEmpty(p wire.Part) bool {
	return p.Counts.Samples() == 0 && p.Counts.Metadata+p.Counts.Exemplars == 0
}

// Origin identifies the source of a batch's samples, and how they enter the log.
type Origin struct {
	Source   standby.Source
	Protocol wire.Protocol
	Epoch    uint64
	Flags    fsm.BatchFlags
}

// batch returns a batch whose group, source, epoch, protocol and flags are set. The caller adds the body and the rest.
func (o Origin) batch() fsm.Batch {
	return fsm.Batch{Group: o.Source.Group, Source: o.Source.Name, Epoch: o.Epoch, Protocol: o.Protocol, Flags: o.Flags}
}

// ProposeRequest proposes the batches that Cut has built for a request, unless the log already has them. It does not
// wait for the commit. All batches get the same request id, by which the log recognizes a retry.
func (l *Log) ProposeRequest(
	ctx context.Context, rq *decode.Request, o Origin, parts []wire.Part,
) (proposed Batches, isDuplicate bool, err error) {
	if len(parts) == 0 {
		return nil, false, nil
	}
	b := o.batch()
	b.RequestID = batchID(rq, parts, l.now())
	b.Parts = uint32(len(parts))
	switch l.state.PredictVerdict(b) { // the predicted verdict NotCurrent has no effect: fsm.Apply decides whether the source is current
	case fsm.Duplicate:
		return nil, true, nil
	case fsm.NoDestination:
		return nil, false, errNoDestination
	}
	if ctx.Err() != nil { // the request has waited too long, and the sender will send it again
		return nil, false, ErrLate
	}
	b.Time = l.clock.BatchTime(b.Group).UnixMilli()
	if l.isWatched(o) {
		l.Watcher.ObserveRequest(rq, b.Time)
	}
	for i, part := range parts {
		b.Part, b.Counts, b.Body = uint32(i+1), part.Counts, part.Body
		proposed = append(proposed, l.node.Propose(l.compression.newEntry(&b), proposeTimeout))
	}
	return proposed, false, nil
}

// ProposeExcerpt proposes samples that were extracted from a request. The batches have no request id: if they had the
// id of the buffered request, a later backfill of that request would be dropped as a duplicate.
func (l *Log) ProposeExcerpt(o Origin, parts []wire.Part) (proposed Batches) {
	for _, part := range parts {
		b := o.batch()
		b.Part, b.Parts = 1, 1
		b.Counts, b.Body = part.Counts, part.Body
		b.Time = l.clock.BatchTime(b.Group).UnixMilli()
		if l.isWatched(o) {
			l.Watcher.ObserveExcerpt(o, part, b.Time)
		}
		proposed = append(proposed, l.node.Propose(b.Append(nil), proposeTimeout))
	}
	return proposed
}

// metadataPause is how long unchanged metadata is treated as a duplicate. Cortex forgets metadata after ten minutes.
// Prometheus sends metadata once a minute, so highlander writes it at least every five minutes.
const metadataPause = 4 * time.Minute

// batchID returns the id that the batches of a request have in the log.
//
// If there are several batches, the id also depends on their sizes. After a change of options or version, a retry may
// be split differently, and its part 2 must not be mistaken for the original's part 2.
//
// The id of a request that has only metadata changes every metadataPause, because senders repeat their metadata
// unchanged.
func batchID(rq *decode.Request, parts []wire.Part, now time.Time) fsm.RequestID {
	id := rq.ID()
	text := id[:]
	if len(parts) > 1 {
		for _, part := range parts {
			text = binary.LittleEndian.AppendUint32(text, uint32(len(part.Body)))
		}
	}
	if rq.Scan.Counts.Series == 0 {
		text = binary.LittleEndian.AppendUint64(text, uint64(now.Truncate(metadataPause).Unix()))
	}
	if len(text) > len(id) {
		id = xxh3.Hash128(text).Bytes()
	}
	return id
}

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

// Watcher observes the proposed samples that advance their group in time: live requests, backfills and fills. present
// is the time of their batch, in Unix milliseconds.
type Watcher interface {
	ObserveRequest(rq *decode.Request, present int64)
	ObserveExcerpt(o Origin, part wire.Part, present int64)
}

// isWatched reports whether the Watcher, which looks for gaps, is shown batches of this origin. It sees live requests,
// backfills and fills, whose samples are accepted. It does not see batches with any other flag, such as copies of
// postponed samples.
func (l *Log) isWatched(o Origin) bool {
	const progress = fsm.FlagWithoutSource | fsm.FlagBackfill | fsm.FlagFill | fsm.FlagAhead
	return l.Watcher != nil && o.Flags&^progress == 0
}
