package merge

import (
	"context"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/cutoff"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/internal/wire"
)

// write is a request of the current source on its way into the log.
type write struct {
	*decode.Request
	epoch      uint64
	flags      fsm.BatchFlags
	switchover *switchover   // whose cutoffs apply; nil: none
	item       *standby.Item // in a backfill

	droppedUpTo int64 // in a backfill; see cutoff.Request.DroppedUpTo

	// prepare sets these.
	parts        []wire.Part // bodies of the request's batches
	passed       []uint64    // in a backfill, the hashes of the series that have samples above their cutoffs
	deduplicated uint64      // number of samples at or below their cutoffs, or left out for fills
	unexamined   uint64      // deduplicated samples for which there is no evidence of delivery
	pushed       cutoff.Pushed

	table       *groupTable // through which the batches have gone; nil: none
	copies      commit.Batches
	batches     commit.Batches
	isDuplicate bool // the log already has the request
}

// isBackfill reports whether the request comes from the standby buffer, instead of being a live request.
func (w *write) isBackfill() bool { return w.flags&fsm.FlagBackfill != 0 }

// forCutoffs returns the decoded request in the form that package cutoff takes. Only a buffered request has an arrival
// time there, in Unix milliseconds.
func (w *write) forCutoffs() cutoff.Request {
	r := cutoff.Request{Request: &w.Scan.Request, Hashes: w.Hashes()}
	if w.isBackfill() {
		r.BufferedAt = w.item.Arrived / 1000
		r.DroppedUpTo = w.droppedUpTo
	}
	return r
}

// origin returns the source, protocol, epoch and flags with which the request's batches go into the log.
func (w *write) origin() commit.Origin {
	return commit.Origin{Source: w.Source, Protocol: w.Protocol, Epoch: w.epoch, Flags: w.flags}
}

// Written is the result of Write.
type Written struct {
	IsNew     bool // the request has batches, and the log had none of them before
	Unwritten commit.Unwritten
}

// Write writes a live request into the log, after the fills that it needs and without its deduplicated samples. It
// returns once the request is committed, and leaves it decoded. It returns commit.ErrCurrentChanged if the turn's epoch
// is over.
func (m *Merger) Write(ctx context.Context, rq *decode.Request, turn Turn) (Written, error) {
	w := &write{Request: rq, epoch: turn.epoch, switchover: turn.switchover}
	if !turn.hasSource {
		w.flags = fsm.FlagWithoutSource
	}
	if err := m.prepare(w); err != nil {
		return Written{}, err
	}
	m.deps.Log.Pack(w.Request, w.parts)
	if w.Scan.Counts.Samples() > 0 && m.switchovers.hasBackfilled(rq) {
		w.isDuplicate = true
	} else if err := m.propose(ctx, w); err != nil {
		return Written{}, err
	}
	accepted, err := m.await(ctx, w)
	if err != nil {
		return Written{}, err
	}
	written := Written{IsNew: accepted > 0 && accepted == len(w.parts), Unwritten: w.unwritten()}
	if w.isDuplicate {
		written.Unwritten.Duplicate = w.stored()
	}
	if w.switchover != nil {
		w.switchover.cutoffs.Confirm(w.pushed)
		m.recordCutOff(w.Source, w.unexamined)
		written.Unwritten.Switchover = w.switchover.figures(0, w.deduplicated)
	}
	return written, nil
}

// stored returns how many samples of a decoded request are in the log once it is written.
func (w *write) stored() uint64 { return w.Scan.Counts.Samples() - w.deduplicated }

// unwritten returns the counts of what the request contained but its batches do not: deduplicated samples, rejected
// series and rejected exemplars. The state counts the samples in batches automatically, and must be told about these.
func (w *write) unwritten() commit.Unwritten {
	return commit.Unwritten{
		Source: w.Source, Deduplicated: w.deduplicated, Rejections: w.Scan.Rejections(), Exemplars: w.Scan.Rejected.Exemplars,
	}
}

// prepare decodes a request, takes it through the cutoffs, and builds the bodies of its batches.
func (m *Merger) prepare(w *write) (err error) {
	if err = w.Decode(); err != nil || !w.Scan.HasContent() {
		return err
	}
	m.deduplicate(w)
	w.parts, err = commit.Cut(w.Request, w.deduplicated == 0)
	return err
}

// deduplicate removes the samples at or below the cutoffs: the old source had delivered them before the switchover. A
// backfill of an unrelated source has no cutoffs, and instead removes exactly the samples that the log already has.
// deduplicate may run again for the same request. It sets w.deduplicated and, for a backfill, w.passed. w.passed has
// the hashes of the series with samples left. Unless the source is known to be a replica, w.unexamined counts the
// removed samples for which the log has no evidence of delivery.
func (m *Merger) deduplicate(w *write) {
	s := w.switchover
	scan := w.Scan
	needsCutoffs := s != nil && !s.isOfUnrelated() && scan.Counts.Samples() > 0
	if needsCutoffs && !w.isBackfill() {
		needsCutoffs = s.recordLiveRequest(scan.Counts, m.deps.Now())
	}
	if !needsCutoffs {
		w.deduplicated = scan.DropUpTo(w.Labels, nil, nil) // drops nothing, and forgets what an earlier attempt has dropped
		if w.isBackfill() && s.isOfUnrelated() {
			var lacking uint64
			lacking, w.passed = s.unlogged.KeepOnly(w.Request, w.item)
			w.deduplicated = scan.Counts.Samples() - lacking
		}
		return
	}
	w.passed = w.passed[:0]
	scan.DropUpTo(w.Labels, nil, nil) // FindPushed must see what an earlier attempt has dropped
	w.pushed = s.cutoffs.FindPushed(w.forCutoffs())
	cutoffs := s.cutoffs.ForRequest(w.forCutoffs(), w.pushed)
	w.deduplicated = scan.DropUpTo(w.Labels, cutoffs, func(hash uint64, first int64) {
		if w.isBackfill() {
			w.passed = append(w.passed, hash)
		}
		s.cutoffs.NoteFirstSample(hash, first)
	})
	if w.deduplicated > 0 && s.succession != fill.OfReplica {
		w.unexamined = s.cutoffs.CountUnexamined(&scan.Request, w.Hashes(), cutoffs)
	}
}

// obstacle is why a request cannot go through its table now.
type obstacle struct {
	built <-chan struct{} // not nil: the table is being built
	pause time.Duration   // otherwise the request tries again after this time
	// scrapes is set if the request pauses for a standby's scrapes, and should not try again before they arrive.
	scrapes *awaitedScrapes
}

// propose proposes a prepared request. It is the one place where a request waits for its table, or for a standby. While
// it waits, it frees the decoded body, so it must prepare the request again afterwards.
func (m *Merger) propose(ctx context.Context, w *write) error {
	for {
		o, err := m.tables.propose(ctx, w)
		if o == nil {
			return err
		}
		w.Release()
		w.parts = nil
		for isWaiting := true; isWaiting; { // the request's deadline bounds its pauses
			if err := o.await(ctx); err != nil {
				return err
			}
			isWaiting = o.scrapes != nil && m.tables.extendPause(ctx, w, o.scrapes)
		}
		if err := m.prepare(w); err != nil {
			return err
		}
	}
}

// await waits until the request may try again: until its table is built, or for the length of the pause.
func (o *obstacle) await(ctx context.Context) error {
	if o.built == nil {
		if periodic.Sleep(ctx, o.pause) != nil {
			return commit.ErrLate
		}
		return nil
	}
	select {
	case <-o.built:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the table of the group's series is being built; try again: %w", context.Cause(ctx))
	}
}

// await waits until a proposed request is committed, and tells its table the outcome. It returns the number of batches
// that the log has accepted as new. The table already contains the request's samples, so it must be rebuilt if the log
// has not taken them.
func (m *Merger) await(ctx context.Context, w *write) (accepted int, err error) {
	if deadline, has := ctx.Deadline(); has && w.table != nil { // the table needs the outcome even if the sender has gone
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline)
		defer cancel()
	}
	if _, err = w.copies.Wait(ctx); err == nil {
		accepted, err = w.batches.Wait(ctx)
	}
	switch {
	case w.table == nil:
		return accepted, err
	case err == nil:
	case ctx.Err() == nil:
		w.table.isBroken.Store(true)
	default: // the batches are still on their way, and will be accepted unless the group switches over
		w.table.unknownOutcome.Store(&unknownOutcome{w.epoch, m.deps.Now()})
	}
	w.table.unconfirmed.Add(-1)
	return accepted, err
}
