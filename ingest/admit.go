package ingest

import (
	"context"
	"errors"
	"fmt"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/switchover"
)

// admitRequest processes a write request on the leader. If neither URL nor headers name the source, the labels of the series do.
func (l *leadership) admitRequest(ctx context.Context, rq *request) (answer, error) {
	defer rq.releaseScan()
	if rq.from.Source == "" {
		return l.admitByLabels(ctx, rq)
	}
	return l.bufferOrWrite(ctx, rq)
}

// attemptsMax limits how often bufferOrWrite looks for the current source of a group. Another source may become current again and again.
const attemptsMax = 5

// bufferOrWrite puts a standby's request into the standby buffer, and the current source's request into the log. If another source becomes
// current meanwhile, bufferOrWrite starts again.
func (l *leadership) bufferOrWrite(ctx context.Context, rq *request) (a answer, err error) {
	if err = l.authorizeAndTrack(rq); err != nil {
		return a, err
	}
	if err = l.groupGate(rq.from.Group); err != nil { // also for a standby: it would get ahead, take over and be backfilled
		return a, err
	}
	if len(rq.ignored) > 0 {
		l.ignored.note(rq, l.now())
	}
	if err = l.commitTenantHeaders(ctx, rq); err != nil {
		return a, err
	}
	for range attemptsMax {
		current, epoch, _ := l.state.Current(rq.from.Group)
		if isStandby := current != "" && current != rq.from.Source; isStandby && !rq.from.NeverCurrent {
			a, err = l.bufferRequest(ctx, rq)
		} else {
			a, err = l.writeToLog(ctx, rq, epoch)
		}
		if !errors.Is(err, switchover.ErrCurrentChanged) {
			break
		}
	}
	return a, err
}

// authorizeAndTrack tells the tracker that the source has sent a request. It returns an error if the client may not write to the group, or
// if there are too many sources.
func (l *leadership) authorizeAndTrack(rq *request) (err error) {
	if err = rq.options.checkPermission(&rq.client, &rq.from); err != nil {
		return err
	}
	rq.from.Bytes = len(rq.body)
	if rq.seen, err = l.tracker.NoteArrival(rq.from); err != nil {
		return err
	}
	rq.from.Group, rq.from.Source = rq.seen.Group, rq.seen.Name // the tracker's copies of the names: the originals would keep the request's URL in memory
	return nil
}

// bufferRequest stores a standby's request on the disks of two nodes, or of the only node. Then a majority must confirm that this node
// still leads. Otherwise the next leader may have collected all buffered requests already, and would miss this request.
func (l *leadership) bufferRequest(ctx context.Context, rq *request) (a answer, err error) {
	if rq.scan == nil && (rq.seen.NeedsBodyCheck() || rq.protocol == wire.V2) { // the answer to a remote write 2.0 request needs counts, which only the decoded body has
		l.metrics.standbysDecoded.Inc()
		if err = l.scanBody(rq); err != nil {
			return a, err
		}
	}
	a.outcome = buffered
	if rq.scan != nil { // the answer to a standby also counts bad series: they are rejected only if the request is backfilled
		counts := rq.scan.Counts
		counts.Add(&rq.scan.Rejected)
		rq.noteDecoded(counts)
		a.written = newWrittenCounts(counts)
		if rq.epoch != 0 || !l.budget.isHalfFree() { // buffering may take seconds; a former current source's scan may be cut
			rq.releaseScan()
		}
	}
	r := standby.Request{ID: rq.requestID(), Source: rq.source(), Protocol: rq.protocol, Body: rq.body}
	err = l.standbys.Add(ctx, r, func() error {
		if current, _, elected := l.state.Current(r.Source.Group); !elected || current == r.Source.Name {
			return switchover.ErrCurrentChanged
		}
		return nil
	})
	if rq.seen.SetRejected(err != nil); err != nil {
		return a, err
	}
	l.fills.noteBuffered(ctx, rq)
	rq.releaseScan()
	if err = l.node.Confirm(ctx); err != nil {
		return a, fmt.Errorf("cannot confirm that this node leads: %w", err)
	}
	return a, nil
}

// writeToLog writes a request of the current source to the log. If the group has no current source yet, writeToLog asks for a first source,
// and returns ErrCurrentChanged. Then bufferOrWrite starts again.
func (l *leadership) writeToLog(ctx context.Context, rq *request, epoch uint64) (a answer, err error) {
	if !rq.from.NeverCurrent {
		rq.epoch = epoch
		// AwaitBackfill returns at once and without a switchover, unless the group has just switched over. A request that waits holds no
		// decoded body, because the backfill needs that memory.
		if rq.switchover, err = l.switchovers.AwaitBackfill(ctx, rq.from.Group, epoch, rq.releaseScan); err != nil {
			return a, err
		}
	}
	if err = l.scanBody(rq); err != nil {
		return a, err
	}
	if !rq.scan.hasContent() {
		return l.answerWrittenRequest(ctx, rq)
	}
	if epoch == 0 && !rq.from.NeverCurrent { // the group has no current source yet
		rq.seen.SetReadable()
		return a, l.chooseFirstSource(ctx, rq.from.Group)
	}
	if err = l.switchOverAtGap(ctx, rq); err != nil {
		return a, err
	}
	if err = rq.buildBatchBodies(); err != nil {
		return a, err
	}
	if err = l.proposeWithFills(ctx, rq); err != nil {
		return a, err
	}
	if err = rq.awaitBatches(ctx); err != nil {
		return a, err
	}
	return l.answerWrittenRequest(ctx, rq)
}

// answerWrittenRequest makes the answer to a request whose good series are in the log. Before that, it counts the samples of the request
// that are in no batch.
func (l *leadership) answerWrittenRequest(ctx context.Context, rq *request) (a answer, err error) {
	wrong := listRejections(&rq.scan.Request)
	if err = l.countUnwrittenSamples(ctx, rq, wrong); err != nil {
		return a, err
	}
	a = answer{outcome: accepted, written: newWrittenCounts(rq.scan.Counts)}
	if len(wrong) > 0 {
		a.outcome, a.reason = rejected, wrong.text(len(rq.scan.Series))
	}
	return a, nil
}
