package fill

import (
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/internal/wire"
)

// Own holds the series of a current source's request whose samples are written later or earlier than the rest of the
// request. Stale markers and `up` = 0 are written later: they are postponed until their evidence has arrived. Samples
// that precede a fill in their series are written earlier.
type Own struct {
	Body     []byte
	Protocol wire.Protocol
	Source   string  // after a switchover, its samples count as those of a standby
	series   []int32 // the indices that its series had in the request, ascending
	idle     int     // calls of Expire since it came
}

// IndexOf returns the index in Body of the series that a Fill names.
func (o *Own) IndexOf(series int) int {
	i, _ := slices.BinarySearch(o.series, int32(series))
	return i
}

// ownSamples are the postponed samples of the current source. They are held like those of standbys.
type ownSamples struct {
	requests    []*Own
	bytes       int64
	series      []postponedSeries
	hasEvidence bool // one of their scrapes may have a verdict now
}

// Postponed returns the requests that may have postponed samples. A table that replaces this one gets them by Postpone.
func (t *Table) Postponed() []*Own { return slices.Clone(t.own.requests) }

// Postpone holds the stale markers and `up` = 0 samples of a request that are not in the log. The request's source must
// have been current when it sent the request. This restores the postponed samples in a new table. If the source has
// been replaced since, its samples are held like a standby's.
func (t *Table) Postpone(b Body, of *Own) error {
	t.mayOverdraw = true // the samples are acknowledged, and must not be lost for lack of memory
	defer func() { t.mayOverdraw = false }()
	if from := t.sourceID(of.Source); from != t.current { // there has been a switchover since
		own := &Own{Body: of.Body, Protocol: of.Protocol, Source: of.Source}
		for i := range b.Series {
			own.series = append(own.series, int32(i))
		}
		t.keepOwn(own)
		t.holdRequest(b, request{own: own, source: from, scrapeTime: never})
		return nil
	}
	a := admission{Table: t, body: b}
	defer t.freeInspected()
	t.Inspect(b)
	for i := range t.inspected {
		s := &t.inspected[i]
		r := &t.rows[s.row]
		if s.Kind != wire.Scraped && s.Time > r.last && s.Time <= b.Believed {
			// The log does not have this marker or `up` = 0, nor anything after it, so it was still waiting.
			a.holdOwn(r, t.targetOf(r).find(t.current, s.Time), s)
		}
	}
	t.own.hasEvidence = true
	return a.copyOwn()
}

// ownRequest records that a series must be copied out of the admitted request, because one of its samples is postponed
// or moved to the fills. All such series share one copy, a.own, which the first call creates and copyOwn completes. It
// returns the position of the copy in heldSamples.requests.
func (a *admission) ownRequest(series int32) uint32 {
	if a.own == nil {
		a.own = &Own{Protocol: a.body.Protocol, Source: a.source(a.current).name}
		newest, _ := a.body.Reached()
		a.request = a.held.addRequest(request{own: a.own, source: a.current, scrapeTime: newest, holds: 1})
	}
	a.own.series = append(a.own.series, series)
	return a.request
}

// copyOwn copies the series that ownRequest has recorded, before their samples are removed from the request. The table
// keeps one copy, from which those samples are written. If any are postponed, a second copy is made for the log, where
// the next leader can find them.
func (a *admission) copyOwn() error {
	if a.own == nil { // the usual case: nothing is postponed or moved
		return nil
	}
	defer a.held.releaseRequest(a.request)
	slices.Sort(a.own.series)
	a.own.series = slices.Compact(a.own.series)
	parts, err := a.body.Parts(a.own.series, false, wire.Unbounded)
	if err != nil || len(parts) != 1 {
		return fmt.Errorf("copy %d series of a request into one body, got %d: %w", len(a.own.series), len(parts), err)
	}
	a.own.Body = parts[0].Body
	a.keepOwn(a.own)
	if !a.hasPostponed { // moved samples are written right away, so no later leader needs them
		return nil
	}
	if a.postponed, err = a.body.Parts(a.own.series, false, a.body.MaxStored); err != nil {
		return fmt.Errorf("copy %d series of a request for the log: %w", len(a.own.series), err)
	}
	return nil
}

// keepOwn keeps a copied request of the current source, and charges its memory until freeOwn frees it.
func (t *Table) keepOwn(own *Own) {
	t.own.requests = append(t.own.requests, own)
	t.chargeOwn(int64(len(own.Body)))
}

// chargeOwn adds bytes to the memory that the copied requests of the current source take, and to the totals of the
// table and the node. Negative bytes give memory back. It ignores the limit, because the memory is already allocated.
func (t *Table) chargeOwn(bytes int64) {
	t.memory.used.Add(bytes)
	t.charged = t.charged + bytes
	t.own.bytes = t.own.bytes + bytes
}

// postpone holds a stale marker or `up` = 0 of the request that is being admitted, until it is known whether the target
// was really down. It returns false if there is no memory, and the sample must then stay in its request.
func (a *admission) postpone(r *row, sc *scrape, s *inspected) bool {
	if a.memory.used.Load() >= a.memory.max.Load() {
		return false
	}
	return a.holdOwn(r, sc, s)
}

// holdOwn postpones a sample of the current source: it holds the sample, flags its scrape, and lists its series for
// settlePostponed. It reports whether the sample could be held. Unlike postpone, it does not check the memory limit
// first, because the sample may already be acknowledged. sc is nil if the table does not know the scrape.
func (a *admission) holdOwn(r *row, sc *scrape, s *inspected) bool {
	a.hasPostponed = true
	if sc != nil {
		sc.flags |= hasPostponed
	}
	if !r.has(isPostponed) { // a series is listed only once
		r.flags |= isPostponed
		a.Table.own.series = append(a.Table.own.series, postponedSeries{hash: r.hash})
	}
	return a.insertHeld(r, held{time: s.Time, request: a.ownRequest(s.series), series: uint32(s.series), kind: s.Kind})
}

// freeOwn frees the copies of the current source's requests whose postponed samples have all been written or dropped.
func (t *Table) freeOwn() {
	if len(t.own.requests) == 0 {
		return
	}
	isHeld := make(map[*Own]bool, len(t.own.requests))
	for i := range t.held.requests {
		if own := t.held.requests[i].own; own != nil {
			isHeld[own] = true
		}
	}
	t.own.requests = slices.DeleteFunc(t.own.requests, func(own *Own) bool {
		if !isHeld[own] {
			t.chargeOwn(-int64(len(own.Body)))
		}
		return !isHeld[own]
	})
}
