package fill

import (
	"iter"
	"slices"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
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

// JudgeWait returns the strongest reason for the inspected request to wait, among those that the patience allows.
func (t *Table) JudgeWait(p Patience) Wait {
	switch {
	case p.Former != "" && t.awaitsFormer(p.Former):
		return ForFormer
	case p.ForCatchUp && t.awaitsCatchUp():
		return ForCatchUp
	case p.ForScrape && t.expectsScrape():
		return ForScrape
	}
	return NoWait
}

// awaitsCatchUp reports whether ForCatchUp applies to the inspected request.
func (t *Table) awaitsCatchUp() bool {
	var resumed, all int
	isExpected := false
	counted := make(map[*target]bool)
	for next := range t.nextScrapes() {
		if counted[next.target] {
			continue
		}
		counted[next.target] = true
		all++
		if holes.IsHole(next.own.time-next.last.time, next.target.interval()) {
			resumed++
			if !isExpected && next.own.verdict == open {
				isExpected = t.standbyMayYetSend(next.target, next.last.time, next.own.time)
			}
		}
	}
	return isExpected && 2*resumed > all
}

// expectsScrape reports whether ForScrape applies to the inspected request.
func (t *Table) expectsScrape() bool {
	for next := range t.nextScrapes() {
		g := next.target
		own := next.own
		if own.verdict != open || !holes.IsHole(own.time-next.last.time, g.interval()) {
			continue
		}
		isOnTime := func(p presence) bool {
			return p.source != t.current && !p.hasLeft && p.newest() >= own.time-2*g.interval()-t.Delay.Milliseconds()
		}
		if slices.ContainsFunc(g.sources, isOnTime) && t.standbyMayYetSend(g, next.last.time, own.time) {
			return true
		}
	}
	return false
}

// nextScrape is a good scrape of the inspected request, with the last good one before it that is taken, or will be.
type nextScrape struct {
	target    *target
	own, last *scrape
}

// nextScrapes yields each good scrape in the inspected request.
func (t *Table) nextScrapes() iter.Seq[nextScrape] {
	return func(yield func(nextScrape) bool) {
		type key struct {
			target uint32
			time   int64
		}
		seen := make(map[key]bool)
		isKept := func(sc *scrape) bool {
			return isTakenAndGood(sc) || sc.source == t.current && isOpenAndGood(sc)
		}
		for i := range t.inspected {
			s := &t.inspected[i]
			r := &t.rows[s.row]
			suggestsGoodScrape := r.has(isScraped) && !r.has(isReport) && s.Kind == wire.Scraped
			if !suggestsGoodScrape || seen[key{r.target, s.Time}] {
				continue
			}
			seen[key{r.target, s.Time}] = true
			g := t.targetOf(r)
			next := nextScrape{g, g.find(t.current, s.Time), g.before(s.Time, isKept)}
			isGoodScrape := next.own != nil && next.own.state == good
			if !isGoodScrape || next.last == nil || g.step.interval() == 0 {
				continue
			}
			if !yield(next) {
				return
			}
		}
	}
}

// standbyMayYetSend reports whether a standby may still send the scrapes for a hole in a target, and no standby has
// sent them yet.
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
		newest := t.sources[i].buffered
		if newest == never {
			continue
		}
		isHeard = true // even if that standby has taken over since
		if source == t.current || t.isUnrelated(source) {
			continue
		}
		sc := g.after(needed+1, isOf(source))
		if sc != nil && (sc.state == failed || g.isWhole(sc)) {
			return false
		}
		wasAlive := newest >= from-interval-t.Delay.Milliseconds()
		if wasAlive && !g.presenceOf(source).hasLeft {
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

func (t *Table) expectsSampleOf(former sourceID, r *row) bool {
	g := t.targetOf(r)
	if !r.has(isScraped) || r.has(isReport) {
		return false
	}
	if r.last == never || r.last >= g.newestOfOthers {
		return false
	}
	end := g.find(r.lastBy, r.last)
	endedWithTarget := end != nil && end.state != good
	if r.has(isEnded) && !endedWithTarget { // it will not come back
		return false
	}
	last := g.before(forever, func(sc *scrape) bool { return sc.source == former && sc.verdict == taken })
	if last == nil || !t.lacks(r, last) {
		return false
	}
	isLater := func(h *held) bool { return h.time > last.time && t.held.sourceOf(h) == former }
	if t.held.contains(r, forever, isLater) { // its shard is past that scrape
		return false
	}
	if last.state == good {
		return !g.isSurelyWhole(last)
	}
	return r.lastBy == former // a failed scrape has a stale marker for each series that its source had
}
