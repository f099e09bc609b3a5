package fill

import (
	"slices"
	"sync"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// inspected is a sample of the request that is on its way into the log.
type inspected struct {
	wire.Reading
	row, series int32
	handling    handling
}

// inspectedLists serves all tables, of which few admit a request at the same time.
var inspectedLists = sync.Pool{New: func() any { return new(make([]inspected, 0, 2048)) }}

func (t *Table) freeInspected() {
	*t.pooled = t.inspected
	inspectedLists.Put(t.pooled)
	t.inspected, t.pooled = nil, nil
}

type handling uint8

const (
	stays handling = iota
	isLeftOut
	isMoved // it is written before the request, among the fills
)

// Inspect prepares a request of the current source for Admit, and records what it says about its scrapes. It says whether
// the request has anything but the next good samples of known series. Then the caller should show the table the standbys'
// requests up to the same time first.
func (t *Table) Inspect(b Body) (needsStandbys bool) {
	if t.inspected == nil {
		t.pooled = inspectedLists.Get().(*[]inspected)
		t.inspected = *t.pooled
	}
	t.inspected = t.inspected[:0]
	t.findTargets(b)
	looksForAddresses := t.looksForAddresses()
	for i := range b.Series {
		at := t.findRow(b, i)
		if at < 0 {
			t.recordUntracked(b, i)
			continue
		}
		r := &t.rows[at]
		t.readings = b.AppendReadings(t.readings[:0], i)
		for _, s := range t.readings {
			t.inspected = append(t.inspected, inspected{Reading: s, row: int32(at), series: int32(i)})
			if s.Time > b.Believed || s.Time <= never {
				continue
			}
			if looksForAddresses {
				t.detectSplitScrape(r, t.current, s.Time)
			}
			if t.recordScrape(r, t.current, s); r.has(isCounter) && s.Kind == wire.Scraped {
				t.compareValues(r, t.current, s)
				if r.has(mayBeGauge) && r.hasValueOf(t.current) && s.Time > r.last && s.Value < r.value {
					r.recordSeenFall(r.value, s.Value) // before the hole that this sample ends is judged
				}
			}
			isNext := s.Kind == wire.Scraped && r.isLive() && r.lastBy == t.current && !holes.IsHole(s.Time-r.last, t.intervalOf(r)) &&
				r.last >= t.targetOf(r).newestOfOthers
			needsStandbys = needsStandbys || !isNext
		}
	}
	return needsStandbys || t.hasAddresses
}

func (t *Table) intervalOf(r *row) int64 {
	if r.has(hasOwnTimes) {
		return int64(r.step) * 100
	}
	return t.targetOf(r).step.interval()
}

// Admitted is the result of Admit.
type Admitted struct {
	Fills []Fill // they must be committed before the request. The list is valid until the next call of the table
	// The request's samples that Parts now leaves out: those that are deduplicated or postponed, and those among Fills.
	LeftOut, Moved uint64
	// Postponed has the series with postponed samples. A table that is built from the log can get them by Postpone.
	Postponed []wire.Part
	IsCut     bool // the bodies of the request's batches must be built again
}

// Admit decides about the request that was inspected last, which then counts as written to the log. Without isFilling,
// it only keeps the request behind earlier fills. After an error the table must be built again.
func (t *Table) Admit(b Body, isFilling bool) (result Admitted, err error) {
	defer t.freeInspected()
	t.beginFills()
	if t.own.hasEvidence {
		t.settlePostponed()
	}
	a := admission{Table: t, body: b, isFilling: isFilling}
	isChanged := false
	for a.at = range t.inspected {
		if s := &t.inspected[a.at]; !a.admitSample(&t.rows[s.row], s) {
			s.handling, isChanged = isLeftOut, true
		}
	}
	if err := a.copyOwn(); err != nil {
		return result, err
	}
	if isChanged || a.own != nil {
		result = t.cutRequest(b)
	}
	t.advanceClock(b)
	result.Postponed = a.postponed
	result.Fills, result.IsCut = t.fills, isChanged || a.own != nil
	return result, nil
}

// cutRequest tells the body which of its samples stay.
func (t *Table) cutRequest(b Body) (result Admitted) {
	for rest := t.inspected; len(rest) > 0; {
		n := 0
		for t.kept = t.kept[:0]; n < len(rest) && rest[n].series == rest[0].series; n++ {
			switch rest[n].handling {
			case stays:
				t.kept = append(t.kept, rest[n].Time)
			case isLeftOut:
				result.LeftOut++
			case isMoved:
				result.Moved++
			}
		}
		if len(t.kept) < n {
			slices.Sort(t.kept)
			b.KeepOnly(int(rest[0].series), t.kept)
		}
		rest = rest[n:]
	}
	return result
}

func (t *Table) advanceClock(b Body) {
	if newest, isBelieved := b.Counts.BelievedTime(b.Believed); isBelieved && b.Counts.Samples() > 0 {
		if t.clock == never {
			t.since = max(t.since, newest)
		}
		t.clock = max(t.clock, newest)
		if t.current != 0 {
			t.recordRequest(t.current, newest, newest)
		}
	}
}

// recordUntracked records that the log has a series without a row, so that no older sample is filled once it has one.
func (t *Table) recordUntracked(b Body, i int) {
	if s := &b.Series[i]; isTracked(s) {
		t.unknownUpTo = max(t.unknownUpTo, min(s.Counts.MaxTime, b.Believed))
	}
}

// admission is one call of Admit.
type admission struct {
	*Table
	body      Body
	isFilling bool
	at        int // position in inspected

	own          *Own // the request, once a sample of it is postponed or moved
	request      uint32
	hasPostponed bool
	postponed    []wire.Part // see Admitted
}

// admitSample says whether a sample of the current source stays in its request.
func (a *admission) admitSample(r *row, s *inspected) bool {
	if s.Time > a.body.Believed || s.Time <= never {
		return true
	}
	g := a.targetOf(r)
	var sc *scrape
	if r.has(isScraped) {
		if sc = g.find(a.current, s.Time); sc != nil {
			sc.flags |= isReal // a standby's request may have shown that since Inspect
		}
	}
	if s.Kind != wire.StaleMarker {
		r.flags = r.flags&^isOnlyOfStandby | isOfCurrent
	}
	a.recordMetricOfCurrent(r, s.Sample)
	a.joinIfShared(r, a.current)
	if a.hasAddresses {
		return a.admitBesideAddresses(r, s)
	}
	upTo := s.Time
	switch {
	case sc == nil || sc.verdict != open:
	case sc.state == unknown:
		if a.isFilling && a.endsHoleAsReport(r, sc, s) {
			a.judgeBeforeReport(g, sc)
		}
	case !a.isFilling:
		a.judgeWithoutStandbys(g, sc)
	case !a.mayHaveUnseenScrapes(r, sc):
		a.judgeCurrent(g, sc)
	}
	switch isBad := s.Kind != wire.Scraped; {
	case sc == nil:
	case isBad && sc.verdict == open && sc.state != good:
		if a.isFilling && s.Time > r.last && a.needsEvidence(g, sc) && a.postpone(r, sc, s) {
			return false
		}
		sc.flags |= hasMarker
	case s.Kind == wire.StaleMarker && sc.state == failed && g.leavesOpen(r, a.current):
	case s.Kind == wire.StaleMarker && r.has(isBucket) && g.bucketsDiffer(s.Time): // no fill will follow
	case isBad && sc.verdict == skipped && sc.state != good:
		if sc.state == unknown || s.Kind == wire.StaleMarker && s.Time > r.last { // the series may have ended all the same
			a.postpone(r, sc, s)
		}
		return false
	case sc.verdict == skipped && sc.state == good && (isBad || !g.isTooSoon(r, sc)):
		upTo = a.replacedUntil(g, sc)
	}
	if r.held != 0 {
		a.applyHeld(r, upTo, &s.Reading, a)
	}
	if sc == nil {
		if first := g.find(a.current, s.Time); first != nil && r.last == never && !r.has(hasOwnTimes) { // it has come before its `up`
			g.count(first, r, s.Kind)
		}
		return a.followsLog(r, g, s.Reading)
	}
	if s.Time > r.last || sc.verdict == skipped {
		g.count(sc, r, s.Kind)
	}
	return (sc.verdict != skipped || s.Kind == wire.StaleMarker || a.needsSkippedScrape(r, sc)) && a.followsLog(r, g, s.Reading)
}

// endsHoleAsReport says whether a sample is a scrape_… one that follows a hole, for which its series has held samples.
func (t *Table) endsHoleAsReport(r *row, own *scrape, s *inspected) bool {
	followsHole := r.isLive() && holes.IsHole(s.Time-r.last, t.intervalOf(r))
	return r.has(isReport) && s.Kind == wire.Scraped && r.held != 0 && followsHole && !t.mayHaveUnseenScrapes(r, own)
}

// judgeBeforeReport judges the scrapes in the hole that a scrape of the current source ends, of which only reports have
// come. Their series cannot wait for the shard that says whether it is good. That matters only for scrapes close to it.
func (t *Table) judgeBeforeReport(g *target, own *scrape) {
	own.state = good
	t.judgeBefore(g, own.time-t.distanceBefore(g.interval())+1)
	own.state = unknown
}

// needsSkippedScrape says whether a series may need its sample of a scrape that is skipped, because another source has lost one.
// Such a scrape begins no series that later scrapes lack.
func (t *Table) needsSkippedScrape(r *row, own *scrape) bool {
	g := t.targetOf(r)
	if lacked := g.after(r.last+1, isTakenAndGood); lacked != nil && r.isLive() {
		return lacked.source != t.current && !g.isTooSoon(r, own)
	}
	return !r.isLive() && own.time >= g.newestOfOthers
}

// isTooSoon says whether a scrape is so close to the newest sample of a series that it can stand for no later one.
func (g *target) isTooSoon(r *row, sc *scrape) bool {
	return r.isLive() && holes.IsSameRound(sc.time-r.last, g.interval())
}

// replacedUntil returns the time before which other sources' scrapes stand for one of the current source that is skipped.
func (t *Table) replacedUntil(g *target, own *scrape) int64 {
	end := max(own.time, g.newestOfOthers+1)
	if next := g.after(own.time+1, func(sc *scrape) bool { return sc.source == t.current && sc.verdict == taken }); next != nil {
		return min(end, next.time)
	}
	return end
}

// mayHaveUnseenScrapes says whether something is not known of the current source's scrapes before one, and a series is no
// evidence for that time: it has begun since, and its shard may have had no series of the target before.
func (t *Table) mayHaveUnseenScrapes(r *row, own *scrape) bool {
	g := t.targetOf(r)
	last := g.before(own.time, isTaken)
	if last == nil {
		return t.hasSeriesAheadOfUp(g, own)
	}
	if last.state != good || r.isLive() && r.last <= last.time || t.isSuperseded(g, own) {
		return false
	}
	began := own.time
	if end := g.find(r.lastBy, r.last); r.isLive() || end != nil && end.state != good { // or it ended with its whole target
		began = min(began, r.last)
	}
	if r.held != 0 {
		began = min(began, t.held.oldest(r).time)
	}
	for at := last.time; at < began; {
		next := g.after(at+1, isOf(t.current))
		if next == nil || holes.IsHole(min(began, next.time)-at, g.interval()) || next.time < began && next.state == unknown && !next.has(hasPostponed|hasMarker) {
			return true
		}
		at = next.time
	}
	return false
}

// hasSeriesAheadOfUp says whether the current source has sent samples of a new target from before a scrape, but no `up`
// yet. The shard of `up` will show to which scrapes they belong.
func (t *Table) hasSeriesAheadOfUp(g *target, own *scrape) bool {
	isUnplaced := func(sc scrape) bool { return sc.source == t.current && !sc.has(isReal) }
	return g.presenceOf(t.current).newest() == never && slices.ContainsFunc(g.scrapes[:g.search(own.time)], isUnplaced)
}

// judgeWithoutStandbys is judgeCurrent for a group that gets no fills at the moment.
func (t *Table) judgeWithoutStandbys(g *target, sc *scrape) {
	if sc.verdict = skipped; !t.isSuperseded(g, sc) {
		t.take(g, sc, false)
	}
}

// needsEvidence says whether a standby may contradict a scrape of the current source, or may have a fill before it.
func (t *Table) needsEvidence(g *target, own *scrape) bool {
	last := g.before(own.time, func(sc *scrape) bool { return sc.verdict == taken || sc.verdict == open && sc.state == good })
	return !own.has(hasMarker) && last != nil && last.verdict == open || t.crossCheck(g, own) != uncontradicted
}

// followsLog says whether a sample of the current source may follow the newest one of its series, and records it if so.
func (a *admission) followsLog(r *row, g *target, s wire.Reading) bool {
	switch {
	case r.lastBy == a.current && s.Time <= r.last:
		// It is a retry, or the source's own disorder. That is for the storage to judge, unless a fill lies in between.
		return s.Time > g.newestOfOthers || s.Time == r.last
	case r.hasValueOf(a.current) || r.last == never:
	case r.lastBy == a.current:
		if a.wouldFall(r, a.current, s) && a.isDisordered(g, s.Time) { // otherwise the target has restarted
			return false
		}
	case s.Time <= r.last, s.Kind == wire.StaleMarker && r.has(isEnded), a.wouldFall(r, a.current, s):
		return false
	case s.Kind == wire.Scraped && r.has(isScraped):
		if last := g.find(r.lastBy, r.last); last != nil && s.Time <= a.coveredUntil(g, last) {
			return false
		}
	}
	if r.has(isUp) && r.isLive() && g.step.isConfirmed() && s.Kind != wire.StaleMarker {
		a.missed += uint64(max(0, (s.Time-r.last+g.interval()/4)/g.interval()-1))
	}
	r.recordLogged(g, a.current, s)
	g.newestOwn = max(g.newestOwn, s.Time)
	for r.held != 0 && a.held.sourceOf(a.held.oldest(r)) != a.current && a.isCovered(r, a.held.oldest(r).reading().Sample) {
		a.settle(r, drop(logIsNear), nil)
	}
	return true
}

// moveEarlierSamples makes fills of the samples that a series has in the admitted request so far. The next fill must
// follow them, and is committed before the request.
func (a *admission) moveEarlierSamples(r *row) {
	if r.lastBy != a.current || r.last < a.body.Counts.MinTime {
		return
	}
	for i := range a.inspected[:a.at] {
		if s := &a.inspected[i]; s.row == a.inspected[a.at].row && s.handling == stays && s.Time <= a.body.Believed {
			s.handling = isMoved
			a.addFill(r, a.ownRequest(s.series), uint32(s.series), s.Time)
		}
	}
}

// recordLogged records the newest sample of a series in the log.
func (r *row) recordLogged(g *target, from sourceID, s wire.Reading) {
	if s.Kind != wire.StaleMarker {
		if from == r.lastBy && r.has(hasOwnTimes) && r.isLive() {
			r.setStep(s.Time - r.last)
		}
		if s.Value < r.value && r.has(isCounter) {
			if r.hasValueOf(from) {
				r.recordFall(r.value, s.Value)
				g.recordReset(r.last, s.Time) // a new table learns it only here
			}
			resetFrom := g.resetFrom(r.last, s.Time)
			if r.has(isScraped) && (g.resetLogged < resetFrom && resetFrom != forever || g.resetLogged < s.Time-skewMax) {
				g.resetLogged = s.Time
			}
		}
		if r.distrustFor > 0 && s.Value >= r.value {
			r.distrustFor--
		}
		r.value = s.Value
	}
	r.set(followsHole, !r.isLive() || holes.IsHole(s.Time-r.last, max(int64(g.step.usual), int64(r.step)*100)))
	r.set(hasOthersValue, s.Kind == wire.StaleMarker && !r.hasValueOf(from))
	r.last, r.lastBy = s.Time, from
	r.set(isFilled, false)
	r.set(isEnded, s.Kind == wire.StaleMarker)
}

func (r *row) setStep(distance int64) { r.step = uint16(min(distance, stepMax) / 100) }
