package merge

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/late"
	"github.com/highlander-io/highlander/ingest/internal/recent"
	"github.com/highlander-io/highlander/ingest/standby"
)

// Some samples of a standby are older than what the log has, and still missing: those of a gap, and imports. They become
// late batches, in the background. This file remembers what the buffered requests have, as the tables read them, so that
// a healthy group costs no second scan. Package late has the rules.

const (
	lateTick = time.Second
	// lateRest is how many times as long as its last round a source waits for the next. Each round reads the log.
	lateRest = 4
)

// lateState is the part of the replicated state that late batches read. A State without these methods gets none.
type lateState interface {
	FeatureLevel() uint64
	Gaps() (gaps []fsm.GapRecord, since int64)
	Leases() map[fsm.GroupID]string
	RecentStart(span time.Duration) uint64
}

var _ lateState = (*fsm.FSM)(nil)

// lateRequests has the buffered requests that the tables have read.
type lateRequests struct {
	mu      sync.Mutex
	sources map[standby.Source]*lateSource
}

// lateSource has those of one standby. lateRequests.mu guards it.
type lateSource struct {
	requests []*lateRequest // in order of arrival
	imports  late.Imports
	// neededFrom is the arrival time from which requests must stay in the buffer, in Unix microseconds.
	neededFrom int64
	restsUntil time.Time
}

// lateRequest is a buffered request with samples. Once it is listed, only the background work reads and changes it.
type lateRequest struct {
	item      *standby.Item
	samples   fsm.Period // the times of its oldest and its newest sample
	isSuspect bool       // it may be an import, and has not been examined
	// The IDs of the last gap for which the request was examined, for which it was found to need another shard's
	// requests, and for which it has stopped waiting for those.
	lastGap, lacksShardFor, gaveUpFor uint64
	verdicts                          late.Verdicts // while it waits for those
}

// add lists a buffered request. A table that starts over reads it again.
func (l *lateRequests) add(rq *decode.Request, item *standby.Item, believed int64) {
	source := rq.Source
	body := late.Body{Request: &rq.Scan.Request, Hashes: rq.Hashes()}
	if body.Counts.Samples() == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.sources[source]
	if s == nil {
		s = &lateSource{neededFrom: math.MaxInt64}
		source.Name = strings.Clone(source.Name)
		if l.sources == nil {
			l.sources = map[standby.Source]*lateSource{}
		}
		l.sources[source] = s
	}
	at, isListed := s.search(item.Arrived)
	if isListed {
		return
	}
	request := &lateRequest{item: item, samples: fsm.Period{From: body.Counts.MinTime, To: min(body.Counts.MaxTime, believed)}}
	request.isSuspect = s.imports.Suspects(body, believed)
	s.requests = slices.Insert(s.requests, at, request)
	s.neededFrom = min(s.neededFrom, item.Arrived)
}

func (s *lateSource) search(arrived int64) (at int, isFound bool) {
	return slices.BinarySearchFunc(s.requests, arrived, func(r *lateRequest, t int64) int { return cmp.Compare(r.item.Arrived, t) })
}

// oldestNeeded returns the arrival time of the oldest buffered request of a source that may become a late batch.
func (l *lateRequests) oldestNeeded(source standby.Source) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.sources[source]; s != nil {
		return s.neededFrom
	}
	return math.MaxInt64
}

// lateRound is the work for one source, on a copy of its list.
type lateRound struct {
	*Merger
	state    lateState
	source   standby.Source
	requests []*lateRequest
	gaps     []fsm.GapRecord // of its group
}

// runLate writes late batches until ctx ends.
func (m *Merger) runLate(ctx context.Context) {
	state, _ := m.deps.State.(lateState)
	for sleep(ctx, lateTick) {
		l := &m.tables.late
		l.mu.Lock()
		sources := slices.Collect(maps.Keys(l.sources))
		l.mu.Unlock()
		var gaps map[fsm.GroupID][]fsm.GapRecord
		if state != nil && len(sources) > 0 {
			gaps = gapsByGroup(state)
		}
		for _, source := range sources {
			round := &lateRound{Merger: m, state: state, source: source, gaps: gaps[source.Group]}
			if isDue := round.begin(); isDue {
				round.run(ctx)
			}
		}
	}
}

func gapsByGroup(state lateState) map[fsm.GroupID][]fsm.GapRecord {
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
func (r *lateRound) begin() (isDue bool) {
	oldest, isBuffered := r.deps.Standbys.OldestArrival(r.source)
	current, _, _ := r.deps.State.Current(r.source.Group)
	l := &r.tables.late
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.sources[r.source]
	if !isBuffered || current == r.source.Name { // a backfill takes all its requests
		delete(l.sources, r.source)
		return false
	}
	gone, _ := s.search(oldest)
	s.requests = slices.Delete(s.requests, 0, gone)
	s.neededFrom = math.MaxInt64
	if r.state == nil || !r.tables.isFilling(r.source.Group) {
		return false
	}
	r.gaps = r.gapsWithin(s.requests)
	first := r.firstNeeded(s.requests)
	if first < 0 {
		return false
	}
	s.neededFrom = s.requests[first].item.Arrived
	r.requests = slices.Clone(s.requests)
	return !r.deps.Now().Before(s.restsUntil) && isClosed(r.deps.Ready)
}

// firstNeeded returns the position of the first request that must stay in the buffer, or -1. One that is written already
// stays while it shares scrapes with one that waits: without it, those would not look whole.
func (r *lateRound) firstNeeded(requests []*lateRequest) int {
	waitingFrom := int64(math.MaxInt64)
	for _, q := range requests {
		for i := range r.gaps {
			if g := &r.gaps[i]; q.awaits(g) {
				waitingFrom = min(waitingFrom, max(q.samples.From, g.Reach().From))
			}
		}
	}
	return slices.IndexFunc(requests, func(q *lateRequest) bool { return q.isSuspect || q.samples.To >= waitingFrom })
}

func (r *lateRound) run(ctx context.Context) {
	if r.deps.Gate(r.source.Group) != nil {
		return
	}
	began := time.Now()
	err := errors.Join(r.storeImports(ctx), r.closeGap(ctx))
	if err != nil && ctx.Err() == nil && r.deps.Lines.Allow() {
		r.logger().Warn("late samples of a standby are not stored yet; highlander tries again", "err", err)
	}
	r.withSource(func(s *lateSource) { s.restsUntil = r.deps.Now().Add(lateRest * time.Since(began)) })
}

// withSource calls change under the lock. Only begin removes a source, so it is still there.
func (r *lateRound) withSource(change func(*lateSource)) {
	l := &r.tables.late
	l.mu.Lock()
	defer l.mu.Unlock()
	change(l.sources[r.source])
}

func (r *lateRound) logger() *slog.Logger {
	return r.deps.Logger.With("tenant", r.source.Group.Tenant, "group", r.source.Group.Name, "source", r.source.Name)
}

// readLog shows use the recent batches of the group that wants asks for.
func (r *lateRound) readLog(ctx context.Context, wants func(*recent.Entry) bool, use func(late.Body)) error {
	job := &recent.Job{
		Group: r.source.Group, From: r.state.RecentStart(fsm.MarginMax), Labels: r.deps.Options().Decode.Labels,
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
func (r *lateRound) readBuffered(q *lateRequest, use func(*decode.Request, late.Body) error) error {
	rq, err := r.tables.decode(r.source.Group, r.source.Name, q.item)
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
