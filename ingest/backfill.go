package ingest

import (
	"context"
	"errors"
	"time"

	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/switchover"
	"github.com/highlander-io/highlander/ingest/tracker"
)

const (
	// A backfill writes requests in rounds. roundMax is the largest number of requests in a round, roundBytesMax the most memory for them.
	roundMax      = 64
	roundBytesMax = 32 << 20
	roundTimeout  = 10 * time.Second
)

// backfill writes the buffered requests of a new current source into the log. It works in rounds. The requests of one round have no series
// in common, so each series keeps its order even if a request fails. After an error, requests that were not committed are still in the
// buffer.
func (l *leadership) backfill(ctx context.Context, s *switchover.Switchover, items []*standby.Item) error {
	r := backfillRound{l: l}
	for _, it := range items {
		rq := &request{
			options: l.options.Load(), protocol: it.Protocol, from: tracker.Request{Group: s.Source.Group, Source: s.Source.Name},
			id: it.ID, epoch: s.Epoch, switchover: s, backfill: true,
		}
		err := l.readBufferedRequest(rq, it)
		if err != nil && answerForError(err).outcome != unavailable { // a live request with this error would be answered 4xx
			rq.releaseScan()
			l.dropUnreadableRequest(rq, it, err)
			continue
		}
		if err == nil && !r.hasRoomFor(rq) {
			err = r.finish(ctx)
		}
		if err == nil {
			err = l.proposeWithFills(ctx, rq) // the log writes this request to disk while backfill reads the next request
		}
		if err != nil {
			rq.releaseScan()
			return errors.Join(err, r.finish(ctx))
		}
		r.addRequest(it, rq)
	}
	return r.finish(ctx)
}

// readBufferedRequest reads a request from the standby buffer, and builds the bodies of its batches.
func (l *leadership) readBufferedRequest(rq *request, it *standby.Item) (err error) {
	if rq.body, err = l.standbys.Read(it); err != nil {
		return newAnswerError(rejected, err.Error())
	}
	if err = l.scanBody(rq); err == nil && rq.scan.hasContent() {
		err = rq.buildBatchBodies()
	}
	return err
}

func (l *leadership) dropUnreadableRequest(rq *request, it *standby.Item, err error) {
	l.standbys.Remove(it, false)
	if l.lines.Allow() {
		l.log.Error("a buffered request cannot be read, and is dropped",
			"tenant", rq.from.Group.Tenant, "group", rq.from.Group.Name, "source", rq.from.Source, "err", err)
	}
}

// backfillRound holds buffered requests that are written to the log at the same time.
type backfillRound struct {
	l        *leadership
	items    []*standby.Item
	requests []*request
	series   map[uint64]struct{} // hashes of all series in the requests of this backfill round
	bytes    int64               // memory of the decoded requests in this backfill round
}

func (r *backfillRound) hasRoomFor(rq *request) bool {
	if len(r.requests) > 0 && (len(r.requests) == roundMax || r.bytes+rq.scan.decoded.charged > roundBytesMax) {
		return false
	}
	for _, hash := range rq.scan.passed {
		if _, taken := r.series[hash]; taken {
			return false
		}
	}
	return true
}

func (r *backfillRound) addRequest(it *standby.Item, rq *request) {
	if r.series == nil {
		r.series = make(map[uint64]struct{})
	}
	for _, hash := range rq.scan.passed {
		r.series[hash] = struct{}{}
	}
	r.items, r.requests, r.bytes = append(r.items, it), append(r.requests, rq), r.bytes+rq.scan.decoded.charged
}

// finish waits until the requests of the round are in the log, and removes them from the standby buffer. Requests that failed stay in the
// buffer.
func (r *backfillRound) finish(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	for i, rq := range r.requests {
		if failed := rq.awaitBatches(ctx); failed != nil {
			err = errors.Join(err, failed)
		} else {
			// If an earlier leader began this switchover, it has counted the requests whose good samples were all in the log, unless it
			// died too early.
			if !rq.switchover.Continued || len(rq.futures) > 0 {
				r.l.addUnwrittenToCounters(rq, listRejections(&rq.scan.Request))
			}
			r.l.standbys.Remove(r.items[i], true)
		}
		rq.releaseScan()
	}
	*r = backfillRound{l: r.l}
	return err
}
