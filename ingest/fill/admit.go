package fill

import (
	"slices"
	"sync"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// inspected is a sample of the request that is on its way into the log.
type inspected struct {
	wire.Reading
	row, series int32
	handling    handling
}

// inspectedLists is shared by all tables, because few of them admit a request at the same time.
var inspectedLists = sync.Pool{New: func() any { return new(make([]inspected, 0, 2048)) }}

// freeInspected returns the list that Inspect has built to the pool.
func (t *Table) freeInspected() {
	*t.pooled = t.inspected
	inspectedLists.Put(t.pooled)
	t.inspected = nil
	t.pooled = nil
}

// handling says what becomes of a sample of the current source.
type handling uint8

const (
	stays handling = iota
	isLeftOut
	isMoved // it is written before the request, among the fills
)

// Inspect prepares a request of the current source for Admit, and records what the request shows about its scrapes. It
// reports whether the request contains anything but the next good samples of known series. If so, the caller should
// first pass the standbys' requests up to the same time to Hold.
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
		if at < 0 { // the series is invalid or empty, or there is no memory for its row
			t.recordUntracked(b, i)
			continue
		}
		r := &t.rows[at]
		t.readings = b.AppendReadings(t.readings[:0], i)
		for _, s := range t.readings {
			t.inspected = append(t.inspected, inspected{Reading: s, row: int32(at), series: int32(i)})
			if s.Time > b.Believed || s.Time <= never { // the table learns nothing from an implausible timestamp
				continue
			}
			if looksForAddresses { // a server without a name may also send through another proxy
				t.detectSplitScrape(r, t.current, s.Time)
			}
			t.recordScrape(r, t.current, s)
			if r.has(isCounter) && s.Kind == wire.Scraped {
				t.inspectCounter(r, s)
			}
			needsStandbys = needsStandbys || !t.simplyContinues(r, s)
		}
	}
	return needsStandbys || t.hasSeveralAddresses // the other address may have earlier samples
}

// inspectCounter learns from a counter sample of the current source whether the target was reset, and whether the
// clocks disagree. If the series only has a counter-like name such as `…_count` (mayBeGauge), and has fallen since the
// same source's previous value, it also checks whether the series is really a gauge.
func (t *Table) inspectCounter(r *row, s wire.Reading) {
	if !r.has(mayBeGauge) { // a real counter would reveal a wrong clock; see fallsAsGauge
		t.targetOf(r).hasCounter = true
	}
	t.compareValues(r, t.current, s)
	// If this sample shows that a `…_count` is a gauge, that must be known before the hole before the sample is judged.
	hasFallen := s.Time > r.last && s.Value < r.value
	if hasFallen && r.has(mayBeGauge) && r.hasValueOf(t.current) {
		r.recordSeenFall(r.value, s.Value)
	}
}

// simplyContinues reports whether a sample of the current source directly follows the previous one, as nearly all do:
// there is no failure, no hole, and no other source's scrape of the target in between. Such a sample can be admitted
// without reading the standbys' requests.
func (t *Table) simplyContinues(r *row, s wire.Reading) bool {
	if s.Kind != wire.Scraped || !r.isLiveBy(t.current) {
		return false
	}
	return !holes.IsHole(s.Time-r.last, t.targetOf(r).intervalOf(r)) && r.last >= t.targetOf(r).othersTakenUpTo
}

// intervalOf returns the interval of a series in milliseconds, or 0 if it is not known. A series with its own times has
// its own interval, which r.step holds in tenths of a second. Any other series has its target's.
func (g *target) intervalOf(r *row) int64 {
	if r.has(hasOwnTimes) {
		return int64(r.step) * 100
	}
	return g.intervalOfScraped(r)
}

// Admitted is the result of Admit.
type Admitted struct {
	Fills []Fill // they must be committed before the request. The list is valid until the next call of the table
	// LeftOut and Moved count the samples that the request's Parts now omits. LeftOut counts the deduplicated and
	// postponed samples, and Moved counts the samples that are in Fills.
	LeftOut, Moved uint64
	// Postponed has the series with postponed samples. A table that is built from the log can get them by Postpone.
	Postponed []wire.Part
	IsCut     bool // the bodies of the request's batches must be built again
}

// Admit decides which samples of the last inspected request are written, and from then on treats the request as written
// to the log. If isFilling is false, it only keeps the request in order after earlier fills. After an error the table
// must be rebuilt.
func (t *Table) Admit(b Body, isFilling bool) (result Admitted, err error) {
	defer t.freeInspected()
	t.beginFills()
	if t.own.hasEvidence { // a standby's scrape or an `up` has come for which postponed samples were waiting
		t.settlePostponed()
	}
	a := admission{Table: t, body: b, isFilling: isFilling}
	isChanged := false
	for a.at = range t.inspected {
		s := &t.inspected[a.at]
		isKept := a.admitSample(&t.rows[s.row], s)
		if !isKept { // if a fill replaces it, that fill must not be abandoned
			t.recordExchange(&t.rows[s.row])
			s.handling = isLeftOut
			isChanged = true
		}
	}
	if err := a.copyOwn(); err != nil {
		return result, err
	}
	if isChanged || a.own != nil { // some samples were left out, postponed or moved to the fills
		result = t.cutRequest(b)
	}
	t.advanceClock(b)
	result.Postponed = a.postponed
	result.Fills = t.fills
	result.IsCut = isChanged || a.own != nil
	return result, nil
}

// cutRequest removes the samples from the body that Admit has left out or moved to the fills, and counts both kinds. It
// relies on the samples of one series being adjacent in t.inspected.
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
		if len(t.kept) < n { // the series has lost samples
			slices.Sort(t.kept)
			b.KeepOnly(int(rest[0].series), t.kept)
		}
		rest = rest[n:]
	}
	return result
}

// advanceClock moves the table's clock forward to the time that a request of the current source has reached. It ignores
// a request whose timestamps are all implausibly far in the future.
func (t *Table) advanceClock(b Body) {
	if newest, isBelieved := b.Reached(); isBelieved && b.Counts.Samples() > 0 {
		if t.clock == never { // the first request since the table was built, or since a switchover
			t.currentSince = max(t.currentSince, newest)
		}
		t.clock = max(t.clock, newest)
		if t.current != 0 { // the table may have had no ID left for it
			t.recordRequest(t.current, newest, newest)
		}
	}
}

// recordUntracked handles series i of a body that goes into the log although the table had no memory for its row. It
// raises unknownUpTo, the newest time that the log may have for any series unknown to the table. If the series gets a
// row later, no older sample is then filled, which would be out of order.
func (t *Table) recordUntracked(b Body, i int) {
	if s := &b.Series[i]; isTracked(s) {
		t.unknownUpTo = max(t.unknownUpTo, min(s.Counts.MaxTime, b.Believed))
	}
}

// admission holds the state of one call of Admit.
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

// Origin describes how a batch got into the log.
type Origin uint8

// The origins of a batch.
const (
	FromCurrent      Origin = iota // the current source has sent it
	FromEarlierEpoch               // an earlier current source has sent it
	FromFill
)

// Replay updates the table with a batch that is already in the log. This is how a new table learns what Admit and
// Release would have recorded: the newest sample of each series, and which scrapes are taken. It makes no fills.
func (t *Table) Replay(b Body, source string, origin Origin) {
	from := t.sourceID(source)
	if newest, isBelieved := b.Reached(); isBelieved && !t.hasReplayed && b.Counts.Samples() > 0 {
		// The table knows the log from its first batch on. The time that New got may be later, if a node's clock was
		// ahead.
		t.hasReplayed = true
		t.unknownUpTo = min(t.unknownUpTo, newest)
	}
	t.findTargets(b)
	for i := range b.Series {
		at := t.findRow(b, i)
		if at < 0 { // the series is invalid or empty, or there is no memory for its row
			t.recordUntracked(b, i)
			continue
		}
		r := &t.rows[at]
		t.readings = b.AppendReadings(t.readings[:0], i)
		for _, s := range t.readings {
			if s.Time > b.Believed || s.Time <= r.last { // it is implausible, a retry, or out of order
				continue
			}
			sc := t.recordScrape(r, from, s)
			g := t.targetOf(r)
			t.joinIfShared(r, from)
			if sc != nil && origin != FromFill { // a fill is counted when Hold reads its buffered request
				g.count(sc, r, s.Kind)
				t.recordLoggedDistance(r, from, s.Sample)
			}
			switch {
			case sc == nil: // the series has its own times
			case r.has(isReport | isTargetInfo): // these are stored even for a failure that a fill has replaced
			case s.Kind == wire.Scraped || r.has(isUp):
				// A scrape that is taken already is a former source's. Writing its rest does not make it a fill.
				t.take(g, sc, origin == FromFill && sc.verdict != taken)
			default: // a stale marker may have been written without a verdict on its scrape
				sc.flags |= hasMarker
				if origin == FromEarlierEpoch && from != t.current { // as in reopen: the rest of that scrape must follow
					t.take(g, sc, false)
				}
			}
			if origin != FromFill { // its source was current at that time
				g.currentSentUpTo = max(g.currentSentUpTo, s.Time)
			}
			r.recordLogged(g, from, s)
			if origin == FromCurrent {
				r.flags |= isOfCurrent
				t.recordMetricOfCurrent(r, s.Sample)
			}
			if origin == FromFill {
				r.flags |= isFilled | isMixed
			}
		}
	}
	if origin == FromCurrent {
		t.advanceClock(b)
	} else if newest, isBelieved := b.Reached(); isBelieved && origin == FromEarlierEpoch {
		// This restores what SetCurrent would have recorded at the switchover.
		t.currentSince = max(t.currentSince, newest)
		t.formerClock = max(t.formerClock, newest)
	}
}
