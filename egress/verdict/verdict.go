// Package verdict decides whether a sample may be dropped because of what a storage has responded. Decide says what to
// do after a response, and AgeFloor.UnsentUpTo which samples are too old to be sent at all. The package is pure: it has
// no clock, no lock and no I/O. Package send collects the facts, and carries out the verdicts.
//
// A failure, such as a timeout or a 503, says nothing about the samples, and never drops any. A refusal, such as a 400,
// is about the samples. It may start a search, which divides the request and sends single samples to find out which are
// refused. Answer.Partial means that the storage keeps the good samples of a refused request.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - unconfirmed: the drop reason for samples that the storage may well have stored.
//   - narrowed: a search has divided the batch by job or by series, so the request has only some of its series.
//   - budget: the limit on the steps of a search; a verdict with Spends uses one step.
package verdict

import (
	"net/http"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
)

const (
	// FailuresUntilChange is how often a request is retried unchanged. After that it is made smaller, and gets a new
	// connection: a proxy may be failing because of the size, or the destination's name may resolve to another address
	// by now.
	FailuresUntilChange = 3
	// limitedUntilHalved is the number of 429 responses after which a request is halved even if waiting might still
	// help.
	limitedUntilHalved = 10
	// SamplesTiny is the number of samples at or below which a failing request is no longer divided for its size.
	SamplesTiny = 500
	// aloneAfter is how often a group's request must fail, while other groups are accepted in between, before the group
	// gets its own cursor. Fewer failures would also occur with a destination that fails at random. Slow failures cost
	// more, so aloneAfterSlow of them are enough.
	aloneAfter, aloneAfterSlow = 3, 2
	slowFailure                = 2 * time.Second
	// fanOut is the number of parts into which a refused request is divided. Four parts need no more requests than two,
	// and half as many round trips.
	fanOut = 4
)

// How many single samples are sent.
const (
	SinglesFew  = 2
	SinglesMany = 8
	singlesAll  = 32 // enough to find one failing ingester out of ten in 97% of cases
)

// Class describes what is known about the series of a request. Each class is sent in separate requests, so that the
// good series get a clear 2xx. Refused series are still sent.
type Class uint8

// The classes.
const (
	Unknown Class = iota
	Crowded       // unknown, but of a job with very many refused series
	Suspect       // refused together; the search ended before it found which of them are to blame
	Late          // refused for the time of their samples
	Bad           // refused for another reason
	Classes
)

// WasRefused reports whether the destination has refused the series before.
func (c Class) WasRefused() bool { return c > Crowded }

// Phase is how far the search within a request has progressed.
type Phase uint8

// The phases.
const (
	Offered   Phase = iota // the request consists of whole batches, or was divided only by size, class or time
	Rechecked              // single samples have shown that no ingester fails, and it was sent once more
	Narrowed               // the request contains only some series of a refused batch
)

// Finding is the result of the probes that a verdict has asked for. It holds until the next response.
type Finding uint8

// The findings.
const (
	NotAsked Finding = iota
	Alike            // all probes had the same outcome as the request
	Mixed
)

// State is the history of a request. Its parts inherit it.
type State struct {
	Phase       Phase
	Class       Class
	IsProbe     bool
	IsSearchDue bool // its series were refused before, and some may be accepted by now
	IsUncertain bool // an attempt has had an unknown outcome
	HadRepeats  bool // it is a part of a request with several samples of a series
	IsOfOneAge  bool // it is a part of a SplitByAge
	WasAtEdge   bool // it was sent again after a HoldOldest
	Failures    int  // attempts without a verdict on the samples
	Alone       int  // failures after which the destination accepted another group
}

// Facts are what is known when a response has come.
type Facts struct {
	Request payload.Shape // inspected, after a refusal
	Finding Finding
	Others  flow.Others // what Compare has found
	Age     Age         // known after a refusal

	InRow         int  // failures in a row of all requests
	HasLanes      bool // a tenant or a group can get a cursor of its own
	IsBehindLive  bool // the lane sends samples that are older than those which the storage has
	IsOwed        bool // the storage is missing these older samples: they were overtaken, are late, or are held
	IsLateBatch   bool // refused samples are held in the log instead of becoming dead letters
	IsProven      bool // Proof holds, so a refusal is a verdict on the samples
	MaySplit      bool // the budget of the search allows one more step
	MayPassLater  bool // after a 429: waiting may still be enough
	IsCrowded     bool // so many series are refused that each request about them counts against the budget
	MayHoldUnsent bool // the lane may count samples as too old without sending them
}

// Age is what is known about the age of a refused request. Times are Unix milliseconds.
type Age struct {
	Oldest, Newest int64 // the times of its samples
	IsFloorKnown   bool  // FindAgeFloor has set Floor
	Floor          int64
	OldestProbe    Finding // what ProbeOldest has found
}

// Action is what is done next.
type Action uint8

// The actions. DropsSamples lists those that drop samples.
const (
	Count         Action = iota // Delivered samples count as delivered, the others as dropped for Reason
	Retry                       // pause, and send it again
	Compare                     // find out how other groups fare, and decide again
	IsolateTenant               // give the tenant a cursor of its own, and decide again
	IsolateGroup
	Strip         // send it again without exemplars and metadata
	Prove         // look for proof that the destination accepts anything, and send it again
	Ask           // send N single samples, and decide again
	Recheck       // send N single samples until each has a verdict, and send it again
	FindBoundary  // find the time up to which samples are refused, confirmed by N series, and decide again
	DropOlder     // drop the samples up to that time for Reason, and send the others
	Shrink        // divide it into N for its size
	SplitByPiece  // into N, between groups or batches
	SplitByTime   // into an older and a newer part
	SplitByAge    // the same, but only once, as the last step of a search
	SplitByKind   // into floats and histograms
	SplitByJob    // into N
	SplitBySeries // into N
	KeepNewest    // drop all but the newest sample of each series for Reason, and send these
	GiveUp        // remember its series as Class; drop them for Reason, or make dead letters if Reason is empty

	FindAgeFloor         // search for the group's age floor if that is due, and decide again
	HoldBelowAgeFloor    // send it again, which drops the samples up to the age floor as too old
	ProbeOldest          // send an age probe for its oldest sample, and decide again
	HoldOldest           // drop the samples up to UpTo as too old, and send the others again
	HoldOldestKeepNewest // drop the samples up to UpTo as too old, and continue as KeepNewest
)

// DropsSamples reports whether an action may end the delivery of samples that the storage has not confirmed.
func (a Action) DropsSamples() bool {
	switch a {
	case Count, DropOlder, KeepNewest, GiveUp, HoldBelowAgeFloor, HoldOldest, HoldOldestKeepNewest:
		return true
	default:
		return false
	}
}

// Verdict is an action with its arguments.
type Verdict struct {
	Action    Action
	N         int
	Delivered uint64
	UpTo      int64
	Reason    string
	Class     Class
	Spends    bool // it counts against the budget of the search
}

// Decide returns what to do after response a, given the request's history and the facts. A 2xx without counts delivers
// all samples, and one with counts (Confirmed) delivers as many as it says. If the storage is still missing samples
// that it refuses for their age (IsOwed), they are dropped as too old, so that the log holds them. Late batches never
// become dead letters.
func Decide(s State, f Facts, a client.Answer) Verdict {
	switch {
	case IsFailure(a):
		return afterFailure(s, f, a)
	case a.Outcome == client.Delivered && !a.Confirmed:
		return Verdict{Action: Count, Delivered: f.Request.Samples}
	case a.Outcome == client.Delivered, s.IsProbe, f.Request.Samples == 0:
		return Verdict{Action: Count, Delivered: a.Written, Reason: payload.DroppedRefused}
	case mayFindAgeFloor(f, a) && !f.Age.IsFloorKnown:
		return Verdict{Action: FindAgeFloor}
	case mayFindAgeFloor(f, a) && isBelowAgeFloor(f, a):
		return Verdict{Action: HoldBelowAgeFloor}
	}
	v := afterRefusal(s, f, a)
	if v.Reason != "" && f.IsOwed && IsForWindow(a) {
		v.Reason = string(client.TooOld) // so the log holds them for a replay
	}
	if f.IsLateBatch && v.Action == GiveUp && v.Reason == "" {
		v.Reason = payload.DroppedRefused
	}
	if v.Action == KeepNewest {
		return atWindowEdge(v, s, f, a)
	}
	return v
}

// IsForWindow reports whether a larger out-of-order window would have avoided the refusal.
func IsForWindow(a client.Answer) bool {
	return a.Reason == client.TooOld || a.Reason == client.OutOfOrder
}

// IsFailure reports whether an attempt ended without the destination accepting or refusing its samples.
func IsFailure(a client.Answer) bool {
	return a.Outcome != client.Delivered && a.Outcome != client.Refused && a.Outcome != client.TooLarge
}

// IsAboutTenant reports whether a destination refuses or limits the sender of a request, whatever its samples are.
func IsAboutTenant(a client.Answer) bool {
	return a.Outcome == client.NotAllowed || a.Outcome == client.Limited
}

// IsSlow reports whether an attempt took at least slowFailure, not counting waits for bandwidth.
func IsSlow(a client.Answer) bool { return a.Took-a.Throttled >= slowFailure }

// afterFailure decides what follows a failed attempt: a retry, a smaller request, or a separate cursor for the tenant
// or group. It never drops a sample. It does give up on a request with only metadata, because sources send metadata
// again.
//
// A tenant or group is isolated only after Compare has shown that the destination accepts others. A group must have
// failed in that way several times (isAlone). Its whole tenant is isolated if the response is about the tenant, if its
// siblings fail too and none is accepted, or if groups cannot get lanes. While it is unclear how the siblings fare
// (awaitsSibling), the decision is postponed for a few more failures.
func afterFailure(s State, f Facts, a client.Answer) Verdict {
	r, keepsFailing := f.Request, s.Failures > FailuresUntilChange
	hadConnection := a.Status != 0 || a.Cut || a.Outcome == client.TimedOut
	isTenantSuspect := IsAboutTenant(a) || a.RetryAfter > 0
	// When many failing requests take turns, it would be minutes before any one of them has failed often enough.
	laneKeepsFailing := f.InRow > FailuresUntilChange
	isGroupSuspect := r.IsOneGroup && a.Outcome != client.Limited && (keepsFailing || laneKeepsFailing || IsSlow(a))
	awaitsSibling := f.Others.SiblingInDoubt && !f.Others.SiblingFailed && !f.Others.SiblingAccepted && s.Alone < 2*aloneAfter
	isAlone := isGroupSuspect && !awaitsSibling && (s.Alone >= aloneAfter || s.Alone >= aloneAfterSlow && IsSlow(a))
	isWholeTenant := isTenantSuspect || isAlone && f.Others.SiblingFailed && !f.Others.SiblingAccepted
	switch {
	case r.Samples == 0 && s.Failures >= FailuresUntilChange:
		return Verdict{Action: Count}
	case r.Samples == 0, !hadConnection:
		return Verdict{Action: Retry}
	case f.HasLanes && f.Finding == NotAsked && (isTenantSuspect || isGroupSuspect):
		return Verdict{Action: Compare}
	case f.Finding == Mixed && f.Others.TenantAccepted && isWholeTenant:
		return Verdict{Action: IsolateTenant}
	case f.Finding == Mixed && isAlone:
		return Verdict{Action: IsolateGroup}
	case s.IsProbe:
		return Verdict{Action: Retry}
	case keepsFailing && r.HasExtras && a.Status == http.StatusInternalServerError:
		return Verdict{Action: Strip}
	case !r.IsOneGroup && a.Outcome != client.Limited && (IsSlow(a) || keepsFailing):
		// Any of its groups may be the cause. Halves would let the healthy ones wait through ever longer pauses.
		return Verdict{Action: SplitByPiece, N: r.Pieces}
	case mustShrink(s, f, a):
		return Verdict{Action: Shrink, N: 2}
	}
	return Verdict{Action: Retry}
}

// mustShrink reports whether a failed request should be halved, because its size may be the cause. Size limits also
// show up as a 429, a timeout, a 5xx or a broken connection. A large request is halved immediately after a timeout or a
// slow 5xx, and after a 429 once waiting has not helped. Other failures must first recur more than FailuresUntilChange
// times: for this request (s.Failures) or, unless the connection broke, for all requests in a row (f.InRow).
//
// f.MayPassLater means that waiting may be enough for a 429. The request is then halved only now and then.
func mustShrink(s State, f Facts, a client.Answer) bool {
	switch samples := f.Request.Samples + f.Request.Added; {
	case a.Outcome == client.Limited:
		// If the limit is on requests, smaller requests only make it worse. But size may matter for some series, so
		// halve occasionally anyway.
		maySizeMatter := !f.MayPassLater || s.Failures%limitedUntilHalved == 0
		return samples > flow.SamplesSmall && maySizeMatter
	case (a.Outcome == client.TimedOut || a.Status/100 == 5 && IsSlow(a)) && samples > flow.SamplesSmall:
		return true
	case s.Failures <= FailuresUntilChange && (f.InRow <= FailuresUntilChange || a.Cut):
		return false
	default:
		return samples > SamplesTiny || !f.Request.IsOneGroup
	}
}

// afterRefusal decides what follows a refusal. If a search is needed, it first divides the request between groups and
// batches, and by time. Those steps use no budget, so every batch is eventually sent on its own, as its source would
// have sent it. searchSeries takes over from there.
//
// The first matching case decides. isLate means that the samples were refused for their timestamps; any other refusal
// needs proof first, unless the series are known to be refused. Where all samples may be too old or too new, a few
// probes (Ask) can confirm that, and save the search.
func afterRefusal(s State, f Facts, a client.Answer) Verdict {
	r, isLate := f.Request, a.Reason.AboutTime()
	isDivisible := r.Pieces > 1 || r.Series > 1 || r.HasRepeats
	needsProof := !isLate && !f.IsProven && s.Class != Bad && s.Class != Suspect
	// The refusal may come from a healthy ingester that has the samples, and hide the failure of another one.
	isInDoubt := isLate && a.Partial && s.Phase == Offered &&
		(r.HasRepeats && r.MayBeRepeat || (r.HasRepeats || s.HadRepeats) && s.IsUncertain)
	// If the newest samples are too old, all are; but a repeat can be too old where a new sample of that time is not.
	isNew := !r.HasRepeats && !r.MayBeRepeat && !s.IsUncertain
	mayAllBeTooOld := a.Reason == client.TooOld && r.IsOneGroup && r.Samples > 1 && !isInDoubt && (a.Partial || isNew)
	// If the oldest sample is too far in the future, all are.
	mayAllBeFuture := a.IsFuture && r.Samples > 1
	switch {
	case a.Outcome == client.TooLarge && isDivisible && (r.Samples+r.Added > SamplesTiny || f.IsProven):
		return Verdict{Action: Shrink, N: 2}
	case a.Confirmed && (a.Written > 0 || a.Partial && isLate): // the destination has counted, and has kept the rest
		return Verdict{Action: Count, Delivered: a.Written, Reason: reasonFor(s, a)}
	case !isLate && r.HasExtras:
		return Verdict{Action: Strip}
	case IsForWindow(a) && r.IsMixed && (f.IsBehindLive || !a.Partial): // a window may cover only the floats
		return Verdict{Action: SplitByKind}
	case needsProof && (r.Pieces == 1 || !r.HasRepeats):
		return Verdict{Action: Prove}
	case isKnown(s, a) && !s.IsSearchDue && a.Partial: // it has stored the good samples, so a search gains none
		return giveUp(s, a, s.Class != Suspect)
	case mayAllBeFuture && f.Finding == NotAsked:
		return Verdict{Action: Ask, N: 1}
	case mayAllBeFuture && f.Finding == Alike:
		return giveUp(s, a, true)
	case mayAllBeFuture && r.SpansTime:
		return Verdict{Action: SplitByTime}
	case mayAllBeTooOld && f.Finding == NotAsked && (isKnown(s, a) || r.Pieces > 1 && !a.Partial):
		return Verdict{Action: Ask, N: SinglesFew}
	case mayAllBeTooOld && f.Finding == NotAsked:
		return Verdict{Action: Ask, N: SinglesMany}
	case mayAllBeTooOld && f.Finding == Alike && s.Phase != Narrowed:
		return Verdict{Action: Count, Reason: string(client.TooOld)}
	case r.Pieces > 1 && s.Class != Unknown:
		return Verdict{Action: SplitByPiece, N: r.Pieces}
	case r.Pieces > 1:
		return Verdict{Action: SplitByPiece, N: fanOut}
	case isInDoubt:
		return Verdict{Action: Recheck, N: singlesAll}
	case mayHaveBoundary(s, f, a) && f.Finding == NotAsked:
		return Verdict{Action: FindBoundary, N: confirmationsFor(s, r)}
	case mayHaveBoundary(s, f, a) && f.Finding == Alike:
		return Verdict{Action: DropOlder, Reason: reasonBelowBoundary(s, a)}
	case r.HasRepeats && isLate && a.Partial && f.Finding != Alike: // all but the newest would be refused as repeats
		return Verdict{Action: KeepNewest, Reason: payload.DroppedUnconfirmed}
	case r.HasRepeats && !a.Partial && (isLate || !isKnown(s, a) || r.MayBeRepeat): // an earlier leader may have sent only the older part
		return Verdict{Action: SplitByTime}
	}
	return searchSeries(s, f, a)
}

// mayHaveBoundary reports whether a single piece is probably refused for all its samples up to some time. If so, a few
// probes can find that time, where dividing the piece by time and series would take far more requests.
func mayHaveBoundary(s State, f Facts, a client.Answer) bool {
	r := f.Request
	if a.Outcome != client.Refused || r.Samples <= SinglesMany || s.Phase == Narrowed {
		return false
	}
	switch a.Reason {
	case client.TooOld, client.OutOfOrder:
		// A storage that keeps the good samples has them already. For a plain batch, a few single samples decide.
		return r.IsRegrouped && !a.Partial
	case client.Other:
		// The storage accepts newer samples, and these series are not known to be bad. So its unrecognized error may
		// mean "too old".
		return f.IsBehindLive && !a.IsFuture && s.Class != Bad && s.Class != Suspect
	default:
		return false
	}
}

// confirmationsFor returns how many series must confirm a boundary. It is more if the storage may already have some of the
// series, because then only those repeats may be refused.
func confirmationsFor(s State, r payload.Shape) int {
	if r.IsRegrouped && (r.MayBeRepeat || s.IsUncertain) {
		return singlesAll
	}
	return SinglesMany
}

// reasonBelowBoundary returns the drop reason for the samples up to a boundary. An unrecognized error counts as too
// old, so that the log holds the samples for a replay. Otherwise the reason is the storage's, except that out-of-order
// samples count as unconfirmed after an uncertain attempt, which may have stored them.
func reasonBelowBoundary(s State, a client.Answer) string {
	if !a.Reason.AboutTime() {
		return string(client.TooOld)
	}
	s.HadRepeats = true // it is regrouped
	return reasonFor(s, a)
}

// searchSeries continues the search within a single piece, by job and by series. Single samples may end the search
// early if a wrong guess loses nothing that the source would have delivered: either the destination keeps the good
// samples, or it refuses a whole batch for its timestamps.
//
// isSettled means that the series were refused in this way before, and no new search is due. They are then divided by
// series again only if probes show that some are accepted by now (mayHaveChanged). isWholeBatch means that a batch
// which is not narrowed is newly refused for its timestamps.
func searchSeries(s State, f Facts, a client.Answer) Verdict {
	r, isSettled := f.Request, isKnown(s, a) && !s.IsSearchDue
	isWholeBatch := a.Reason.AboutTime() && s.Phase != Narrowed && !isKnown(s, a) && !r.IsRegrouped && r.Series > SinglesMany
	mayAsk := f.Finding == NotAsked && r.Jobs == 1
	mayHaveChanged := mayAsk && isSettled && r.Series > 1 && (f.MaySplit || !f.IsCrowded)
	maySearch := !isSettled || f.Finding == Mixed
	switch {
	case isWholeBatch && f.Finding == NotAsked:
		return Verdict{Action: Ask, N: SinglesMany}
	case isWholeBatch && f.Finding == Alike:
		return Verdict{Action: Count, Reason: reasonFor(s, a)}
	case f.Finding == Alike:
		return giveUp(s, a, true)
	case mayHaveChanged && r.MayBeRepeat: // repeats refused with an unrecognized error end at a different time in each series
		return Verdict{Action: Ask, N: singlesAll, Spends: f.IsCrowded}
	case mayHaveChanged:
		return Verdict{Action: Ask, N: SinglesFew, Spends: f.IsCrowded}
	case mayAsk && a.Partial && r.Series > SinglesMany && f.MaySplit:
		return Verdict{Action: Ask, N: SinglesMany, Spends: true}
	case r.Jobs > 1 && (!a.Partial || f.MaySplit):
		return Verdict{Action: SplitByJob, N: fanOut, Spends: a.Partial}
	case r.Series > 1 && maySearch && f.MaySplit:
		return Verdict{Action: SplitBySeries, N: fanOut, Spends: true}
	case r.Series == 1 && r.HasRepeats && (maySearch || r.MayBeRepeat) && !a.Partial && f.MaySplit:
		return Verdict{Action: SplitByTime, Spends: true}
	case r.HasDelayed && IsForWindow(a) && !a.Partial && !isKnown(s, a) && !s.IsOfOneAge:
		return Verdict{Action: SplitByAge}
	}
	return giveUp(s, a, r.Series == 1 || s.Class == classOf(a))
}

// classOf returns the class under which the series of a refused request are remembered: Late if they were refused for
// their timestamps, and otherwise Bad.
func classOf(a client.Answer) Class {
	if a.Reason.AboutTime() {
		return Late
	}
	return Bad
}

// isKnown reports whether the request's series were refused before for the same kind of reason as now: their
// timestamps, or anything else. If so, they need no new search until one is due. Suspect series, which were refused
// together without a search finding the bad ones, count too if the storage keeps the good samples, because a search
// would then save none.
func isKnown(s State, a client.Answer) bool {
	return s.Class == classOf(a) || s.Class == Suspect && a.Partial
}

// giveUp returns the verdict that ends a search, and remembers the request's series as refused. isCertain means that
// every one of them is refused. If that is not certain and the storage keeps good samples, it has probably stored most
// of them, so they are dropped as unconfirmed. Otherwise samples that are refused for their timestamps are dropped, and
// all others become dead letters.
func giveUp(s State, a client.Answer, isCertain bool) Verdict {
	switch {
	case a.Partial && !isCertain:
		return Verdict{Action: GiveUp, Class: Suspect, Reason: payload.DroppedUnconfirmed}
	case a.Reason.AboutTime():
		return Verdict{Action: GiveUp, Class: Late, Reason: reasonFor(s, a)}
	}
	return Verdict{Action: GiveUp, Class: Bad}
}

// reasonFor returns the reason for which refused samples count as dropped. After an attempt with an unknown outcome,
// out-of-order samples count as unconfirmed, because that attempt may have stored them.
func reasonFor(s State, a client.Answer) string {
	switch {
	case !a.Reason.AboutTime():
		return payload.DroppedRefused
	case a.Reason == client.OutOfOrder && s.IsUncertain && (s.HadRepeats || a.Confirmed):
		return payload.DroppedUnconfirmed
	}
	return string(a.Reason)
}
