package egress

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/highlander-io/highlander/fsm"
)

// Kinds of log entries, as a cursor sees them.
const (
	otherEntry       = iota // the entry is no batch, or a batch that belongs to another cursor
	notAcceptedBatch        // the FSM has not accepted the batch, so it is in no backlog
	acceptedBatch
)

// batch is an entry of the log as a cursor sees it. Body is valid until the next entry is read.
type batch struct {
	fsm.Batch   // empty if the entry is no batch, or was not accepted
	index       uint64
	kind        int
	bookkeeping int // size of an entry that is no batch; else zero
}

// timeRange returns the times of the oldest and the newest sample. For a batch without samples, both are the time when it was accepted.
func (b *batch) timeRange() (oldest, newest int64) {
	if b.Counts.Samples() == 0 {
		return b.Time, b.Time
	}
	return b.Counts.MinTime, b.Counts.MaxTime
}

// logReader reads the log for a cursor.
type logReader struct {
	cursorID
	entries  fsm.LogReader
	state    *fsm.FSM
	replay   fsm.Replay // for the cursor of a replay
	at       uint64     // the last index that was read
	last     batch
	returned bool // the entry in last had no room in its stretch: next returns it again
}

func (o *Options) openLog(c cursorID, after uint64) *logReader {
	return &logReader{cursorID: c, entries: o.Log.Reader(after + 1), state: o.State, at: after, replay: c.findReplay(o.State)}
}

// next returns the next entry of the log. It returns io.EOF if there is none up to the index limit.
func (r *logReader) next(limit uint64) (*batch, error) {
	if r.returned {
		r.returned = false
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
		return nil, fmt.Errorf("the log goes on at %d, want %d", index, r.at+1)
	}
	r.at, r.last = index, batch{index: index}
	kind := fsm.Kind(0)
	if len(entry) > 0 {
		kind, err = fsm.PeekKind(entry)
	}
	switch {
	case err != nil:
	case kind != fsm.KindBatch:
		r.last.bookkeeping = len(entry)
	case r.state.NotAccepted(index):
		r.last.kind = notAcceptedBatch
	default:
		if r.last.Batch, err = fsm.DecodeBatch(entry); r.carries(r.last.Group) && r.replay.Carries(r.last.Group, index) {
			r.last.kind = acceptedBatch
		}
	}
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", index, err)
	}
	return &r.last, nil
}

// readLog lists the log's entries as a cursor sees them, from the one behind the index after up to limit.
func (o *Options) readLog(ctx context.Context, c cursorID, after, limit uint64) iter.Seq2[*batch, error] {
	return func(yield func(*batch, error) bool) {
		log := o.openLog(c, after)
		defer log.entries.Close()
		for {
			next, err := log.next(limit)
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			if errors.Is(err, io.EOF) || !yield(next, err) || err != nil {
				return
			}
		}
	}
}
