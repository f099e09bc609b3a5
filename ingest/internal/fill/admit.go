package fill

import (
	"slices"

	"github.com/highlander-io/highlander/fsm/wire"
)

// Inspect prepares a request of the current source for Admit. It says whether the request has anything but the next
// good samples of known series. Then the caller should show the table the standbys' requests up to the same time first.
func (t *Table) Inspect(b Body) (needsStandbys bool) {
	t.found = t.found[:0]
	for i := range b.Series {
		at := t.findRow(b, i)
		t.found = append(t.found, int32(at))
		if at < 0 || needsStandbys {
			continue
		}
		r, s := &t.rows[at], &b.Series[i]
		needsStandbys = s.HasStaleMarker() || !r.isLive() || isHole(s.Counts.MaxTime-r.last, int64(r.step.usual))
		if s.IsUp() && !needsStandbys {
			t.samples = b.AppendSamples(t.samples[:0], i)
			needsStandbys = slices.ContainsFunc(t.samples, func(s wire.Sample) bool { return s.Kind != wire.Scraped })
		}
	}
	return needsStandbys
}

// AwaitsStandbys says whether most series of the inspected request resume after a hole, and the standbys have not sent
// that hole's end for all of them yet. That happens if the current source has restarted while the standbys could not
// send. One such series is enough, because the shards of a standby come back one after another.
func (t *Table) AwaitsStandbys(b Body) bool {
	resumed, all, holeFrom := 0, 0, int64(forever)
	for i, at := range t.found {
		if at < 0 {
			continue
		}
		r, first := &t.rows[at], b.Series[i].Counts.MinTime
		interval := int64(r.step.usual)
		if !r.isLive() || !r.step.isRegular() || r.has(isAlert) || first >= b.Counts.MinTime+interval {
			continue // the last condition leaves out a later sample of the same series
		}
		all++
		if !isHole(first-r.last, interval) {
			continue
		}
		resumed++
		// The standby's last sample that can be filled is less than one and a half intervals before the first one here.
		// A standby whose last sample has ended the series owes nothing.
		if r.seen <= first-interval-t.distanceBefore(interval) && (!r.has(isSeenBad) || r.has(isUp)) {
			holeFrom = min(holeFrom, r.last-interval)
		}
	}
	if 2*resumed <= all || holeFrom == forever {
		return false
	}
	newest := slices.Max(t.newest)
	return newest == never || newest >= holeFrom-t.Delay.Milliseconds() // otherwise they were dead before the hole
}

// Admit decides about the request that was inspected last, which then counts as written to the log. It returns the fills
// that must be committed before the request, and the number of the request's samples that Parts now leaves out. Without
// isFilling, it only keeps the request behind earlier fills. The list is valid until the next call of the table.
func (t *Table) Admit(b Body, isFilling bool) (fills []Fill, leftOut uint64) {
	t.fills = t.fills[:0]
	a := admission{Table: t, body: b, isFilling: isFilling}
	for i, at := range t.found {
		if at < 0 {
			t.noteUntracked(b, i)
			continue
		}
		t.samples, t.kept = b.AppendSamples(t.samples[:0], i), t.kept[:0]
		for _, s := range t.samples {
			if a.admitSample(&t.rows[at], s) {
				t.kept = append(t.kept, s.Time)
			}
		}
		if len(t.kept) < len(t.samples) {
			leftOut += uint64(len(t.samples) - len(t.kept))
			slices.Sort(t.kept)
			b.KeepOnly(i, t.kept)
		}
	}
	t.noteClock(b)
	return t.fills, leftOut
}

func (t *Table) noteClock(b Body) {
	if newest, isBelieved := b.Counts.BelievedTime(b.Believed); isBelieved && b.Counts.Samples() > 0 {
		t.clock = max(t.clock, newest)
	}
}

// noteUntracked notes that the log has a series without a row, so that no older sample is filled once it has one.
func (t *Table) noteUntracked(b Body, i int) {
	if s := &b.Series[i]; isTracked(s) {
		t.unknownUpTo = max(t.unknownUpTo, min(s.Counts.MaxTime, b.Believed))
	}
}

// admission is one call of Admit.
type admission struct {
	*Table
	body      Body
	isFilling bool
	rounds    map[*row]int        // number of fills of each series that has some
	scrapes   map[scrape]struct{} // the good scrapes in the body; nil until it is needed
}

type scrape struct {
	target uint32
	time   int64
}

// admitSample says whether a sample of the current source is written.
func (a *admission) admitSample(r *row, s wire.Sample) bool {
	if s.Time > a.body.Believed || s.Time <= never {
		return true
	}
	isMarker := s.Kind == wire.StaleMarker
	a.noteScrape(r, a.current, s)
	if !isMarker {
		r.flags = r.flags&^isWithdrawn | isOfCurrent
	}
	switch {
	case s.Time <= r.floor && (!isMarker || s.Time <= r.last):
		return false
	case s.Time <= r.last:
		return true
	case s.Kind != wire.Scraped && a.isFilling && a.isFalse(r, s):
		r.set(isWithdrawn, isMarker)
		return false
	}
	if r.held != 0 {
		a.fillBefore(r, s.Time)
	}
	if isMarker && r.has(isEnded) && r.lastBy != a.current {
		return false // a standby's marker has ended the series
	}
	if interval := int64(r.step.usual); r.has(isUp) && r.isLive() && r.step.isConfirmed() && !isMarker {
		a.missed += uint64(max(0, (s.Time-r.last+interval/4)/interval-1))
	}
	a.noteLogged(r, a.current, s)
	for r.held != 0 && a.isCovered(r, a.held.oldest(r).time, a.held.oldest(r).kind) {
		a.held.removeOldest(r)
	}
	return true
}

// fillBefore decides about the held samples before the current source's next sample.
func (a *admission) fillBefore(r *row, next int64) {
	for r.held != 0 && a.held.oldest(r).time < next {
		if !a.releaseOldest(r, next, a.rounds[r]) {
			continue
		}
		if a.rounds == nil {
			a.rounds = make(map[*row]int)
		}
		a.rounds[r]++
	}
}

// isFalse says whether a stale marker or `up` = 0 of the current source contradicts a standby that scrapes the series.
func (a *admission) isFalse(r *row, s wire.Sample) bool {
	if r.has(isAlert) || s.Kind == wire.StaleMarker && a.isGoodScrape(scrape{r.target, s.Time}) {
		return false // the target itself no longer has the series
	}
	interval := a.intervalOf(r)
	near := interval * 6 / 10
	isGood := func(h *held) bool { return h.kind == wire.Scraped && h.time >= s.Time-near }
	if a.held.contains(r, s.Time+near, isGood) {
		return true
	}
	// The standby's sample for this scrape may not have come yet. Then its last one counts.
	age := s.Time - r.seen
	return !r.has(isSeenBad) && age >= -near && !isHole(age-a.Delay.Milliseconds(), interval)
}

// isGoodScrape says whether the current source is known to have `up` = 1 for a scrape.
func (a *admission) isGoodScrape(s scrape) bool {
	g := &a.targets.list[s.target]
	if !g.hasUp {
		return false
	}
	if a.scrapes == nil {
		a.scrapes = make(map[scrape]struct{})
		for i, at := range a.found {
			if at < 0 || !a.rows[at].has(isUp) {
				continue
			}
			for _, up := range a.body.AppendSamples(nil, i) {
				if up.Kind == wire.Scraped {
					a.scrapes[scrape{a.rows[at].target, up.Time}] = struct{}{}
				}
			}
		}
	}
	_, isInBody := a.scrapes[s]
	return isInBody || g.scrapesOf(a.current).good == s.time
}

// noteLogged notes the newest sample of a series in the log.
func (t *Table) noteLogged(r *row, from sourceID, s wire.Sample) {
	if from == r.lastBy && r.isLive() && s.Kind != wire.StaleMarker {
		t.noteStep(r, s.Time-r.last)
	}
	r.last, r.lastBy = s.Time, from
	r.set(isEnded, s.Kind == wire.StaleMarker)
}

// noteFilled is noteLogged for a fill.
func (t *Table) noteFilled(r *row, from sourceID, s wire.Sample) {
	t.noteLogged(r, from, s)
	switch {
	case s.Kind == wire.StaleMarker:
		r.floor = max(r.floor, s.Time)
	case r.step.isConfirmed():
		r.floor = s.Time + t.distanceBefore(int64(r.step.usual)) - 1
	default: // an interval that is guessed too long would cost good samples
		r.floor = s.Time + t.distanceBefore(min(t.intervalOf(r), t.targets.list[r.target].step)) - 1
	}
}

// Origin says how a batch came into the log.
type Origin uint8

// The origins of a batch.
const (
	FromCurrent      Origin = iota // the current source has sent it
	FromEarlierEpoch               // a source has sent it that was current then
	FromFill
)

// Replay shows the table a batch that is in the log already.
func (t *Table) Replay(b Body, source string, origin Origin) {
	from := t.sourceID(source)
	for i := range b.Series {
		at := t.findRow(b, i)
		if at < 0 {
			t.noteUntracked(b, i)
			continue
		}
		r := &t.rows[at]
		t.samples = b.AppendSamples(t.samples[:0], i)
		for _, s := range t.samples {
			if s.Time > b.Believed || s.Time <= r.last {
				continue
			}
			t.noteScrape(r, from, s)
			if origin == FromFill {
				t.noteFilled(r, from, s)
				continue
			}
			t.noteLogged(r, from, s)
			if origin == FromCurrent {
				r.flags |= isOfCurrent
			}
		}
	}
	if origin == FromCurrent {
		t.noteClock(b)
	}
}
