package merge

import (
	"context"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
)

const (
	// liveFillTimeMax bounds the time for the fills of one live request. Beyond it the request is written with its holes.
	liveFillTimeMax = 4 * time.Second
	// briefFillTimeMax is the same for a sender that may give up, whose request may have paused before.
	briefFillTimeMax = time.Second
	// heldBackAfter is how long a request must wait for its group's lock to show that the leader is the bottleneck.
	heldBackAfter = 500 * time.Millisecond
)

// propose proposes the batches of a prepared request, unless it meets an obstacle. It first commits the standbys'
// samples that fill holes before the request's samples.
//
// Metadata, samples without a source, and requests of a group without a table are proposed directly. Other requests go
// through the table under the group's lock. If the request may end a hole (needsStandbys), the table first reads the
// standby buffer, and the request may have to wait for another source. After success, w.table is set, and the caller
// must call Merger.await to tell the table the outcome.
func (f *tables) propose(ctx context.Context, w *write) (*obstacle, error) {
	if w.flags&fsm.FlagWithoutSource != 0 || w.Scan.Counts.Samples() == 0 {
		return nil, f.proposeBatches(ctx, w)
	}
	g := f.enter(w.Request)
	if g == nil {
		defer f.leave(w.Source.Group)
		return nil, f.proposeBatches(ctx, w)
	}
	body := f.bodyOf(w.Request)
	body.GoesBack = w.pushed.GoesBack
	arrived := time.Now()
	o, err := f.tryTable(ctx, g)
	if time.Since(arrived) >= heldBackAfter {
		f.deps.Tracker.NoteHeldBack(g.id)
	}
	if o != nil || err != nil {
		return o, err
	}
	defer g.release()
	switch {
	case g.isClosed: // it has left f.groups, so the next attempt finds another table or none
		return &obstacle{}, nil
	case g.epoch != w.epoch:
		return nil, commit.ErrCurrentChanged
	}
	if needsStandbys := g.table.Inspect(body); needsStandbys && f.isFilling(g.id) && !g.fills.IsSuspended() {
		newest, _ := body.Reached()
		f.readUpTo(g, newest)
		if o, err := f.judgeWait(g, w, newest); o != nil || err != nil {
			return o, err
		}
	}
	if ctx.Err() != nil {
		return nil, commit.ErrLate
	}
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		// A request that has queued for the lock may have little time left. If it gave up after the table has admitted
		// it, the table would have to be rebuilt, and all other requests would wait even longer.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), commit.Timeout)
		defer cancel()
	}
	if err := f.admit(ctx, g, w, body); err != nil {
		g.isBroken.Store(true)
		return nil, err
	}
	w.table = g
	g.unconfirmed.Add(1)
	return nil, nil
}

// proposeBatches proposes a prepared request to the log without waiting for the commit, and sets w.batches and
// w.isDuplicate. If the request has samples from the future although its source's scrapes are on time, the batches get
// fsm.FlagAhead, so that those samples do not move the group's newest sample time into the future.
func (f *tables) proposeBatches(ctx context.Context, w *write) (err error) {
	origin := w.origin()
	if f.isAheadOfScrapes(w.Request) {
		origin.Flags |= fsm.FlagAhead
	}
	w.batches, w.isDuplicate, err = f.deps.Log.ProposeRequest(ctx, w.Request, origin, w.parts)
	return err
}

// bodyOf prepares a decoded request for the table. It needs no lock. The table ignores sample times after Believed as
// wrong, and Replicas names the labels in which two servers may differ. Present is set only if the request has samples
// from the future although its source's scrapes are on time; the source then counts as having reached no later time
// than Present.
func (f *tables) bodyOf(rq *decode.Request) fill.Body {
	present := f.deps.Tracker.BatchTime(rq.Source.Group).UnixMilli()
	body := fill.Body{Request: &rq.Scan.Request, Hashes: rq.Hashes(), Replicas: rq.SameTarget, Believed: present + fsm.FutureMax.Milliseconds()}
	body.NodeTime = f.deps.Now().UnixMilli()
	if f.isAheadOfScrapes(rq) {
		body.Present = present
	}
	return body
}

// isAheadOfScrapes reports whether a request has samples from the future although its source's scrapes are on time.
// Such timestamps come from an exporter or a pushing application, and do not show how far the source has got.
func (f *tables) isAheadOfScrapes(rq *decode.Request) bool {
	return f.deps.Tracker.IsAheadOfScrapes(rq.Source.Group, rq.Source.Name, rq.Scan.Counts)
}

// isFilling reports whether a group gets fills now.
func (f *tables) isFilling(id fsm.GroupID) bool { return f.isEnabled(id) && !f.deps.State.IsPinned(id) }

// admit takes a request through the table, commits the fills before it, and proposes it. The table may take samples out
// of the request (IsCut), whose batches are then built again: LeftOut counts the deduplicated and postponed ones, and
// Moved counts those that were written together with the fills. The caller holds g.lock.
func (f *tables) admit(ctx context.Context, g *groupTable, w *write, body fill.Body) error {
	result, err := g.table.Admit(body, f.isFilling(g.id) && !g.fills.IsSuspended())
	if err != nil {
		return err
	}
	if clock, ok := g.table.Clock(); ok {
		g.fills.Advance(clock, f.deps.Now())
	}
	limit := liveFillTimeMax
	if len(result.Fills) > 0 && f.deps.Tracker.MayGiveUp(g.id, g.current) {
		limit = briefFillTimeMax
	}
	if err := g.writeFills(ctx, result.Fills, limit); err != nil {
		return err
	}
	// A copy of the postponed samples is proposed before the request, which no longer contains them. So the 204
	// response to the request does not depend on this leader's memory.
	if len(result.Postponed) > 0 {
		origin := w.origin()
		origin.Flags = fsm.FlagPostponed
		w.copies = f.deps.Log.ProposeExcerpt(origin, result.Postponed)
	}
	if result.IsCut {
		w.deduplicated += result.LeftOut
		if w.parts, err = commit.Cut(w.Request, w.deduplicated+result.Moved == 0); err != nil {
			return err
		}
	}
	return f.proposeBatches(ctx, w)
}
