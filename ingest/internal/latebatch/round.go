package latebatch

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/late"
	"github.com/highlander-io/highlander/ingest/internal/recent"
	"github.com/highlander-io/highlander/ingest/standby"
)

const (
	tick = time.Second
	// rest is how many times as long as its last round a source waits for the next. Each round reads the log.
	rest = 4
)

// listing has those of one standby. Writer.mu guards it.
type listing struct {
	requests []*request // in order of arrival
	imports  late.Imports
	// neededFrom is the arrival time from which requests must stay in the buffer, in Unix microseconds.
	neededFrom int64
	restsUntil time.Time
}

// request is a buffered request with samples. Once it is listed, only the background work reads and changes it.
type request struct {
	item      *standby.Item
	samples   fsm.Period // the times of its oldest and its newest sample
	isSuspect bool       // it may be an import, and has not been examined
	// The IDs of the last gap for which the request was examined, for which it was found to need another shard's
	// requests, and for which it has stopped waiting for those.
	lastGap, lacksShardFor, gaveUpFor uint64
	verdicts                          late.Verdicts // while it waits for those
}

// Note lists a buffered request. A table that starts over reads it again.
func (w *Writer) Note(rq *decode.Request, item *standby.Item, believed int64) {
	source := rq.Source
	body := late.Body{Request: &rq.Scan.Request, Hashes: rq.Hashes()}
	if body.Counts.Samples() == 0 || w.deps.State == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.sources[source]
	if s == nil {
		s = &listing{neededFrom: math.MaxInt64}
		source.Name = strings.Clone(source.Name)
		if w.sources == nil {
			w.sources = map[standby.Source]*listing{}
		}
		w.sources[source] = s
	}
	at, isListed := s.search(item.Arrived)
	if isListed {
		return
	}
	q := &request{item: item, samples: fsm.Period{From: body.Counts.MinTime, To: min(body.Counts.MaxTime, believed)}}
	q.isSuspect = s.imports.Suspects(body, believed)
	s.requests = slices.Insert(s.requests, at, q)
	s.neededFrom = min(s.neededFrom, item.Arrived)
}

func (s *listing) search(arrived int64) (at int, isFound bool) {
	return slices.BinarySearchFunc(s.requests, arrived, func(r *request, t int64) int { return cmp.Compare(r.item.Arrived, t) })
}

// OldestNeeded returns the arrival time of the oldest buffered request of a source that may become a late batch.
func (w *Writer) OldestNeeded(source standby.Source) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.sources[source]; s != nil {
		return s.neededFrom
	}
	return math.MaxInt64
}

// round is the work for one source, on a copy of its list.
type round struct {
	*Writer
	source   standby.Source
	requests []*request
	gaps     []fsm.GapRecord // of its group
}

func gapsByGroup(state State) map[fsm.GroupID][]fsm.GapRecord {
	all, _ := state.Gaps()
	byGroup := map[fsm.GroupID][]fsm.GapRecord{}
	for _, g := range all {
		isOfGroup := g.Group != nil && g.Destination == ""
		hasEnded := g.To != 0
		if isOfGroup && hasEnded && !g.Sealed {
			byGroup[*g.Group] = append(byGroup[*g.Group], g)
		}
	}
	return byGroup
}

// begin forgets the requests that have left the buffer, records which ones must stay, and says whether there is work.
func (r *round) begin() (isDue bool) {
	oldest, isBuffered := r.deps.Standbys.OldestArrival(r.source)
	current, _, _ := r.deps.State.Current(r.source.Group)
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.sources[r.source]
	if !isBuffered || current == r.source.Name { // a backfill takes all its requests
		delete(r.sources, r.source)
		return false
	}
	gone, _ := s.search(oldest)
	s.requests = slices.Delete(s.requests, 0, gone)
	s.neededFrom = math.MaxInt64
	if !r.deps.Tables.IsFilling(r.source.Group) {
		return false
	}
	r.gaps = r.gapsWithin(s.requests)
	first := r.firstNeeded(s.requests)
	if first < 0 {
		return false
	}
	s.neededFrom = s.requests[first].item.Arrived
	r.requests = slices.Clone(s.requests)
	return !r.deps.Now().Before(s.restsUntil) && r.isReady()
}

// firstNeeded returns the position of the first request that must stay in the buffer, or -1. One that is written already
// stays while it shares scrapes with one that waits: without it, those would not look whole.
func (r *round) firstNeeded(requests []*request) int {
	waitingFrom := int64(math.MaxInt64)
	for _, q := range requests {
		for i := range r.gaps {
			if g := &r.gaps[i]; q.awaits(g) {
				waitingFrom = min(waitingFrom, max(q.samples.From, g.Reach().From))
			}
		}
	}
	return slices.IndexFunc(requests, func(q *request) bool { return q.isSuspect || q.samples.To >= waitingFrom })
}

func (r *round) run(ctx context.Context) {
	if r.deps.Gate(r.source.Group) != nil {
		return
	}
	began := time.Now()
	err := errors.Join(r.storeImports(ctx), r.closeGap(ctx))
	if err != nil && ctx.Err() == nil && r.deps.Lines.Allow() {
		r.logger().Warn("late samples of a standby are not stored yet; highlander tries again", "err", err)
	}
	r.withSource(func(s *listing) { s.restsUntil = r.deps.Now().Add(rest * time.Since(began)) })
}

// withSource calls change under the lock. Only begin removes a source, so it is still there.
func (r *round) withSource(change func(*listing)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(r.sources[r.source])
}

func (r *round) logger() *slog.Logger {
	return r.deps.Logger.With("tenant", r.source.Group.Tenant, "group", r.source.Group.Name, "source", r.source.Name)
}

// readLog shows use the recent batches of the group that wants asks for.
func (r *round) readLog(ctx context.Context, wants func(*recent.Entry) bool, use func(late.Body)) error {
	job := &recent.Job{
		Group: r.source.Group, From: r.deps.State.RecentStart(fsm.MarginMax), Labels: r.deps.Options().Labels,
		Begin: func(*recent.Entry) {},
		Wants: func(e *recent.Entry) bool { return e.Flags&fsm.FlagPostponed == 0 && wants(e) },
		Use: func(d *recent.Decoded) {
			if d.Err == nil { // otherwise no destination gets the batch either
				use(late.Body{Request: d.Scan, Hashes: d.Hashes})
			}
		},
	}
	r.deps.Recent.Add(job)
	return r.deps.Recent.Wait(ctx, job)
}

// readBuffered decodes a request for use. It skips one that has left the buffer, or cannot be read.
func (r *round) readBuffered(q *request, use func(*decode.Request, late.Body) error) error {
	rq, err := decode.Buffered(r.deps.Standbys, r.source, q.item, r.deps.Options())
	if errors.Is(err, decode.ErrOverloaded) {
		return err
	}
	if err != nil {
		return nil
	}
	defer rq.Release()
	rq.SetID(q.item.ID)
	return use(rq, late.Body{Request: &rq.Scan.Request, Hashes: rq.Hashes()})
}
