package ingest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/switchover"
)

var (
	errLate          = errors.New("the request waited too long to be written; try again")
	errNoDestination = errors.New("no destination is registered yet; try again")
)

// buildBatchBodies builds the bodies of the request's batches. Usually the received body becomes the only batch. It is rewritten if samples
// are deduplicated, or if wire.Request.Rewrite demands it. It is divided if it is too large for one entry, or for a conversion to 1.0. If
// deduplication leaves nothing, there is no batch.
func (rq *request) buildBatchBodies() error {
	rq.deduplicate()
	rq.moved = 0
	return rq.cutIntoParts()
}

// cutIntoParts builds the bodies of the batches from the samples that are not deduplicated.
func (rq *request) cutIntoParts() error {
	rq.parts, rq.duplicate = rq.parts[:0], false
	isWhole := rq.deduplicated+rq.moved == 0
	if isWhole && len(rq.body) <= fsm.MaxBodyBytes && rq.scan.Counts.Texts <= wire.WrittenOutMax && !rq.scan.Rewrite {
		rq.parts = append(rq.parts, wire.Part{Body: rq.body, Counts: rq.scan.Counts})
		return nil
	}
	parts, err := rq.scan.Parts(nil, true, fsm.MaxBodyBytes)
	if _, tooMany := errors.AsType[*wire.LimitError](err); tooMany {
		return newAnswerError(tooLarge, err.Error())
	}
	if err != nil {
		return fmt.Errorf("divide a request into batches: %w", err)
	}
	if !isWhole {
		parts = slices.DeleteFunc(parts, func(p wire.Part) bool { return p.Counts.Samples() == 0 && p.Counts.Metadata+p.Counts.Exemplars == 0 })
	}
	rq.parts = parts
	return nil
}

// deduplicate removes the samples at or below the cutoffs: the old source had delivered them before the switchover.
func (rq *request) deduplicate() {
	s, counts := rq.switchover, rq.scan.Counts
	needsCutoffs := s != nil && counts.Samples() > 0
	if needsCutoffs && !rq.backfill {
		isAboveAll := s.NoteLiveRequest(counts)
		needsCutoffs = !isAboveAll || s.AwaitsFirstSamples() // the first sample of each series shows its gap
	}
	if !needsCutoffs {
		rq.deduplicated = rq.scan.DropUpTo(rq.sourceLabels(), nil, nil) // drops nothing, and forgets what an earlier attempt has dropped
		return
	}
	rq.scan.passed = rq.scan.passed[:0]
	cutoffs := s.Cutoffs().ForRequest(&rq.scan.Request, rq.sourceLabels(), rq.backfill)
	rq.deduplicated = rq.scan.DropUpTo(rq.sourceLabels(), cutoffs, func(hash uint64, first int64) {
		rq.scan.passed = append(rq.scan.passed, hash)
		s.NoteFirstSample(hash, first)
	})
}

// proposeBatches proposes the request's batches to the log, unless the log already has them.
func (l *leadership) proposeBatches(ctx context.Context, rq *request) error {
	rq.futures = rq.futures[:0]
	if len(rq.parts) == 0 {
		return nil
	}
	b := fsm.Batch{
		Group: rq.from.Group, Source: rq.from.Source, Epoch: rq.epoch,
		RequestID: rq.batchID(l.now()), Parts: uint32(len(rq.parts)), Protocol: rq.protocol,
	}
	if rq.backfill {
		b.Flags |= fsm.FlagBackfill
	}
	if rq.from.NeverCurrent {
		b.Flags |= fsm.FlagWithoutSource
	}
	switch l.state.PredictVerdict(b) { // the predicted verdict NotCurrent has no effect: fsm.Apply decides whether the source is current
	case fsm.Duplicate:
		rq.duplicate = true
		return nil
	case fsm.NoDestination:
		return errNoDestination
	}
	if ctx.Err() != nil { // the request has waited too long, and the sender will send it again
		return errLate
	}
	b.Time = l.tracker.BatchTime(rq.from.Group).UnixMilli()
	for i, part := range rq.parts {
		b.Part, b.Counts, b.Body = uint32(i+1), part.Counts, part.Body
		rq.futures = append(rq.futures, l.node.Propose(l.compression.newEntry(&b), proposeTimeout))
	}
	return nil
}

// awaitBatches waits until the request's batches are committed. For a live request, it then tells the tracker how new the samples are. It
// returns switchover.ErrCurrentChanged if the source is no longer current.
func (rq *request) awaitBatches(ctx context.Context) (err error) {
	defer func() { rq.noteFailure(ctx, err) }()
	for _, f := range rq.copies {
		if _, _, err := f.Wait(ctx); err != nil {
			return fmt.Errorf("not committed, try again: %w", err)
		}
	}
	fresh := 0
	for _, f := range rq.futures {
		response, _, err := f.Wait(ctx)
		if err != nil {
			return fmt.Errorf("not committed, try again: %w", err)
		}
		switch verdict, _ := response.(fsm.Verdict); verdict {
		case fsm.Accepted:
			fresh++
		case fsm.Duplicate:
		case fsm.NotCurrent:
			return switchover.ErrCurrentChanged
		case fsm.NoDestination:
			return errNoDestination
		default:
			return fmt.Errorf("the log answered %v", response)
		}
	}
	if !rq.backfill {
		rq.noteDecoded(rq.scan.Counts)
		if fresh > 0 && fresh == len(rq.parts) && !rq.from.NeverCurrent {
			rq.seen.NoteDelivered(rq.epoch, rq.scan.Counts, rq.readScrapes((*wire.Series).IsUp), rq.client.host)
		}
	}
	return nil
}

// requestID returns the id of a request. A source that sends the same body again gets the same id, even if highlander divides the body
// differently.
func (rq *request) requestID() fsm.RequestID {
	if rq.id == (fsm.RequestID{}) {
		rq.id = newRequestID(xxh3.Hash128(rq.body), rq.source())
	}
	return rq.id
}

// newRequestID returns the id of a request, given the hash of its body.
func newRequestID(hash xxh3.Uint128, from standby.Source) fsm.RequestID {
	body := hash.Bytes()
	text := append(make([]byte, 0, 256), body[:]...)
	for _, s := range [...]string{from.Group.Tenant, from.Group.Name, from.Name} {
		text = binary.LittleEndian.AppendUint32(text, uint32(len(s)))
		text = append(text, s...)
	}
	return xxh3.Hash128(text).Bytes()
}

// metadataPause is how long metadata that comes again unchanged is not written. Cortex forgets metadata after ten minutes. Prometheus sends
// metadata once a minute, so highlander writes it at least every five minutes.
const metadataPause = 4 * time.Minute

// batchID returns the id that the batches of a request have in the log. If there are several batches, the id also depends on their sizes.
// After a change of options or version, a copy of the request may be cut at other places. Then part 2 of the copy differs from part 2 of
// the original. The id of a request with metadata alone changes every four minutes (metadataPause), because senders repeat their metadata
// unchanged.
func (rq *request) batchID(now time.Time) fsm.RequestID {
	id := rq.requestID()
	text := id[:]
	if len(rq.parts) > 1 {
		for _, part := range rq.parts {
			text = binary.LittleEndian.AppendUint32(text, uint32(len(part.Body)))
		}
	}
	if rq.scan.Counts.Series == 0 {
		text = binary.LittleEndian.AppendUint64(text, uint64(now.Truncate(metadataPause).Unix()))
	}
	if len(text) > len(id) {
		id = xxh3.Hash128(text).Bytes()
	}
	return id
}
