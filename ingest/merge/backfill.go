package merge

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/cutoff"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

const (
	// A backfill writes requests in waves. A wave has at most waveMax requests, with a total decoded size of at most
	// waveBytesMax.
	waveMax      = 64
	waveBytesMax = 32 << 20
	waveTimeout  = 10 * time.Second
)

// backfilled is a buffered request on its way into the log.
type backfilled struct {
	write
	err       error // why it cannot be read
	isCovered bool  // all its samples are deduplicated

	// These fields remain valid after the decoded body is released.
	counts commit.Unwritten
	stored uint64
}

// backfill writes the buffered requests of a new current source into the log. It works in waves. The requests of one
// wave have no series in common, so each series keeps its order even if a request fails. After an error, requests that
// were not committed are still in the buffer.
//
// Most buffered requests are older than the former source's last samples. They are identified in parallel on all cores,
// and need no further work.
func (m *Merger) backfill(ctx context.Context, s *switchover, items []*standby.Item) error {
	slots := make([]*backfilled, decode.Slots())
	if s.lackedMemory { // the later requests may have taken what the first one needs
		slots = slots[:1]
	}
	next := func(slot int) bool {
		if len(items) == 0 {
			return false
		}
		slots[slot] = m.newBackfilled(s, items[0])
		items = items[1:]
		return true
	}
	wave := backfillWave{m: m, s: s}
	err := decode.InOrder(len(slots), next,
		func(slot int) { m.readAhead(slots[slot]) },
		func(slot int) error { return wave.add(ctx, slots[slot]) },
	)
	for _, b := range slots {
		if b != nil {
			b.Release()
		}
	}
	s.lackedMemory = errors.Is(err, decode.ErrOverloaded)
	return errors.Join(err, wave.finish(ctx))
}

// newBackfilled returns the state with which a backfill takes the buffered request it into the log. The body is not
// read yet. The request keeps the id that it had on arrival, so that the log recognizes a retry by the sender.
func (m *Merger) newBackfilled(s *switchover, it *standby.Item) *backfilled {
	rq := &decode.Request{Options: m.deps.Options().Decode, Source: s.source, Protocol: it.Protocol}
	rq.SetID(it.ID)
	w := write{Request: rq, item: it, epoch: s.change.Epoch, flags: fsm.FlagBackfill, switchover: s}
	w.droppedUpTo = m.edgeOf(s.source).droppedUpTo(it)
	return &backfilled{write: w}
}

// readAhead does the work for a buffered request that does not depend on the requests before it, so it can run in
// parallel. It reads the body. If memory is plentiful, it also decodes the body, and sets b.isCovered if the cutoffs
// drop all its samples. Such a request need not be written, only counted.
func (m *Merger) readAhead(b *backfilled) {
	if b.Body, b.err = m.deps.Standbys.Read(b.item); b.err != nil {
		b.err = &decode.BodyError{Reason: b.err.Error()}
		return
	}
	if b.Budget.IsHalfFree() && b.Decode() == nil && !b.switchover.isOfUnrelated() { // an error occurs again in add
		b.isCovered = b.switchover.cutoffs.Covers(&b.Scan.Request, b.Hashes())
	}
}

// backfillWave holds buffered requests that are written to the log at the same time.
type backfillWave struct {
	m        *Merger
	s        *switchover
	requests []*backfilled
	series   map[uint64]struct{} // hashes of all series in the requests of this backfill wave
	bytes    int64
}

// add takes a request through the cutoffs and proposes the remaining samples. If the wave has no room for the request,
// it finishes the wave first. A request that the cutoffs cover joins the wave only to be counted, unless a series
// that is pushed to both sources goes back in time in it: the old source may not have had that sample.
//
// Once the request is proposed, add frees its body, and keeps only its counts for finish. b.passed has the hashes of
// the series that it writes, which later requests of the wave must not contain.
func (w *backfillWave) add(ctx context.Context, b *backfilled) error {
	defer b.Release()
	if b.isCovered {
		b.pushed = w.s.cutoffs.FindPushed(b.forCutoffs())
		b.isCovered = len(b.pushed.GoesBack) == 0
	}
	switch {
	case b.isCovered:
		w.s.cutoffs.NoteRequest(b.forCutoffs())
		b.deduplicated = b.Scan.Counts.Samples()
	case b.err == nil:
		b.err = w.m.prepare(&b.write)
	}
	if _, isUnreadable := errors.AsType[*decode.BodyError](b.err); isUnreadable { // a live request would get 4xx
		w.dropUnreadable(b)
		return nil
	}
	if b.err != nil {
		return b.err
	}
	if !w.hasRoomFor(b) {
		if err := w.finish(ctx); err != nil {
			return err
		}
	}
	if !b.isCovered {
		if err := w.m.propose(ctx, &b.write); err != nil { // the log writes this request to disk while the next one is read
			return err
		}
		w.bytes += b.Scan.Reserved()
	}
	w.s.cutoffs.Confirm(b.pushed)
	b.pushed = cutoff.Pushed{}
	b.counts = b.unwritten()
	b.stored = b.write.stored()
	if w.series == nil {
		w.series = make(map[uint64]struct{})
	}
	for _, hash := range b.passed {
		w.series[hash] = struct{}{}
	}
	b.Body = nil
	b.parts = nil
	b.passed = nil
	w.requests = append(w.requests, b)
	return nil
}

// dropUnreadable removes a damaged or invalid request from the standby buffer. A retry cannot succeed, so keeping the
// request would block the backfill forever.
func (w *backfillWave) dropUnreadable(b *backfilled) {
	d := w.m.deps
	if d.Standbys.Remove(b.item, false) {
		w.m.countDropped(b.Source, []*standby.Item{b.item})
	}
	if d.Lines.Allow() {
		d.Logger.Error("a buffered request cannot be read, and is dropped",
			"tenant", b.Source.Group.Tenant, "group", b.Source.Group.Name, "source", b.Source.Name, "err", b.err)
	}
}

// hasRoomFor reports whether b may be written together with the wave's requests. The wave must stay within its size
// limits, and b must share no series with it: if one proposal failed and a later one succeeded, that series would be
// out of order.
func (w *backfillWave) hasRoomFor(b *backfilled) bool {
	if len(w.requests) > 0 && (len(w.requests) == waveMax || w.bytes+b.Scan.Reserved() > waveBytesMax) {
		return false
	}
	for _, hash := range b.passed {
		if _, taken := w.series[hash]; taken {
			return false
		}
	}
	return true
}

// finish waits until the requests of the wave are in the log, counts their samples, and removes them from the standby
// buffer. Requests that failed stay in the buffer. The wave is then empty, and can be used again.
//
// The requests of an unrelated source are also remembered in switchover.taken, so that a retry by the sender is
// recognized. b.unexamined counts the samples that were dropped without evidence that the log covers them.
func (w *backfillWave) finish(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, waveTimeout)
	defer cancel()
	for _, b := range w.requests {
		if _, failed := w.m.await(ctx, &b.write); failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		// If an earlier leader began this switchover, it has already counted the requests whose valid samples were all
		// in the log, unless it died before it could.
		if !w.s.isContinued || len(b.batches) > 0 {
			w.s.total.Backfilled += b.stored
			w.s.total.Deduplicated += b.deduplicated
			b.counts.Switchover = w.s.figures(b.stored, b.deduplicated)
			w.m.deps.Counters.Add(b.counts)
		}
		if w.s.isOfUnrelated() {
			w.s.taken[b.item.ID] = true
			b.item.Tally.SetLogged()
		}
		w.m.recordCutOff(b.Source, b.unexamined)
		if w.m.deps.Standbys.Remove(b.item, true) {
			w.m.countBackfilled(b)
		}
	}
	w.requests = nil
	w.bytes = 0
	clear(w.series)
	return err
}

// Server a writes to every node, and dies after its path in use has sent half of a scrape. Its other paths flush at
// other moments, so they may have sent the rest. Without that rest, the scrape's histograms would be completed with b's
// buckets.

// drainTimeMax is how long reading the spare paths may delay a backfill.
const drainTimeMax = 500 * time.Millisecond

// drainSparePaths shows the table the last requests of a silent former server's spare paths. The table writes the
// samples that it needs before the new source's next ones.
func (m *Merger) drainSparePaths(ctx context.Context, s *switchover) {
	id := s.source.Group
	if s.change.Reason != fsm.ReasonSilence || s.isOfUnrelated() || !m.tables.isFilling(id) {
		return
	}
	reading, cancel := context.WithTimeout(ctx, drainTimeMax)
	defer cancel()
	var rest fill.Rest
	since := s.state.Boundary - m.tables.patience(id).Milliseconds()
	g, _ := m.deps.State.Group(id)
	hasSparePath := false
	for _, name := range g.SourcesNamed(fsm.ServerOf(s.change.From)) {
		if name != s.change.From {
			hasSparePath = true
			m.drainPath(reading, standby.Source{Group: id, Name: name}, since, &rest)
		}
	}
	if hasSparePath {
		lateView{m.tables}.Inspect(ctx, id, func(t *fill.Table) { t.HoldRest(&rest, s.change.From) })
	}
}

// drainPath reads a path's buffered requests into rest, newest first, until one has only samples before since.
func (m *Merger) drainPath(ctx context.Context, path standby.Source, since int64, rest *fill.Rest) {
	it := m.deps.Standbys.Before(path, math.MaxInt64)
	for isOld := false; it != nil && !isOld && ctx.Err() == nil; it = m.deps.Standbys.Before(path, it.Arrived) {
		err := m.deps.Unlogged.Read(path, it, func(rq *decode.Request) error {
			isOld = rq.Scan.Counts.Samples() > 0 && rq.Scan.Counts.MaxTime < since
			body := m.tables.bodyOf(rq)
			lateView{m.tables}.Inspect(ctx, path.Group, func(t *fill.Table) { t.CollectRest(rest, body, path.Name, it) })
			return nil
		})
		if err != nil { // there is no memory, and the backfill is more urgent
			return
		}
	}
}
