package probe

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// SpanMax is the longest time between two samples of one series in a request.
	SpanMax = 15 * time.Minute
	// How long the result of a repeat stays valid if it was accepted, was refused, or got no response.
	acceptedTTL, refusedTTL, noResponseTTL = time.Hour, 5 * time.Minute, 30 * time.Second
	// scoutPause is how long safe requests are not searched for a scout after a search has found none.
	scoutPause = 5 * time.Second
	// RepeatFromLog looks back by at most lookBackEntries and lookBackAge, which covers the usual scrape intervals.
	lookBackEntries, lookBackAge = 1024, 90 * time.Second
)

// Repeats tracks for each tenant whether the destination accepts samples that it already has, and up to what age. That
// determines how much sample time a request may span per series and still be safe to retry. It is either configured, or
// learned by resending a delivered sample after a newer sample of its series was delivered.
type Repeats struct {
	IsConfigured   bool          // the configuration sets the span, so nothing is learned
	ConfiguredSpan time.Duration // the span that it allows
	// Claim is the configured out-of-order window. Samples that are currently within it need no test. Older samples may
	// be accepted in order but refused as repeats, because another site has moved the storage's newest sample.
	Claim *Claim

	mu                sync.Mutex
	hasResponded      bool
	isVictoriaMetrics bool // or vmagent: neither refuses a sample for its time, so a repeat would show nothing
	isIdentified      bool // more than its header shows that; it is asked only if a window is configured
	product           client.Product
	streamDedupFlag   string
	askAgain          time.Time // when to ask for the product again
	tenants           map[string]*tenantRepeats
	// ownAfter is the end of the log at the first delivery. Earlier entries may have gone to another account, or through
	// other relabelling rules, so they supply no probe.
	ownAfter uint64
}

// tenantRepeats is what one tenant has shown: limits such as the out-of-order window may be set for each.
type tenantRepeats struct {
	accepted  time.Duration // the highest age at which a repeat was accepted
	isRefused bool
	until     time.Time // when accepted and isRefused expire

	isWanted bool // a repeat is due when a sample of the time dueAt is delivered
	dueAt    int64
	// maySearchLog is set until RepeatFromLog has searched for the repeat that is wanted.
	maySearchLog bool
	// scoutAgain is the time before which safe requests get no scout.
	scoutAgain time.Time

	reference
}

// lockTenant returns what is known about a tenant's repeats, with r.mu held: the caller must unlock it. It creates the
// state if necessary, and clears a test result that has expired.
func (r *Repeats) lockTenant(tenant string) *tenantRepeats {
	r.mu.Lock()
	if r.tenants == nil || len(r.tenants) > fsm.GroupsMax {
		r.tenants = map[string]*tenantRepeats{}
	}
	if r.tenants[tenant] == nil {
		r.tenants[tenant] = &tenantRepeats{}
	}
	t := r.tenants[tenant]
	if time.Now().After(t.until) {
		t.accepted = 0
		t.isRefused = false
	}
	return t
}

// mayLearn reports whether sending a repeat could show anything for a tenant. It cannot if the configuration sets the
// span, if the destination accepts every sample anyway, or while a recent refusal is still valid.
func (r *Repeats) mayLearn(t *tenantRepeats) bool {
	return !r.IsConfigured && !r.acceptsAnyAge() && !t.isRefused
}

// acceptsAnyAge reports whether the destination is taken for VictoriaMetrics or vmagent where the age of samples matters.
// A configured window goes untested only if more than the header says so, because a wrong one can lose a backlog.
func (r *Repeats) acceptsAnyAge() bool {
	return r.isVictoriaMetrics && (r.Claim == nil || r.isIdentified)
}

// AcceptsAnyAge reports whether a test of the out-of-order window would only store copies.
func (r *Repeats) AcceptsAnyAge() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.acceptsAnyAge()
}

// takesAnyOrder reports whether the destination accepts samples in any order, as VictoriaMetrics does. A vmagent does
// not count, because it forwards samples to a storage that may have no out-of-order window.
func (r *Repeats) takesAnyOrder() bool { return r.acceptsAnyAge() && r.product != client.VMAgent }

// longest returns the most sample time that a request may span per series, once repeats are accepted. That is SpanMax,
// or half of the configured window if that is less: two such requests may be unfinished at once, and the older one must
// still be within the window when it is retried.
func (r *Repeats) longest() time.Duration {
	if r.Claim == nil {
		return SpanMax
	}
	return min(r.Claim.Window/2, SpanMax)
}

// Span returns the longest time between two samples of a series that may be planned into one request. Zero means one
// sample per series; isOpen then reports whether a test may still allow more.
//
// A request whose response is lost is sent again. If it has several samples of a series, a storage without an out-of-order
// window refuses that repeat. So the span is zero until the configuration or a test says that repeats are accepted. From then
// on the longest span is planned, and Check holds back a request that needs more than has been tested.
func (r *Repeats) Span(tenant string) (span time.Duration, isOpen bool) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
	switch {
	case r.IsConfigured:
		return min(r.ConfiguredSpan, SpanMax), false
	case t.isRefused:
		return 0, false
	case r.takesAnyOrder(), t.accepted > 0, r.Claim.isUncontradicted(tenant):
		return r.longest(), false
	}
	return 0, r.mayLearn(t)
}

// Check reports whether a request is safe to retry, and so may be sent whole. span is the longest time between two of
// its samples of one series; oldest and newest are its sample times. It is safe if the storage is configured or known
// to accept repeats of that age. isScoutDue reports whether a scout should be sent first to test that. The test aims at
// about twice span, because two such requests can be in flight.
func (r *Repeats) Check(tenant string, span time.Duration, oldest, newest int64) (isSafe, isScoutDue bool) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
	isClaimed := !t.isRefused && r.Claim.isUncontradicted(tenant)
	if isClaimed && r.Claim.isWithin(oldest) {
		return true, false
	}
	isKnownSafe := r.isKnownSafe(t, span)
	return isKnownSafe || isClaimed, r.needsScout(t, span, newest, isKnownSafe)
}

// isKnownSafe reports whether a request whose samples of one series are up to span apart is safe to retry, without
// relying on a configured window. It is if the configuration sets the span, if the destination accepts samples in any
// order, or if it has accepted a repeat of about that age (t.accepted).
func (r *Repeats) isKnownSafe(t *tenantRepeats, span time.Duration) bool {
	if r.IsConfigured {
		return true
	}
	if r.takesAnyOrder() && !t.isRefused {
		return true
	}
	return span <= t.accepted*5/4 // the requests of one backlog differ a little in their spans
}

// needsScout reports whether one series should be sent ahead of its request, so that one of its samples can be
// repeated. t.accepted is the highest age at which a repeat was accepted so far. If the request is already known to be
// safe, a scout only prepares for the next one, and is sent less eagerly.
func (r *Repeats) needsScout(t *tenantRepeats, span time.Duration, newest int64, isKnownSafe bool) bool {
	if !r.mayLearn(t) {
		return false
	}
	if t.accepted >= span*9/5 { // enough for two requests in flight
		return false
	}
	if !isKnownSafe {
		return true
	}
	if time.Now().Before(t.scoutAgain) {
		return false
	}
	// Another repeat shows more only once delivery has moved on.
	return backlog.IsLater(newest, t.newest, span/2)
}

// RecordNoScout records that a request had no series with two samples, and suspends the search for scouts. At a large
// site that keeps up, all requests are like that, and the search would decode each of them.
func (r *Repeats) RecordNoScout(tenant string) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
	t.scoutAgain = time.Now().Add(scoutPause)
}

// Want asks for a test of whether the destination accepts a tenant's repeats. RecordDelivered returns the probe as soon
// as two samples of one series have been delivered. Only the common lane may get one from the log: whatever fails the
// old samples of another lane would then stop live samples too.
func (r *Repeats) Want(tenant string, by backlog.Lane) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
	if !t.isWanted {
		t.sample = nil
		t.maySearchLog = by.IsCommon()
	}
	t.isWanted = true
	t.dueAt = math.MinInt64
}

// Scout describes a series that is sent ahead of its request.
type Scout struct {
	Hash   uint64
	Newest int64         // the time of its last sample
	Span   time.Duration // of the request
}

// scheduleRepeatAfter schedules a repeat for when the scout's last sample is delivered (t.dueAt). id is the scout's
// group. It discards the current reference, so that a new one is chosen, if that reference would get no successor, or
// would test the wrong age: if it is newer than the scout, much older than its span, or of another group, which may be
// far behind.
func (t *tenantRepeats) scheduleRepeatAfter(scout *Scout, id fsm.GroupID) {
	isOfGroup := t.sample != nil && t.sample.Group() == id
	getsSuccessor := t.hasSuccessor || t.hash == scout.Hash
	hasRightAge := t.at <= scout.Newest && !backlog.IsLater(scout.Newest, t.at, 3*scout.Span)
	if !isOfGroup || !getsSuccessor || !hasRightAge {
		t.sample = nil
	}
	t.isWanted = true
	t.dueAt = scout.Newest
	t.maySearchLog = false
}

// RecordDelivered learns from a request that the destination has stored. If a repeat is due, it returns the probe and
// the age of its sample. scout is nil unless the request is a scout, or a part of one.
func (r *Repeats) RecordDelivered(request *payload.Request, scout *Scout, a client.Answer,
) (repeat *payload.Request, age time.Duration) {
	t := r.lockTenant(request.Tenant)
	defer r.mu.Unlock()
	r.hasResponded, r.isVictoriaMetrics = true, a.IsVictoriaMetrics
	// Schedule the repeat only now. Earlier, a request that finishes while the scout is in flight would supply a sample
	// that has no newer delivered sample yet.
	if scout != nil {
		t.scheduleRepeatAfter(scout, request.Group())
	}
	if !r.mayLearn(t) || !t.isWanted {
		return nil, 0
	}
	for _, p := range request.Pieces {
		t.observe(p, request)
		if t.isUsable() && t.newest >= t.dueAt {
			t.isWanted = false
			return t.repeat(), time.Duration(min(uint64(t.newest-t.at), math.MaxInt32)) * time.Millisecond
		}
	}
	return nil, 0
}

// RepeatFromLog returns a wanted probe, with its age, without waiting for the next scrape: an older sample of the
// reference's series, from the delivered part of the log. That scrape would be sent with all its labels. The newer
// sample has just been delivered, so the result also holds for a storage that has lost its data in the outage.
// The repeat stays wanted until RecordRepeat is called.
func (r *Repeats) RepeatFromLog(ctx context.Context, tenant string, f *Finder) (*payload.Request, time.Duration) {
	t := r.lockTenant(tenant)
	if r.ownAfter == 0 {
		r.ownAfter = f.Log.State.Applied()
	}
	series, ownAfter := &testSeries{reference: t.reference}, r.ownAfter
	isDue := r.mayLearn(t) && t.isWanted && t.maySearchLog && t.sample != nil
	if isDue {
		t.maySearchLog = false
	}
	r.mu.Unlock()
	if !isDue {
		return nil, 0
	}
	cursor, _, _ := f.Lane.Position(f.Log.State)
	entries, from := min(cursor-min(ownAfter, cursor), lookBackEntries), series.at-lookBackAge.Milliseconds()
	if notFound := f.findOlder(ctx, []*testSeries{series}, cursor, entries, from); len(notFound) > 0 {
		return nil, 0
	}
	return series.repeat(), time.Duration(series.newest-series.at) * time.Millisecond
}

// RecordRepeat learns from the response to a repeated sample. Anything but a 2xx that confirms the sample counts as a
// refusal.
func (r *Repeats) RecordRepeat(tenant string, age time.Duration, a client.Answer) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
	t.isWanted = t.isWanted && t.dueAt != math.MinInt64 // only a scout needs a repeat of its own
	switch {
	case isAccepted(a):
		t.accepted = max(t.accepted, age)
		t.until = time.Now().Add(acceptedTTL)
	case a.Status == 0:
		t.refuseFor(noResponseTTL)
	default:
		t.refuseFor(refusedTTL)
	}
}

// refuseFor treats repeats as refused for ttl, after which they may be tested again. Until then, the planner puts only
// one sample of each series into a request, unless the configuration sets the span.
func (t *tenantRepeats) refuseFor(ttl time.Duration) {
	t.accepted = 0
	t.isRefused = true
	t.until = time.Now().Add(ttl)
}

// Summary reports, for the status, whether the destination accepts repeats, and whether that is known at all. A recent
// refusal for any tenant makes the answer no, and so does a vmagent, whose storage is unknown. Without a refusal, the
// answer is yes for VictoriaMetrics, with an uncontradicted claim, or once a repeat was accepted. A configured span
// overrides all of that.
func (r *Repeats) Summary() (areAccepted, isKnown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.IsConfigured {
		return r.ConfiguredSpan > 0, true
	}
	if r.acceptsAnyAge() && !r.takesAnyOrder() {
		return false, true
	}
	_, isContradicted := r.Claim.Contradiction()
	isKnown = r.acceptsAnyAge() || r.Claim != nil && !isContradicted
	for _, t := range r.tenants {
		if t.isRefused && time.Since(t.until) < refusedTTL {
			return false, true
		}
		isKnown = isKnown || t.accepted > 0
	}
	return isKnown, isKnown
}

// RecordResponse learns from a response to an empty request whether the destination is VictoriaMetrics or vmagent.
func (r *Repeats) RecordResponse(a client.Answer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hasResponded, r.isVictoriaMetrics = true, a.IsVictoriaMetrics
}

// HasResponded reports whether IsVictoriaMetrics is based on a response.
func (r *Repeats) HasResponded() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hasResponded
}

// IsVictoriaMetrics reports whether the last delivered request was answered by VictoriaMetrics or vmagent.
func (r *Repeats) IsVictoriaMetrics() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isVictoriaMetrics
}

// TakeProductQuery reports whether the caller should now ask which program the destination is, and if so postpones the
// next query. That is needed only if response a has the header of VictoriaMetrics and vmagent.
func (r *Repeats) TakeProductQuery(a client.Answer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !a.IsVictoriaMetrics || time.Now().Before(r.askAgain) {
		return false
	}
	r.askAgain = time.Now().Add(noResponseTTL)
	return true
}

// RecordIdentity stores the result of client.AskIsVictoriaMetrics, which is not asked again for acceptedTTL.
func (r *Repeats) RecordIdentity(isVictoriaMetrics bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isIdentified = isVictoriaMetrics
	r.askAgain = time.Now().Add(acceptedTTL)
}

// RecordProduct stores which program the destination's start page has identified, such as VictoriaMetrics or vmagent,
// and the result of client.AskStreamDedup. They are not asked again for acceptedTTL, or for refusedTTL while there
// is a flag, so that its problem clears soon after the flag is removed.
func (r *Repeats) RecordProduct(p client.Product, streamDedupFlag string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.product, r.streamDedupFlag = p, streamDedupFlag
	r.askAgain = time.Now().Add(acceptedTTL)
	if streamDedupFlag != "" {
		r.askAgain = time.Now().Add(refusedTTL)
	}
}

// Product returns whether the destination is VictoriaMetrics or vmagent, according to its start page. It returns
// UnknownProduct if that is not known, or if the last delivered request was answered by neither.
func (r *Repeats) Product() client.Product {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isVictoriaMetrics {
		return client.UnknownProduct
	}
	return r.product
}

// StreamDedupFlag returns the flag that RecordProduct has stored, while VictoriaMetrics or vmagent still responds.
func (r *Repeats) StreamDedupFlag() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isVictoriaMetrics {
		return ""
	}
	return r.streamDedupFlag
}
