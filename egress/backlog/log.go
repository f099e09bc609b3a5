// Package backlog reads the log as one cursor of a destination sees it.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - carry: a lane carries the batches that it is responsible for, such as its tenant's batches.
//   - survey: an in-memory summary of a backlog's sample times, in periods of a few seconds.
package backlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// Kinds of log entries, as a cursor sees them.
const (
	Other       = iota // the entry is not a batch, or the batch belongs to another cursor
	NotAccepted        // the FSM has not accepted the batch, so it is in no backlog
	Accepted
	LateOfOthers // a late batch for another lane; the cursor passes it without counting it
)

// Batch is an entry of the log as a cursor sees it. Body is valid until the next entry is read.
type Batch struct {
	fsm.Batch   // empty if the entry is not a batch, or was not accepted
	Index       uint64
	Kind        int
	Late        *fsm.LateBatch // nil unless the entry is an accepted late batch
	Bookkeeping int            // the entry's size if it is not a batch; otherwise zero
}

// TimeRange returns the times of the oldest and the newest sample. For a batch without samples, both are the time at
// which it was accepted.
func (b *Batch) TimeRange() (oldest, newest int64) {
	if b.Counts.Samples() == 0 {
		return b.Time, b.Time
	}
	return b.Counts.MinTime, b.Counts.MaxTime
}

// BelievedTime returns the time of the newest sample, capped at fsm.FutureMax after the batch was accepted. For a batch
// without samples it returns math.MinInt64. The cap keeps a source whose clock is ahead from making all other samples
// look old.
func (b *Batch) BelievedTime() int64 {
	if b.Counts.Samples() == 0 {
		return math.MinInt64
	}
	return min(b.Counts.MaxTime, b.Time+fsm.FutureMax.Milliseconds())
}

// Backlog returns what the batch adds to a backlog. Bytes is the size of the body as stored in the log.
func (b *Batch) Backlog() fsm.Backlog {
	return fsm.Backlog{Entries: 1, Samples: b.Counts.Samples(), Bytes: uint64(len(b.Body))}
}

// IsLater reports whether at is more than span later than than. Both times are in milliseconds.
func IsLater(at, than int64, span time.Duration) bool {
	return at > than && uint64(at-than) > uint64(span.Milliseconds())
}

// Log is the Raft log with the state that says which of its batches are accepted.
type Log struct {
	State   *fsm.FSM
	Entries fsm.Log
}

// Reader reads the log for a cursor.
type Reader struct {
	lane     Lane
	entries  fsm.LogReader
	state    *fsm.FSM
	replay   fsm.Replay // for the cursor of a replay
	at       uint64     // the last index that was read
	last     Batch
	isUnread bool
}

// Open returns a reader for a lane that starts at index after+1. The caller must close it.
func (l Log) Open(lane Lane, after uint64) *Reader {
	return &Reader{lane: lane, entries: l.Entries.Reader(after + 1), state: l.State, at: after, replay: lane.Replay(l.State)}
}

// Close releases the reader's files.
func (r *Reader) Close() { r.entries.Close() }

// Unread makes Next return the last entry again.
func (r *Reader) Unread() { r.isUnread = true }

// Next returns the next entry of the log. It returns io.EOF if there is none up to the index limit. The entry's Kind
// says what it means for the reader's lane: a batch of a group that the lane does not carry is Other.
func (r *Reader) Next(limit uint64) (*Batch, error) {
	if r.isUnread {
		r.isUnread = false
		return &r.last, nil
	}
	index, entry, err := r.entries.Next(limit)
	if errors.Is(err, io.EOF) {
		return nil, io.EOF
	}
	if err != nil {
		return nil, fmt.Errorf("read the log after %d: %w", r.at, err)
	}
	if index != r.at+1 {
		return nil, fmt.Errorf("the log continues at %d, want %d", index, r.at+1)
	}
	r.at, r.last = index, Batch{Index: index}
	kind := fsm.Kind(0)
	if len(entry) > 0 {
		kind, err = fsm.PeekKind(entry)
	}
	switch {
	case err != nil:
	case kind != fsm.KindBatch && kind != fsm.KindLateBatch:
		r.last.Bookkeeping = len(entry)
	case r.state.NotAccepted(index):
		r.last.Kind = NotAccepted
	case kind == fsm.KindLateBatch:
		err = r.readLate(entry)
	default:
		r.last.Batch, err = fsm.DecodeBatch(entry)
		if r.carries(&r.last) {
			r.last.Kind = Accepted
		}
	}
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", index, err)
	}
	return &r.last, nil
}

// Read iterates over the entries in the index range (after, limit], as a lane sees them.
func (l Log) Read(ctx context.Context, lane Lane, after, limit uint64) iter.Seq2[*Batch, error] {
	return func(yield func(*Batch, error) bool) {
		log := l.Open(lane, after)
		defer log.Close()
		for {
			next, err := log.Next(limit)
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			if errors.Is(err, io.EOF) || !yield(next, err) || err != nil {
				return
			}
		}
	}
}

// EndOfBytes adds up the body sizes of the accepted batches in (after, limit] for which counts returns true. It returns
// the index of the batch with which the sum reaches bytes, or limit if the sum stays lower.
func (l Log) EndOfBytes(ctx context.Context, after, limit, bytes uint64, counts func(*Batch) bool) (uint64, error) {
	sum := uint64(0)
	for b, err := range l.Read(ctx, Lane{}, after, limit) {
		if err != nil {
			return 0, err
		}
		if !b.IsInBacklogs() || !counts(b) {
			continue
		}
		sum += b.Backlog().Bytes
		if sum >= bytes {
			return b.Index, nil
		}
	}
	return limit, nil
}

// First returns the lane's first accepted batch in (after, limit], or nil. With needsSamples, it skips batches without
// samples. The Body of the result is not valid.
func (l Log) First(ctx context.Context, lane Lane, after, limit uint64, needsSamples bool) (*Batch, error) {
	for b, err := range l.Read(ctx, lane, after, limit) {
		if err != nil || b.Kind == Accepted && (!needsSamples || b.Counts.Samples() > 0) {
			return b, err
		}
	}
	return nil, nil
}

// readLate decodes an accepted late batch into r.last. It counts as Accepted only for the late lane of a destination
// that is to get it, and for a replay that covers it. All other lanes pass it without sending it.
func (r *Reader) readLate(entry []byte) error {
	_, command, err := fsm.Decode(entry)
	if err != nil {
		return err
	}
	late, isLate := command.(*fsm.LateBatch)
	if !isLate {
		return fmt.Errorf("want a late batch, got %T", command)
	}
	b := &r.last
	late.Destination = r.state.PresentName(late.Destination, b.Index)
	b.Batch = late.Batch
	b.Late = late
	b.Kind = LateOfOthers
	if r.carries(b) {
		b.Kind = Accepted
	}
	return nil
}

// carries reports whether the reader's lane sends an accepted batch.
func (r *Reader) carries(b *Batch) bool {
	return r.lane.Carries(b.Group, b.Late != nil) && b.IsReplayedBy(&r.replay, r.lane.Destination)
}

// IsRefillFor reports whether the entry has samples that the refill command sends to a destination.
func (b *Batch) IsRefillFor(destination string) bool {
	return b.Late != nil && b.Source == "" && b.Late.IsFor(destination)
}

// IsInBacklogs reports whether the entry is a batch that some lane has to deliver: an accepted batch of the reader's
// lane, or an accepted late batch, even one that is meant for another lane. With a reader of the zero Lane, that is
// every accepted batch.
func (b *Batch) IsInBacklogs() bool { return b.Kind == Accepted || b.Kind == LateOfOthers }

// IsReplayedBy reports whether a destination's replay r sends an accepted batch within its range. The zero Replay omits
// only the late batches of other destinations.
func (b *Batch) IsReplayedBy(r *fsm.Replay, destination string) bool {
	isLate := b.Late != nil
	return (!isLate || b.Late.IsFor(destination)) && r.Carries(b.Group, b.Index, isLate)
}

// Delivered iterates over the batches in the index range (after, limit] that were delivered to a destination, as shown
// by the cursor commands that are still in the log. It uses only commands that report delivered samples and cover all
// groups: commands of the common lane or of an overtaken part that left no batches to another lane (Deferred). So it
// may miss delivered batches, but omits ranges that were skipped or that precede the destination.
func (l Log) Delivered(ctx context.Context, destination string, after, limit uint64) iter.Seq2[*Batch, error] {
	return func(yield func(*Batch, error) bool) {
		after := max(after, l.Entries.First())
		for move := range l.cursorMoves(ctx, destination, after) {
			isOfAllGroups := len(move.Deferred) == 0 && (move.Lane.IsCommon() || move.Lane.Purpose == fsm.OfOvertaken)
			if move.Delivered == 0 || !isOfAllGroups {
				continue
			}
			for b, err := range l.Read(ctx, Lane{}, max(move.From, after), min(move.To, limit)) {
				if !yield(b, err) || err != nil {
					return
				}
			}
			if move.From < limit && move.To >= limit {
				return
			}
		}
	}
}

// cursorMoves iterates over a destination's cursor commands after an index, until the log ends or cannot be read. It
// cuts off the part of a range that precedes a change of the destination: the former rules have filtered it, and the
// state may have forgotten them.
func (l Log) cursorMoves(ctx context.Context, destination string, after uint64) iter.Seq[*fsm.CursorMove] {
	return func(yield func(*fsm.CursorMove) bool) {
		entries := l.Entries.Reader(after + 1)
		defer entries.Close()
		var changedAt uint64
		for end := l.State.Applied(); ctx.Err() == nil; {
			index, entry, err := entries.Next(end)
			if err != nil {
				return
			}
			if kind, _ := fsm.PeekKind(entry); kind != fsm.KindCursor && kind != fsm.KindConfigure {
				continue
			}
			switch _, command, _ := fsm.Decode(entry); c := command.(type) {
			case *fsm.Configure:
				if slices.ContainsFunc(c.Destinations, func(to fsm.Configured) bool { return to.Name == destination }) {
					changedAt = index
				}
			case *fsm.CursorMove:
				c.From = max(c.From, changedAt)
				if l.State.PresentName(c.Destination, index) == destination && !yield(c) {
					return
				}
			}
		}
	}
}
