package fill

import "github.com/highlander-io/highlander/fsm/wire"

// A scrape of another source is of no use after the current source's next one. In two cases the inspected request is
// worth a short wait for it.

// AwaitsStandbys says whether most scrapes of the inspected request resume after a hole, and no standby has sent the end
// of that hole for one of them yet. That happens if the current source has restarted while the standbys could not send,
// and after all targets were down.
func (t *Table) AwaitsStandbys() bool {
	resumed, all, isOwed := 0, 0, false
	seen := make(map[uint32]struct{})
	for i := range t.inspected {
		s := &t.inspected[i]
		r := &t.rows[s.row]
		if _, isSeen := seen[r.target]; isSeen || !r.has(isScraped) || r.has(isReport) || s.Kind != wire.Scraped {
			continue
		}
		seen[r.target] = struct{}{}
		g := &t.targets.list[r.target]
		sc, last := g.find(t.current, s.Time), g.before(s.Time, isTakenAndGood)
		if sc == nil || last == nil || g.step.interval() == 0 {
			continue
		}
		if all++; isHole(s.Time-last.time, g.interval()) {
			resumed++
			isOwed = isOwed || sc.verdict == open && t.isOwed(g, last.time, s.Time)
		}
	}
	return isOwed && 2*resumed > all
}

// isOwed says whether a standby may yet send what a hole in a target needs, and none has done so.
func (t *Table) isOwed(g *target, from, until int64) (isOwed bool) {
	// The last scrape that can be filled is less than one and a half intervals before the end of the hole. A failed scrape
	// of the current source needs the standby's next one.
	interval := g.interval()
	needed := until - interval - t.distanceBefore(interval)
	if own := g.before(until, isOf(t.current)); own != nil && own.verdict == open && own.state != good {
		needed = max(needed, own.time)
	}
	isHeard := false
	for i, newest := range t.newest {
		source := sourceID(i + 1)
		if source == t.current || newest == never {
			continue
		}
		isHeard = true
		sc := g.after(needed+1, isOf(source))
		if sc != nil && (sc.state == failed || g.isWhole(sc)) {
			return false
		}
		wasAlive := newest >= from-interval-t.Delay.Milliseconds()
		isOwed = isOwed || wasAlive && !g.presenceOf(source).hasLeft
	}
	return isOwed || !isHeard
}

// AwaitsFormer says whether a source that was current before a switchover has sent only a part of a scrape, and the
// inspected request would keep the rest out.
func (t *Table) AwaitsFormer(name string) bool {
	former := t.sourceID(name)
	for i := range t.inspected {
		r := &t.rows[t.inspected[i].row]
		g := &t.targets.list[r.target]
		if r.last == never || r.last >= g.newestForeign || !r.has(isScraped) || r.has(isReport) {
			continue
		}
		if end := g.find(r.lastBy, r.last); r.has(isEnded) && (end == nil || end.state == good) {
			continue
		}
		last := g.before(forever, func(sc *scrape) bool { return sc.source == former && sc.verdict == taken })
		if last == nil || !t.lacks(r, last) {
			continue
		}
		hasMovedOn := t.held.contains(r, forever, func(h *held) bool { return h.time > last.time && t.held.sourceOf(h) == former })
		if !hasMovedOn && (last.state == good && !g.isSurelyWhole(last) || last.state != good && r.lastBy == former) {
			return true
		}
	}
	return false
}
