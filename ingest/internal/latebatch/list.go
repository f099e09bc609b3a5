package latebatch

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/internal/late"
	"github.com/highlander-io/highlander/ingest/standby"
)

// The Writer goes through the standby buffer, and lists what each request has. A table that has decoded a request shows it
// to the Writer, so a healthy standby costs no second scan. The Writer decodes those for which no table has done so.

const (
	// tablePatience is how long the tables may show no request of a server that has unlisted ones.
	tablePatience = 15 * time.Second
	// listedPerTick bounds the requests of a server that the Writer decodes in a row.
	listedPerTick = 500
	// The Writer is behind for behindFor after it has written a request that had waited for behindAfter.
	behindAfter, behindFor = 5 * time.Minute, time.Minute
)

// server has the buffered requests of the one path that stands for a standby. Writer.mu guards it.
type server struct {
	path     standby.Source
	requests []*request // in order of arrival
	imports  late.Imports

	// These are arrival times, in Unix microseconds.
	listedUpTo   int64
	neededFrom   int64 // of the first listed request that must stay in the buffer
	oldScrapesAt int64 // of the last request with an `up` that was far behind the source's newest sample

	shownAt    time.Time // when a table last showed a request that was not listed
	restsUntil time.Time
	behindAt   time.Time // when a request was last written that had waited for behindAfter
}

// request is a buffered request with samples. Once it is listed, only the background work reads and changes it.
type request struct {
	item       *standby.Item
	samples    fsm.Period // the times of its oldest and its newest sample
	isSuspect  bool       // it may be an import, and has not been examined
	hasTargets bool       // it is a suspect with series that may have been scraped
	// hasLate says that the table has left samples of it to late batches. A table that starts over sets it again.
	hasLate atomic.Bool
	// The IDs of the last gap for which the request was examined, for which it was found to need another shard's
	// requests, and for which it has stopped waiting for those.
	lastGap, lacksShardFor, gaveUpFor uint64
	verdicts                          late.Verdicts // while it waits for those
}

func keyOf(source standby.Source) standby.Source {
	return standby.Source{Group: source.Group, Name: fsm.ServerOf(source.Name)}
}

// serverOf returns the server of a source, which stands for it from now on. Another path has the same samples in other
// requests, so the list begins anew; the log says which of them were taken. The caller holds mu.
func (w *Writer) serverOf(source standby.Source) *server {
	s := w.servers[keyOf(source)]
	if s == nil || s.path != source {
		source.Name = strings.Clone(source.Name)
		s = &server{path: source, neededFrom: math.MaxInt64, shownAt: w.deps.Now()}
		w.servers[keyOf(source)] = s
	}
	return s
}

// Show lists a buffered request that a table has decoded. hasLate is the result of fill.Table.Hold.
func (w *Writer) Show(source standby.Source, item *standby.Item, body fill.Body, hasLate bool) {
	if w.deps.State == nil || w.deps.Tracker.IsSpare(source.Group, source.Name) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.serverOf(source)
	if item.Arrived > s.listedUpTo {
		s.shownAt = w.deps.Now()
	}
	s.list(item, body, hasLate)
}

func (s *server) list(item *standby.Item, body fill.Body, hasLate bool) {
	s.listedUpTo = max(s.listedUpTo, item.Arrived)
	if body.Counts.Samples() == 0 {
		return
	}
	at, isListed := s.search(item.Arrived)
	if !isListed {
		q := &request{item: item, samples: fsm.Period{From: body.Counts.MinTime, To: min(body.Counts.MaxTime, body.Believed)}}
		b := late.Body{Request: body.Request, Hashes: body.Hashes}
		q.isSuspect = s.imports.Suspects(b, body.Believed)
		q.hasTargets = q.isSuspect && b.HasSeriesOfTargets()
		if s.imports.HasOldScrape(b) {
			s.oldScrapesAt = max(s.oldScrapesAt, item.Arrived)
		}
		s.requests = slices.Insert(s.requests, at, q)
	}
	if hasLate {
		s.requests[at].hasLate.Store(true)
	}
	s.neededFrom = min(s.neededFrom, item.Arrived)
}

func (s *server) search(arrived int64) (at int, isFound bool) {
	return slices.BinarySearchFunc(s.requests, arrived, func(r *request, t int64) int { return cmp.Compare(r.item.Arrived, t) })
}

// findServers returns the standbys that have buffered requests and may get late batches, and forgets all others.
func (w *Writer) findServers() (list []*server) {
	since := w.deps.Standbys.LatestArrival().UnixMicro()
	sources := slices.DeleteFunc(w.deps.Standbys.Sources(), func(s standby.Source) bool {
		return w.isOfCurrent(s) || w.deps.Tracker.IsSpare(s.Group, s.Name) || !w.deps.Tables.IsFilling(s.Group)
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	isFound := make(map[standby.Source]bool, len(sources))
	for _, source := range sources {
		if !isFound[keyOf(source)] { // the tracker has not chosen among paths that this leader has never heard
			isFound[keyOf(source)] = true
			list = append(list, w.serverOf(source))
		}
	}
	maps.DeleteFunc(w.servers, func(key standby.Source, s *server) bool { return !isFound[key] && s.listedUpTo <= since })
	return list
}

// isOfCurrent says whether the server of a source is current. A backfill then takes its requests.
func (w *Writer) isOfCurrent(source standby.Source) bool {
	current, _, _ := w.deps.State.Current(source.Group)
	return fsm.ServerOf(current) == fsm.ServerOf(source.Name)
}

// listUnread decodes the requests that no table reads, as while the current source lags far behind.
func (w *Writer) listUnread(s *server) {
	for range listedPerTick {
		w.mu.Lock()
		after := s.listedUpTo
		isNeglected := w.deps.Now().Sub(s.shownAt) >= tablePatience
		w.mu.Unlock()
		if !isNeglected {
			return
		}
		next := w.deps.Standbys.After(s.path, after)
		if next == nil || w.ageOf(next) < tablePatience {
			return
		}
		err := w.deps.Unlogged.Read(s.path, next, func(rq *decode.Request) error {
			body := w.bodyOf(rq)
			w.locked(func() { s.list(next, body, false) })
			return nil
		})
		if err != nil { // there is no memory now
			return
		}
		w.locked(func() { s.listedUpTo = max(s.listedUpTo, next.Arrived) }) // also if it cannot be read
	}
}

func (w *Writer) bodyOf(rq *decode.Request) fill.Body {
	believed := w.deps.Tracker.BatchTime(rq.Source.Group).Add(fsm.FutureMax)
	return fill.Body{Request: &rq.Scan.Request, Hashes: rq.Hashes(), Believed: believed.UnixMilli()}
}

// OldestNeeded returns the arrival time of the oldest buffered request of a source that may become a late batch.
func (w *Writer) OldestNeeded(source standby.Source) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.servers[keyOf(source)]; s != nil {
		return s.neededFrom // also for a spare path, which may have to take over
	}
	return math.MaxInt64
}

// IsBehind says whether a server's requests are old only because they come faster than they are written. They will have their turn.
func (w *Writer) IsBehind(source standby.Source) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.servers[keyOf(source)]
	return s != nil && w.deps.Now().Sub(s.behindAt) < behindFor
}
