package probe

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// scoutPause is how long safe requests are not searched for a scout after a search has found none.
	scoutPause = 5 * time.Second
	// RepeatFromLog looks back by at most lookBackEntries and lookBackAge, which covers the usual scrape intervals.
	lookBackEntries, lookBackAge = 1024, 90 * time.Second
)

// Repeats tests for each tenant whether the destination accepts samples that it already has, and up to what age. It
// resends a delivered sample after a newer sample of its series was delivered, and records the result in the profile.
type Repeats struct {
	Profile *profile.Profile
	// Claim is the configured out-of-order window. Samples that are currently within it need no test. Older samples may
	// be accepted in order but refused as repeats, because another site has moved the storage's newest sample.
	Claim *Claim

	mu      sync.Mutex
	tenants map[string]*tenantRepeats
	// ownAfter is the end of the log at the first delivery. Earlier entries may have gone to another account, or through
	// other relabelling rules, so they supply no probe.
	ownAfter uint64
}

// tenantRepeats is the next test of one tenant.
type tenantRepeats struct {
	isWanted bool // a repeat is due when a sample of the time dueAt is delivered
	dueAt    int64
	// maySearchLog is set until RepeatFromLog has searched for the repeat that is wanted.
	maySearchLog bool
	// scoutAgain is the time before which safe requests get no scout.
	scoutAgain time.Time

	reference
}

// lockTenant returns a tenant's next test, with r.mu held: the caller must unlock it.
func (r *Repeats) lockTenant(tenant string) *tenantRepeats {
	r.mu.Lock()
	if r.tenants == nil || len(r.tenants) > fsm.GroupsMax {
		r.tenants = map[string]*tenantRepeats{}
	}
	if r.tenants[tenant] == nil {
		r.tenants[tenant] = &tenantRepeats{}
	}
	return r.tenants[tenant]
}

// Span returns the longest time between two samples of a series that may be planned into one request. Zero means one
// sample per series; isOpen then reports whether a test may still allow more. Check holds back a request that needs more
// than has been tested.
func (r *Repeats) Span(tenant string) (span time.Duration, isOpen bool) {
	allowed := r.Profile.RepeatsOf(tenant)
	return allowed.Span, allowed.Span == 0 && allowed.MayTestRepeats
}

// Check reports whether a request is safe to retry, and so may be sent whole. span is the longest time between two of
// its samples of one series; oldest and newest are its sample times. It is safe if the storage is configured or known
// to accept repeats of that age. isScoutDue reports whether a scout should be sent first to test that. The test aims at
// about twice span, because two such requests can be in flight.
func (r *Repeats) Check(tenant string, span time.Duration, oldest, newest int64) (isSafe, isScoutDue bool) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
	allowed := r.Profile.RepeatsOf(tenant)
	if allowed.TrustsWindow && r.Claim.isWithin(oldest) {
		return true, false
	}
	return span <= allowed.SafeSpan || allowed.TrustsWindow, t.needsScout(allowed, span, newest)
}

// needsScout reports whether one series should be sent ahead of its request, so that one of its samples can be
// repeated. If the request is already known to be safe, a scout only prepares for the next one, and is sent less eagerly.
func (t *tenantRepeats) needsScout(allowed profile.Repeats, span time.Duration, newest int64) bool {
	if !allowed.MayTestRepeats {
		return false
	}
	if allowed.TestedAge >= span*9/5 { // enough for two requests in flight
		return false
	}
	if span > allowed.SafeSpan {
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
func (r *Repeats) RecordDelivered(request *payload.Request, scout *Scout) (repeat *payload.Request, age time.Duration) {
	t := r.lockTenant(request.Tenant)
	defer r.mu.Unlock()
	// Schedule the repeat only now. Earlier, a request that finishes while the scout is in flight would supply a sample
	// that has no newer delivered sample yet.
	if scout != nil {
		t.scheduleRepeatAfter(scout, request.Group())
	}
	if !t.isWanted || !r.Profile.RepeatsOf(request.Tenant).MayTestRepeats {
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
	isDue := t.isWanted && t.maySearchLog && t.sample != nil && r.Profile.RepeatsOf(tenant).MayTestRepeats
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
	result := profile.Known(isAccepted(a))
	if result == profile.No && a.Status == 0 {
		result = profile.Unknown
	}
	r.Profile.RecordRepeat(tenant, age, result)
}
