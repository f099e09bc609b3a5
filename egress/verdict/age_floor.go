package verdict

import (
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
)

const (
	// floorStep is how far an age probe may be ahead of a refused one. It is less than the hour of a Prometheus head, so
	// an accepted probe makes nothing too old that was not too old before.
	floorStep = 30 * time.Minute
	// floorReach is the most sample time that is passed before real samples are offered again.
	floorReach     = 2 * time.Hour
	floorPrecision = 15 * time.Second
	// floorTTL is how long an age floor is believed, and the pause after a search that has found nothing.
	floorTTL = time.Minute
	// floorEntriesMin is how many entries must wait for a search to pay.
	floorEntriesMin = 64
	// The edge of a shared storage moves, and refusals may take longer than it does. If it catches up with delivery
	// within raceTime, delivery gets a head start, which doubles each time.
	headStartMin, headStartMax = time.Minute, 8 * time.Minute
	raceTime, racePause        = 15 * time.Minute, 3 * time.Second
)

// NoAgeFloor is the earliest possible time.
const NoAgeFloor = math.MinInt64

// AgeFloor is the time up to which a destination refuses all samples of a group as too old, with the history that
// decides when to search for it. The zero value lets every sample be sent. Sample times are Unix milliseconds.
type AgeFloor struct {
	upTo      int64
	headStart time.Duration // the part of upTo that was not too old yet
	expires   time.Time

	searchAgain time.Time
	edgeFound   time.Time // when a search last ended at an accepted age probe

	delivered     time.Time // when the destination last accepted a request of the group
	deliveredFrom int64     // the oldest sample of that request
	deliveredTo   int64     // the newest sample of any such request
}

// IsTooOld reports whether a response refuses samples for their age, without confirming any.
func IsTooOld(a client.Answer) bool {
	return a.Outcome == client.Refused && a.Reason == client.TooOld && a.Written == 0
}

// AreAllTooOld reports whether the responses to single real samples allow a search FromSamples to send age probes.
func AreAllTooOld(answers []client.Answer) bool {
	return !slices.ContainsFunc(answers, func(a client.Answer) bool { return !IsTooOld(a) })
}

// MayStayUnsent reports whether the age floor applies to a request. A probe is useless without a response.
func (s State) MayStayUnsent() bool { return !s.IsProbe }

// UnsentUpTo is the verdict before an attempt. It returns the time up to which samples count as too old without being
// sent.
func (f *AgeFloor) UnsentUpTo(now time.Time) int64 {
	switch {
	case !now.Before(f.expires): // the operator may have widened the window
		return NoAgeFloor
	case f.headStart == 0 && f.isDelivering(now): // a gateway may send some series of the group to another database
		return min(f.upTo, f.deliveredFrom-1)
	}
	return f.upTo
}

func (f *AgeFloor) isDelivering(now time.Time) bool { return now.Sub(f.delivered) < floorTTL }

// RecordDelivered records that the destination has accepted floats of the group between two sample times.
func (f *AgeFloor) RecordDelivered(oldest, newest int64, now time.Time) {
	f.delivered = now
	f.deliveredFrom = oldest
	f.deliveredTo = max(f.deliveredTo, newest)
}

// TooOldRequest is a request that was refused as too old, with the state of its group's delivery at that moment.
type TooOldRequest struct {
	oldest       int64
	isDelivering bool // other requests of the group are accepted
	isFarBehind  bool // those requests have much newer samples
}

// Describe returns what ChooseSearch needs to know about a refused request, whose oldest sample has the given time. Call it
// before waiting for another request's search, during which the delivery moves on.
func (f *AgeFloor) Describe(oldest int64, now time.Time) TooOldRequest {
	isDelivering := f.isDelivering(now)
	return TooOldRequest{oldest, isDelivering, isDelivering && backlog.IsLater(f.deliveredTo, oldest, floorStep)}
}

// Search says how to look for an age floor.
type Search uint8

// The kinds of search.
const (
	NoSearch    Search = iota
	FromSamples        // real samples of the request must be too old, and age probes start at their time
	FromEdge           // the edge has moved past a time that was accepted before, so age probes start there
)

// ChooseSearch returns the search that a refused request calls for. index is the position of its first batch in the
// log, and limit that of the lane's last entry.
func (f *AgeFloor) ChooseSearch(r TooOldRequest, index, limit uint64, now time.Time) Search {
	switch {
	case !f.isDue(r, index, limit, now):
		return NoSearch
	case f.isRace(r, now):
		return FromEdge
	case r.isDelivering: // only some series of the group are too old
		return NoSearch
	}
	return FromSamples
}

// isDue reports whether a search could save requests.
func (f *AgeFloor) isDue(r TooOldRequest, index, limit uint64, now time.Time) bool {
	switch {
	case r.oldest <= f.UnsentUpTo(now): // another request's search has explained the refusal
		return false
	case limit <= index+floorEntriesMin: // sending so few batches is cheaper
		return false
	}
	return !now.Before(f.searchAgain)
}

// isRace reports whether the edge of the window, which the last search found, has caught up with the delivery.
func (f *AgeFloor) isRace(r TooOldRequest, now time.Time) bool {
	// If one exporter's timestamps lag by an hour, its samples stay at the edge while the rest of the group is far ahead.
	if r.isFarBehind {
		return false
	}
	return f.IsNearEdge(now) && r.oldest > f.upTo
}

// IsNearEdge reports whether a recent search has found the edge of the window, which may therefore still be close.
func (f *AgeFloor) IsNearEdge(now time.Time) bool { return now.Sub(f.edgeFound) < raceTime }

// BeginSearch postpones the next search, in case this one finds nothing.
func (f *AgeFloor) BeginSearch(search Search, now time.Time) {
	pause := floorTTL
	if search == FromEdge {
		pause = racePause
	}
	f.searchAgain = now.Add(pause)
}

// LastEdge returns the time at which a search FromEdge starts. It was not too old at the last search.
func (f *AgeFloor) LastEdge() int64 { return f.upTo + floorPrecision.Milliseconds() }

// Probed is the result of a search's age probes.
type Probed struct {
	IsTooOld bool  // the first probe was refused as too old
	UpTo     int64 // the newest time that was
	HasEdge  bool  // a probe was accepted
}

// ProbeAges finds the newest time that is too old, starting at from. It steps forward by floorReach at most, and
// bisects the first step that is not too old. send sends an age probe.
func ProbeAges(from int64, send func(at int64) client.Answer) (p Probed) {
	isTooOld := func(at int64) bool {
		a := send(at)
		p.HasEdge = p.HasEdge || a.Outcome == client.Delivered
		return IsTooOld(a)
	}
	// With a short window, real samples are also too old if their series have newer ones. An age probe is not.
	if !isTooOld(from) {
		return p
	}
	p.IsTooOld = true
	p.UpTo = from
	for isTooOld(p.UpTo + floorStep.Milliseconds()) {
		p.UpTo += floorStep.Milliseconds()
		if p.UpTo-from >= floorReach.Milliseconds() {
			return p
		}
	}
	for step := floorStep / 2; step > floorPrecision/2; step /= 2 {
		if isTooOld(p.UpTo + step.Milliseconds()) {
			p.UpTo += step.Milliseconds()
		}
	}
	return p
}

// EndSearch records the result of a search for request r. It is the only way to raise the age floor.
func (f *AgeFloor) EndSearch(search Search, r TooOldRequest, p Probed, now time.Time) {
	if !p.IsTooOld {
		if p.HasEdge && search == FromSamples { // each further search would leave another test series
			f.searchAgain = now.Add(raceTime)
		}
		return
	}
	f.searchAgain = time.Time{}
	f.edgeFound = time.Time{}
	if p.HasEdge {
		f.edgeFound = now
	}
	f.headStart = f.nextHeadStart(search, r, p)
	f.upTo = p.UpTo + f.headStart.Milliseconds()
	f.expires = now.Add(floorTTL + f.headStart)
}

// nextHeadStart returns how much acceptable sample time is held too, so that the delivery gets ahead of the edge.
func (f *AgeFloor) nextHeadStart(search Search, r TooOldRequest, p Probed) time.Duration {
	switch {
	case search != FromEdge || !p.HasEdge: // nothing shows that the edge is about to catch up again
		return 0
	case backlog.IsLater(r.oldest, p.UpTo, floorPrecision): // the request is beyond the edge, so that was not the cause
		return 0
	}
	return min(max(2*f.headStart, headStartMin), headStartMax)
}

// mayFindAgeFloor reports whether a refusal may mean that a whole backlog is too old.
func mayFindAgeFloor(f Facts, a client.Answer) bool {
	return f.MayHoldUnsent && IsTooOld(a) && f.Request.IsOneGroup
}

// isBelowAgeFloor reports whether the age floor explains the refusal of a request.
func isBelowAgeFloor(f Facts, a client.Answer) bool {
	if a.Partial { // the storage has the samples above the age floor already
		return f.Age.Newest <= f.Age.Floor
	}
	return f.Age.Oldest <= f.Age.Floor
}

// atWindowEdge refines the verdict KeepNewest, by which samples count as unconfirmed and are not held. If the edge of the
// storage's window runs through a regrouped request, its oldest minute is held instead, so that a replay includes the
// request. The rest is sent again, because the distributors of Mimir and Cortex drop a whole series for one old sample.
func atWindowEdge(keepNewest Verdict, s State, f Facts, a client.Answer) Verdict {
	holdUpTo := f.Age.Oldest + headStartMin.Milliseconds()
	switch {
	case !f.Request.IsRegrouped || !f.MayHoldUnsent || !IsTooOld(a):
		return keepNewest
	case f.Age.OldestProbe == NotAsked:
		return Verdict{Action: ProbeOldest}
	case f.Age.OldestProbe == Mixed: // a new series may have a sample of that time, so a repeat was refused
		return keepNewest
	case s.WasAtEdge: // all samples of a series with delayed timestamps may be too old, so do not resend again
		return Verdict{Action: HoldOldestKeepNewest, UpTo: holdUpTo, Reason: keepNewest.Reason}
	}
	return Verdict{Action: HoldOldest, UpTo: holdUpTo}
}
