package late

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

// The Writer keeps a list that summarises each request in the standby buffer. A table of fills passes the requests that
// it has decoded to Show, so a healthy standby's requests are not scanned twice. The Writer decodes only the requests
// that no table has shown.

const (
	// tableWaitMax is how long the Writer waits for a table to show a server's requests before it decodes them itself.
	tableWaitMax = 15 * time.Second
	// listedPerTick bounds the requests of a server that the Writer decodes in a row.
	listedPerTick = 500
	// Once a request has waited for behindAfter before it is written, the Writer counts as behind for the next
	// behindFor.
	behindAfter, behindFor = 5 * time.Minute, time.Minute
)

// server lists the buffered requests of a standby. If the standby has several paths, only one is listed. Writer.mu
// guards it.
type server struct {
	path     standby.Source
	requests []*request // in order of arrival
	imports  Imports

	// These are arrival times, in Unix microseconds.
	listedUpTo   int64
	neededFrom   int64 // of the first listed request that must stay in the buffer
	oldScrapesAt int64 // of the last request with an `up` that was far behind the source's newest sample
	farBehindAt  int64 // of the last suspect with samples that were far behind

	shownAt     time.Time // when a table last showed a request that was not listed
	pausedUntil time.Time
	behindAt    time.Time // when a request was last written that had waited for behindAfter
}

// request is a buffered request with samples. Once it is listed, only the background work reads and changes it.
type request struct {
	item       *standby.Item
	samples    fsm.Period // the times of its oldest and its newest sample
	isSuspect  bool       // it may be an import, and has not been examined
	hasTargets bool       // it is a suspect with series that may have been scraped
	// suspectedAt is the arrival time of a suspect. If it is not far behind itself, it is that of the one that it continues.
	suspectedAt int64
	// hasLate is true if the table has left some of the request's samples for late batches. A rebuilt table sets it
	// again.
	hasLate atomic.Bool
	// These are gap IDs. lastGap is the last gap for which the request was examined, lacksShardFor the gap for which it
	// needs another shard's requests, and gaveUpFor the gap for which it has stopped waiting for them.
	lastGap, lacksShardFor, gaveUpFor uint64
	verdicts                          Verdicts // kept while it waits for another shard, and then the lasting ones
}

// keyOf returns the key of a source in Writer.servers: its group and the name of its server, which is the same for all
// paths of that server.
func keyOf(source standby.Source) standby.Source {
	return standby.Source{Group: source.Group, Name: fsm.ServerOf(source.Name)}
}

// serverOf returns the entry for a source's server, and makes source the path that is listed. If the path changes, the
// list starts over, because the new path has the same samples in different requests; the log shows which samples are
// already stored. The caller holds mu.
func (w *Writer) serverOf(source standby.Source) *server {
	s := w.servers[keyOf(source)]
	if s == nil || s.path != source {
		source.Name = strings.Clone(source.Name)
		s = &server{path: source, neededFrom: math.MaxInt64, shownAt: w.deps.Now()}
		w.servers[keyOf(source)] = s
	}
	return s
}

// Show adds a buffered request that a table has decoded to the list. hasLate is the result of fill.Table.Hold. This
// saves the Writer from decoding the request again. Requests of a spare path are ignored.
func (w *Writer) Show(source standby.Source, item *standby.Item, body fill.Body, hasLate bool) {
	if w.deps.Tracker.IsSpare(source.Group, source.Name) {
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

// list adds a request with samples to the server's list, in order of arrival, and notes whether it may be an import. A
// request that is listed already can only gain hasLate. The request must stay in the buffer until the next cycle has
// looked at it. The caller holds Writer.mu.
func (s *server) list(item *standby.Item, body fill.Body, hasLate bool) {
	s.listedUpTo = max(s.listedUpTo, item.Arrived)
	if body.Counts.Samples() == 0 {
		return
	}
	at, isListed := s.search(item.Arrived)
	if !isListed {
		q := &request{item: item, samples: fsm.Period{From: body.Counts.MinTime, To: min(body.Counts.MaxTime, body.Believed)}}
		b := Body{Request: body.Request, Hashes: body.Hashes}
		q.isSuspect = s.imports.Suspects(b, body.Believed)
		q.hasTargets = q.isSuspect && b.hasSeriesOfTargets()
		if q.isSuspect && s.imports.isFarBehind(b) {
			s.farBehindAt = item.Arrived
		}
		q.suspectedAt = min(item.Arrived, s.farBehindAt)
		if s.imports.hasOldScrape(b) {
			s.oldScrapesAt = max(s.oldScrapesAt, item.Arrived)
		}
		s.requests = slices.Insert(s.requests, at, q)
	}
	if hasLate {
		s.requests[at].hasLate.Store(true)
	}
	s.neededFrom = min(s.neededFrom, item.Arrived)
}

// search returns the position in s.requests of the request with an arrival time, or the position at which it belongs.
func (s *server) search(arrived int64) (at int, isFound bool) {
	return slices.BinarySearchFunc(s.requests, arrived, func(q *request, t int64) int { return cmp.Compare(q.item.Arrived, t) })
}

// findServers returns the standbys that have buffered requests and may get late batches, and forgets all others. It
// returns one path of each server. A server that was listed from a request that arrived during the call is not
// forgotten.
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

// isOfCurrent reports whether the source's server is current. Its buffered requests are then left to the backfill.
func (w *Writer) isOfCurrent(source standby.Source) bool {
	current, _, _ := w.deps.State.Current(source.Group)
	return fsm.ServerOf(current) == fsm.ServerOf(source.Name)
}

// listUnread decodes and lists the requests that no table reads, for example while the current source lags far behind.
// It starts once no table has shown a new request of the server for tableWaitMax, and reads only requests that are at
// least that old.
func (w *Writer) listUnread(s *server) {
	for range listedPerTick {
		w.mu.Lock()
		after := s.listedUpTo
		isNeglected := w.deps.Now().Sub(s.shownAt) >= tableWaitMax
		w.mu.Unlock()
		if !isNeglected {
			return
		}
		next := w.deps.Standbys.After(s.path, after)
		if next == nil || w.ageOf(next) < tableWaitMax {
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

// bodyOf returns a decoded request in the form that a table reads. Sample times more than fsm.FutureMax after the
// group's present time are not believed.
func (w *Writer) bodyOf(rq *decode.Request) fill.Body {
	believed := w.deps.Tracker.BatchTime(rq.Source.Group).Add(fsm.FutureMax)
	return fill.Body{Request: &rq.Scan.Request, Hashes: rq.Hashes(), Believed: believed.UnixMilli()}
}

// OldestNeeded returns the arrival time of a source's oldest buffered request that is still needed for late batches, or
// math.MaxInt64 if there is none.
func (w *Writer) OldestNeeded(source standby.Source) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.servers[keyOf(source)]; s != nil {
		return s.neededFrom // also for a spare path, which may have to take over
	}
	return math.MaxInt64
}

// IsBehind reports whether a server's requests are old only because they arrive faster than the Writer writes them.
// They will still be written.
func (w *Writer) IsBehind(source standby.Source) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.servers[keyOf(source)]
	return s != nil && w.deps.Now().Sub(s.behindAt) < behindFor
}
