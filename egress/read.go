package egress

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// stretchStoredMax bounds the stored bytes of a stretch of the log, which is what is sent at once.
	stretchStoredMax = 8 << 20
	// stretchDecodedMax bounds the decoded bytes of a stretch of the log, however many requests it is divided into.
	stretchDecodedMax = 32 << 20
	// stretchSeriesMax bounds the series and metadata of a stretch of the log. A decoded series takes about 100 bytes of memory, however
	// short its text is.
	stretchSeriesMax = 1 << 18
	// stretchEntriesMax bounds the batches of a stretch of the log, with those that are dropped unread.
	stretchEntriesMax = 1 << 14
	// linger is how long a stretch that has room waits for more batches after its first one. That saves most requests, and delays samples
	// less than a sender of remote write does.
	linger = 100 * time.Millisecond
	// bookkeepingMax is how many bytes of entries without samples are worth a cursor command.
	bookkeepingMax = 4 << 20
)

// readStretches reads the log ahead: while one stretch is in flight, the next is filled. It hands out a stretch that is full, or has waited
// for linger. While deliverStretches is busy, a stretch with room takes more batches. So a slow destination gets large requests, and a fast
// one small delays.
func (s *session) readStretches(ctx context.Context, at uint64, read chan<- *stretch) error {
	log := s.openLog(s.cursorID, at)
	defer log.entries.Close()
	var next *stretch
	var lingered <-chan time.Time
	var out chan<- *stretch // nil until next may be handed out
	for {
		if next == nil {
			next, lingered, out = &stretch{after: at, to: at, limits: s.pace.get(), protocols: map[fsm.GroupID]wire.Protocol{}}, nil, nil
		}
		changed := s.State.Changed()
		if err := s.fillStretch(ctx, log, next); err != nil {
			return err
		}
		switch {
		case next.full:
			if err := s.builder.buildRequests(next); err != nil { // build them now, while deliverStretches waits for the destination
				return err
			}
			next.built = time.Now()
			changed, lingered, out = nil, nil, read
		case lingered == nil && next.isWorthSending():
			lingered = time.After(linger)
		}
		select {
		case out <- next:
			at, next = next.to, nil
		case <-changed:
		case <-lingered:
			out = read
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// isWorthSending says whether the stretch may be handed out although it has room. At the end, a command moves the cursor behind it, and
// that command is an entry of the log as well. So a stretch without batches must wait: otherwise each command would cause another one.
func (s *stretch) isWorthSending() bool { return s.entries > 0 || s.bookkeeping >= bookkeepingMax }

// fillStretch adds entries of the log to a stretch, until the stretch is full or the cursor may go no further.
func (s *session) fillStretch(ctx context.Context, log *logReader, next *stretch) error {
	cursor, limit, there := s.cursorAndLimit(s.State) // for a whole destination, the limit is the last applied index
	if !there || cursor > next.to {                   // the cursor was removed, or a new one was made further on: the next session begins there
		return errSessionOver
	}
	for !next.full && ctx.Err() == nil {
		entry, err := log.next(limit)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if entry.kind == acceptedBatch && !s.addBatch(next, entry) {
			next.full, log.returned = true, true
			return nil
		}
		next.to = entry.index
		next.bookkeeping += entry.bookkeeping
		if entry.kind != otherEntry {
			next.entries++
		}
		next.full = next.bookkeeping >= bookkeepingMax || next.entries >= stretchEntriesMax
	}
	return context.Cause(ctx)
}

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
	at       uint64 // the last index that was read
	last     batch
	returned bool // the entry in last had no room in its stretch: next returns it again
}

func (o *Options) openLog(c cursorID, after uint64) *logReader {
	return &logReader{cursorID: c, entries: o.Log.Reader(after + 1), state: o.State, at: after}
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
		if r.last.Batch, err = fsm.DecodeBatch(entry); !r.apart || r.last.Group.Tenant == r.tenant {
			r.last.kind = acceptedBatch
		}
	}
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", index, err)
	}
	return &r.last, nil
}

// addBatch adds a batch to a stretch. It returns false if the stretch has no room for it. A batch that is too old or damaged is dropped,
// and counts as added.
func (s *session) addBatch(next *stretch, b *batch) (added bool) {
	samples, stored := b.Counts.Samples(), int64(len(b.Body))
	if _, newest := b.timeRange(); newest < s.oldestAllowedTime() {
		next.partOf(b.Group.Tenant).unread.dropBatch(b, DroppedTooOld)
		return true
	}
	decoded, err := s.builder.decodedSize(b)
	if err != nil {
		s.builder.logUnsendable(b, err)
		next.partOf(b.Group.Tenant).unread.dropBatch(b, DroppedUnsendable)
		return true
	}
	if next.stored == 0 && len(next.byTenant) > 0 && !s.accepts.Load() { // dropped batches must not wait for a destination that fails
		return false
	}
	// Requests of both protocols are sent side by side. So a group has only one protocol in a stretch, and its series keep their order.
	protocol, series, most := min(b.Protocol, s.protocol()), int(b.Counts.Series)+int(b.Counts.Metadata), s.target.Queue.MaxBytesPerSend
	if next.stored > 0 && (cmp.Or(next.protocols[b.Group], protocol) != protocol ||
		next.series+series > stretchSeriesMax ||
		next.samples+samples > next.limits.samplesInStretch() ||
		next.decoded+decoded > min(most*int64(next.limits.requests), max(stretchDecodedMax, most)) ||
		next.stored+stored > stretchStoredMax) {
		return false
	}
	next.protocols[b.Group] = protocol
	next.series += series
	next.samples += samples
	next.decoded += decoded
	next.stored += stored
	tp := next.partOf(b.Group.Tenant)
	tp.decoded += decoded
	tp.backlog = tp.backlog.Plus(b.countBacklog())
	tp.batches = append(tp.batches, *b)
	tp.batches[len(tp.batches)-1].Body = bytes.Clone(b.Body)
	return true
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
