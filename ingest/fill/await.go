package fill

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// Another source's scrape cannot be filled once the current source's next scrape is in the log. So in some cases the
// inspected request waits briefly for the other source.

// Wait is a reason for a request to wait.
type Wait uint8

// The reasons to wait, from the strongest to the weakest.
const (
	NoWait Wait = iota
	// ForFormer means that the source that was current before a switchover has sent only a part of a scrape, and the
	// request would prevent the rest from being stored.
	ForFormer
	// ForCatchUp means that most scrapes in the request resume after a hole, and for at least one of them no standby
	// has sent the end of the hole yet. This happens if the current source has restarted while the standbys could not
	// send, and after all targets were down.
	ForCatchUp
	// ForScrape means that the request ends a hole in some target, and a standby that is up to date is about to send the
	// scrape for it.
	ForScrape
)

// Patience lists the reasons for which a request may still wait.
type Patience struct {
	Former                string // the source that was current before; empty: no request waits for it any more
	ForCatchUp, ForScrape bool
}

// Any scrape may take as long as Prometheus' default scrape_timeout. Longer scrapes are expected only after one has been
// seen, and only up to scrapeTimeoutMax, because the table reads the standby buffer that far ahead.
const (
	scrapeTimeout    = 10 * time.Second
	scrapeTimeoutMax = 30 * time.Second
)

// ShardSpread returns by how much a source's newest sample may be ahead of a scrape that it has yet to send. That
// scrape may have been slow, and then have waited for its request to fill up.
func (t *Table) ShardSpread() time.Duration { return t.spreadFor(t.longestScrape) }

// spreadFor is ShardSpread for scrapes that have recently taken the given milliseconds. The next may take a bit longer.
func (t *Table) spreadFor(took int64) time.Duration {
	return min(max(scrapeTimeout, time.Duration(took+took/4)*time.Millisecond), scrapeTimeoutMax) + t.Delay
}

// Awaited lists the scrapes of a request before which a standby's scrape is expected. With it, a request that waits
// with ForScrape need not be decoded again to learn whether its wait is over.
type Awaited []ownScrape

// JudgeWait returns the strongest reason for the inspected request to wait, among those that the patience allows. The
// list is for ForScrape only.
func (t *Table) JudgeWait(p Patience) (Wait, Awaited) {
	if p.Former != "" && t.awaitsFormer(p.Former) {
		// Just after a switchover, the former source's last scrape is incomplete.
		return ForFormer, nil
	}
	if !p.ForCatchUp && !p.ForScrape { // the request may not wait any longer
		return NoWait, nil
	}
	scrapes := t.inspectedScrapes()
	if p.ForCatchUp && t.awaitsCatchUp(scrapes) { // most targets resume after a hole, and the standbys lag
		return ForCatchUp, nil
	}
	if !p.ForScrape {
		return NoWait, nil
	}
	// A standby may be about to send the scrape for a single target's hole, or the one that contradicts a failure.
	if awaited := t.StillAwaited(append(scrapes, t.resumedScrapes()...)); len(awaited) > 0 {
		return ForScrape, awaited
	}
	return NoWait, nil
}

// StillAwaited returns the scrapes in list before which a standby's scrape is still expected. The request can stop
// waiting once the result is empty. list must come from this table, and is modified in place.
func (t *Table) StillAwaited(list Awaited) Awaited {
	return slices.DeleteFunc(list, func(id ownScrape) bool { return !t.expectsScrapeBefore(id) })
}

// awaitsCatchUp reports whether a request with these scrapes should wait for the standbys to catch up. It should if
// more than half of its targets resume after a hole, and a standby may still send the scrapes for one of these holes.
// Once the request is in the log, those scrapes could no longer be filled.
func (t *Table) awaitsCatchUp(scrapes []ownScrape) bool {
	var resumed, all int
	isExpected := false
	counted := make(map[*target]bool)
	for _, id := range scrapes {
		next, ok := t.findNextScrape(id)
		if !ok || counted[next.target] { // the scrape can show no hole, or its target is counted already
			continue
		}
		counted[next.target] = true
		all++
		if next.endsHole() {
			resumed++
			if !isExpected && next.own.verdict == open {
				// After its verdict, the hole before a scrape cannot be filled any more.
				isExpected = t.standbyMayYetSend(next.target, next.last.time, next.own.time)
			}
		}
	}
	return isExpected && 2*resumed > all
}

// expectsScrapeBefore reports whether a standby is about to send a scrape that affects a scrape of the current source,
// usually by filling the hole before it. The request should then wait briefly, because the fill must be written first.
func (t *Table) expectsScrapeBefore(id ownScrape) bool {
	g := &t.targets.list[id.target]
	if own := g.find(t.current, id.time); own != nil && own.state != good {
		// The request resumes series with their own times that this failed scrape has ended; see resumedScrapes. Their
		// markers are dropped only if the standby's next scrape contradicts the failure in time.
		isOpen := own.verdict == open && g.mayBeScrape(own)
		return isOpen && t.crossCheck(g, own) == undecided
	}
	next, ok := t.findNextScrape(id)
	if !ok || !next.endsHole() { // the usual case: there is no hole
		return false
	}
	if next.own.verdict != open { // another shard has brought the scrape already, so it is too late for a fill
		return false
	}
	isOnTime := func(p presence) bool {
		if p.source == t.current || p.hasRemoved { // only a standby that still has the target can help
			return false
		}
		// An overloaded standby skips scrapes too. Waiting for those would only make the current source fall behind.
		spread := t.spreadFor(max(p.took, int64(next.own.took))).Milliseconds()
		hasPassed := t.source(p.source).newestBuffered > id.time+spread
		hasScrapedLately := p.newest() >= id.time-2*g.interval()-t.Delay.Milliseconds()
		return !hasPassed && hasScrapedLately
	}
	return slices.ContainsFunc(g.sources, isOnTime) && t.standbyMayYetSend(g, next.last.time, id.time)
}

// inspectedScrapes returns the scrapes of the inspected request that appear to have succeeded, each once. These are the
// scrapes for which it has an ordinary value of a scraped series. Reports do not count, because a failed scrape has
// them too.
func (t *Table) inspectedScrapes() (list []ownScrape) {
	seen := make(map[ownScrape]bool)
	for i := range t.inspected {
		s := &t.inspected[i]
		r := &t.rows[s.row]
		id := ownScrape{r.target, s.Time}
		suggestsGoodScrape := r.has(isScraped) && !r.has(isReport) && s.Kind == wire.Scraped
		isRepeated := len(list) > 0 && list[len(list)-1] == id // as for most samples, which saves the lookup
		if suggestsGoodScrape && !isRepeated && !seen[id] {
			seen[id] = true
			list = append(list, id)
		}
	}
	return list
}

// nextScrape is a good scrape of the current source, with the last good one before it that is taken, or will be.
type nextScrape struct {
	target    *target
	own, last *scrape
}

// endsHole reports whether a scrape is missing between the current source's scrape and the last good one before it.
func (n nextScrape) endsHole() bool { return holes.IsHole(n.own.time-n.last.time, n.target.interval()) }

// findNextScrape returns the current source's scrape id together with the last good scrape before it that is in the log
// or will be, so that the caller can check for a hole between them. ok is false if the scrape is not good, is the first
// of its target, has no known interval, or may be any of several endpoints' scrapes.
func (t *Table) findNextScrape(id ownScrape) (next nextScrape, ok bool) {
	isKept := func(sc *scrape) bool {
		return isTakenAndGood(sc) || sc.source == t.current && isOpenAndGood(sc)
	}
	g := &t.targets.list[id.target]
	next = nextScrape{g, g.find(t.current, id.time), g.before(id.time, isKept)}
	isGoodScrape := next.own != nil && next.own.state == good && !g.sharesUp()
	return next, isGoodScrape && next.last != nil && g.step.interval() != 0
}

// standbyMayYetSend reports whether a standby may still send the scrapes for a hole in a target, and no standby has
// sent them yet. from and until are the times of the good scrapes around the hole.
func (t *Table) standbyMayYetSend(g *target, from, until int64) (isExpected bool) {
	// The last scrape that can be filled is less than one and a half intervals before the end of the hole. A failed scrape
	// of the current source needs the standby's next one.
	interval := g.interval()
	needed := until - interval - t.distanceBefore(interval)
	if own := g.before(until, isOf(t.current)); own != nil && own.verdict == open && own.state != good {
		needed = max(needed, own.time)
	}
	isHeard := false
	for i := range t.sources {
		source := sourceID(i + 1)
		newest := t.sources[i].newestBuffered
		if newest == never { // no request of this source has been buffered
			continue
		}
		isHeard = true                                    // even if that standby has taken over since
		if source == t.current || t.isUnrelated(source) { // only a standby that may be a replica can fill the hole
			continue
		}
		sc := g.after(needed+1, isOf(source))
		if sc != nil && (sc.state == failed || g.isWhole(sc)) { // this standby has sent all that it has for the hole
			return false
		}
		wasAlive := newest >= from-interval-t.Delay.Milliseconds()
		if wasAlive && !g.presenceOf(source).hasRemoved { // it was sending when the hole began, and still has the target
			isExpected = true
		}
	}
	return isExpected || !isHeard // after a restart of highlander, no standby has got through yet
}

// awaitsFormer reports whether the inspected request would overtake the rest of the former source's last scrape.
//
// An operator promotes b while a has sent two of its four shards. If b's next samples went first, a's other two shards
// would be out of order, and a histogram would mix both servers.
func (t *Table) awaitsFormer(name string) bool {
	former := t.sourceID(name)
	return slices.ContainsFunc(t.inspected, func(s inspected) bool { return t.expectsSampleOf(former, &t.rows[s.row]) })
}

// expectsSampleOf reports whether the former source probably still has a sample of this series on its way: the log has
// a part of that source's last scrape, and the series is in a shard that has not arrived. The new source's sample
// should then wait, or the missing sample would be out of order.
func (t *Table) expectsSampleOf(former sourceID, r *row) bool {
	g := t.targetOf(r)
	switch {
	case !r.has(isScraped), r.has(isReport): // only `up` and what the target exposes must come from one scrape
		return false
	case r.last == never: // the log does not know the series, so the former source may never have had it
		return false
	case r.last >= g.othersTakenUpTo: // the usual case: the series has reached the former source's last scrape
		return false
	case r.has(isEnded) && !g.lastIsOfFailure(r): // it has ended while its target was up, and will not come back
		return false
	}
	last := g.before(forever, func(sc *scrape) bool {
		if sc.source != former || sc.verdict != taken {
			return false
		}
		// A whole scrape without the series may be another endpoint's, and then says nothing about the one before it.
		mayBeOfOtherEndpoint := g.sharesUp() && sc.time > r.last && sc.state == good && g.isSurelyWhole(sc)
		return !mayBeOfOtherEndpoint
	})
	if last == nil || !t.isMissingFrom(r, last) { // there is no such scrape, or its sample has arrived
		return false
	}
	isLater := func(h *held) bool { return h.time > last.time && t.held.sourceOf(h) == former }
	if t.held.contains(r, forever, isLater) { // its shard sends in order, and is past that scrape
		return false
	}
	if last.state == good { // if all shards have sent their part, the scrape simply did not contain the series
		return !g.isSurelyWhole(last)
	}
	return r.isLiveBy(former) // a failed scrape has a stale marker for each series that has not ended before
}
