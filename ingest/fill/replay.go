package fill

import "github.com/highlander-io/highlander/internal/wire"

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
