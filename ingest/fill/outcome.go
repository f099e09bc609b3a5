package fill

import (
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// outcome is a rule's decision about a held sample. The zero value leaves the decision to the next rule.
type outcome struct {
	action action
	reason reason
}

type action uint8

const (
	isUndecided action = iota
	waits
	isWritten
	isDropped
	endsInstead // it is dropped, and a stale marker is written in its place
)

type reason uint8

const noReason reason = 0

// Reasons to wait.
const (
	notDue          reason = iota + 1 // the current source may still send its scrape in time
	mayBeReplica                      // its source has not been compared with the current one for long enough
	evidenceMayCome                   // see lacksEvidence
	shardIsLate                       // see hasLateShard
	mayBeGaugeSpike                   // see mayProveGauge
	seriesMayGoOn                     // the current source's next sample of the series will decide
	waitReasons
)

// Reasons to write a sample.
const (
	scrapeIsTaken      = iota + waitReasons // its scrape closes a hole
	replacesLost                            // see replacesLostSample
	betweenNeighbours                       // see liesBetween
	targetIsLacked                          // its series has its own times, and the current source lacks the whole target
	bridgesFailure                          // its series has its own times, and a failed scrape has interrupted it
	sourceHasNoReplica                      // no other source can have its series
	isOfSameServer                          // the current source has sent it from another address
	endsSeries                              // it is a true stale marker
	failureIsTrue                           // it was postponed, and no standby has contradicted it
	isNotReplaced                           // it was postponed, and nothing replaces it
	writeReasons
)

// Reasons to drop a sample.
const (
	noHole                = iota + writeReasons // the current source's samples around it are an interval apart
	logIsAhead                                  // the log has a sample of its series that is not older
	logIsNear                                   // see isCovered
	scrapeIsSkipped                             // its scrape is not needed, or cannot be trusted
	scrapeIsUnknown                             // the table had no room for its scrape, or has forgotten it
	olderThanTable                              // the log may have the series at that time without the table knowing
	sourceNeverCaughtUp                         // see hasWaitedInVain
	counterWouldFall                            // see judgeFall
	alertOfStandby                              // alerts are never filled
	notBetweenNeighbours                        // see liesBetween
	targetIsNotLacked                           // its series has its own times, and the current source has not gone on with it
	reportOfFailureStays                        // the log has the current source's report for this round
	hasEndedAlready                             // it is a stale marker of a series that is not live in the log
	seriesGoesOn                                // it is a false stale marker
	failureIsContradicted                       // it was postponed, and a standby has good scrapes around it
	targetIsRenamed                             // the current source has its target under other labels
	failureOfExtra                              // it reports a failed scrape of a target that the current source may have removed
	seriesOnlyOfStandby                         // the current source scrapes its target without it
	bucketsAreUnlike                            // the sources name the buckets of its target differently
)

func wait(why reason) outcome  { return outcome{waits, why} }
func write(why reason) outcome { return outcome{isWritten, why} }
func drop(why reason) outcome  { return outcome{isDropped, why} }

// either writes a sample for one reason if it is needed, and drops it for the other one if not.
func either(isNeeded bool, toWrite, toDrop reason) outcome {
	if isNeeded {
		return write(toWrite)
	}
	return drop(toDrop)
}

// isDecided reports whether a rule has decided to write or drop the sample, or to let it wait. If not, the next rule
// applies.
func (o outcome) isDecided() bool { return o.action != isUndecided }

// settle applies an outcome to the oldest held sample of a series, and reports whether the sample was removed from the
// table. a is the admission of the current source's next sample, or nil. A sample that is written, or is turned into a
// stale marker, is appended to t.fills.
func (t *Table) settle(r *row, o outcome, a *admission) (isRemoved bool) {
	if o.action == waits {
		return false
	}
	h := t.held.oldest(r)
	t.countOutcome(r, h, o, a)
	if o.reason == seriesOnlyOfStandby { // its later samples must not be filled either, even in a hole
		t.targetOf(r).recordOnlyOfStandby(r, h.time)
	}
	if h.kind == wire.StaleMarker && r.has(isOnlyOfStandby) {
		// If the series has ended in a good scrape, both servers may have it when it begins again. The flag is cleared
		// only now, because the held samples before the marker still needed it.
		sc := t.targetOf(r).find(t.held.sourceOf(h), h.time)
		r.set(isOnlyOfStandby, sc == nil || sc.state != good)
	}
	if o.action == endsInstead { // fills have kept alive a series that the current source does not have
		h.kind = wire.StaleMarker
	}
	if o.action != isDropped {
		if a != nil { // fills are committed first, and must not overtake the request's earlier samples
			a.moveEarlierSamples(r)
		}
		t.fillOldest(r, o.reason)
		t.fills[len(t.fills)-1].IsEnd = o.action == endsInstead
	}
	t.removeOldest(r)
	return true
}

// countOutcome counts a held sample for its request, if that is a buffered one. Postponed samples of the current source
// are in no buffer, and have no tally.
func (t *Table) countOutcome(r *row, h *held, o outcome, a *admission) {
	item := t.held.requests[h.request].item
	if item == nil {
		return
	}
	counted := standby.Stored
	if o.action != isWritten {
		var next *wire.Reading
		if a != nil { // the sample that is being admitted may cover the dropped one
			next = &a.inspected[a.at].Reading
		}
		counted = t.outcomeOfDropped(r, h, o.reason, next)
	}
	item.Tally.Add(counted, 1)
	t.countForStatus(r, counted)
}

// fillOldest appends the oldest held sample of a series to the fills, and records it as the series' newest sample in
// the log. The caller must then remove it from the held samples.
func (t *Table) fillOldest(r *row, why reason) {
	h := t.held.oldest(r)
	g := t.targetOf(r)
	from := t.held.sourceOf(h)
	if sc := g.find(from, h.time); sc != nil {
		if why == sourceHasNoReplica && sc.has(isReal) { // an unrelated source's scrapes are stored without being judged
			t.take(g, sc, true)
		}
		endsBucket := h.kind == wire.StaleMarker && r.has(isBucket)
		if endsBucket && sc.state == failed && g.isLeftLiveByOutage(r, from) {
			// The log shows the target as down, but through another source's scrapes, which have not ended this bucket.
			// So its marker is written whatever the scrape's verdict is, and the flag makes the other buckets follow.
			sc.flags |= hasEndedBuckets
		}
		if endsBucket && sc.state == failed && sc.verdict == skipped { // a better marker may be found only after this one
			sc.flags |= endsSkipped
		}
	}
	t.addFill(r, h.request, h.series, h.time)
	r.recordLogged(g, from, h.reading())
	r.flags |= isFilled | isMixed
}

// beginFills empties the list of fills at the start of Admit or Release, which reuse it.
func (t *Table) beginFills() {
	t.fills = t.fills[:0]
	clear(t.lastFills)
}

// addFill appends the sample at time at to the fills. request is a position in t.held.requests, and series is an index
// in that request's body. Each further fill of the same series gets the next Wave, so that they are committed in
// order.
func (t *Table) addFill(r *row, request, series uint32, at int64) {
	rq := &t.held.requests[request]
	from := rq.source
	if rq.own != nil {
		from = t.current // the log takes nothing but fills from another source
	}
	wave := 0
	if last, ok := t.lastFills[r]; ok {
		wave = t.fills[last].Wave + 1
	}
	t.lastFills[r] = len(t.fills)
	t.fills = append(t.fills, Fill{
		Holder: Holder{rq.item, rq.own}, Source: t.source(from).name, Series: int(series), Time: at, Wave: wave,
	})
}
