package probe

import (
	"math"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// SpanMax bounds the time over which a request has samples of a series.
	SpanMax = 15 * time.Minute
	// How long a destination counts as accepting repeats, as refusing them, and as refusing them after no response at all.
	acceptedTTL, refusedTTL, noResponseTTL = time.Hour, 5 * time.Minute, 30 * time.Second
	// scoutRest is how long safe requests are not searched for a scout, after one has had none.
	scoutRest = 5 * time.Second
)

// Repeats knows for each tenant over how much time a request may have samples of a series, and still be sent twice.
// That is configured, or learned from the past: a sample that is delivered, and has a delivered successor, is sent again.
type Repeats struct {
	IsConfigured   bool          // the configuration says it, so nothing is learned
	ConfiguredSpan time.Duration // the span that it allows
	// Claim is the window of the configuration. It saves that test for samples that are within it at present. Older
	// ones may be accepted in order, and refused as repeats, because another site has moved the storage's clock.
	Claim *Claim

	mu                sync.Mutex
	isVictoriaMetrics bool // or vmagent: neither refuses a sample for its time, so a repeat would show nothing
	product           client.Product
	askAgain          time.Time // for the product
	tenants           map[string]*tenantRepeats
}

// tenantRepeats is what one tenant has shown: limits such as the out-of-order window may be set for each.
type tenantRepeats struct {
	accepted  time.Duration // the highest age at which a repeat was accepted
	isRefused bool
	until     time.Time // the end of both

	isWanted bool // a repeat is due when a sample of the time dueAt is delivered
	dueAt    int64
	// scoutAgain is the end of a time in which safe requests get no scout.
	scoutAgain time.Time

	reference
}

// lockTenant locks r, and returns a tenant's state without what has expired.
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

func (r *Repeats) mayLearn(t *tenantRepeats) bool {
	return !r.IsConfigured && !r.isVictoriaMetrics && !t.isRefused
}

// takesAnyOrder says whether the destination needs no window. A vmagent passes samples on to a storage that may have none.
func (r *Repeats) takesAnyOrder() bool { return r.isVictoriaMetrics && r.product != client.VMAgent }

// longest returns the most time that a request may span. Two may be in flight one after the other, so each gets half of
// the window.
func (r *Repeats) longest() time.Duration {
	if r.Claim == nil {
		return SpanMax
	}
	return min(r.Claim.Window/2, SpanMax)
}

// Span returns over how much time the samples of a series may be planned into one request. Zero means one sample, and
// isOpen then says that a test may still allow more.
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

// Check says whether a request may be sent that spans a time, from its oldest sample to its newest. Two such
// requests can be in flight, so a repeat of about twice that age is wanted. If that could show more, a scout is due.
func (r *Repeats) Check(tenant string, span time.Duration, oldest, newest int64) (isSafe, isScoutDue bool) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
	isClaimed := !t.isRefused && r.Claim.isUncontradicted(tenant)
	if isClaimed && r.Claim.isWithin(oldest) {
		return true, false
	}
	isShown := r.isShownSafe(t, span)
	return isShown || isClaimed, r.needsScout(t, span, newest, isShown)
}

// isShownSafe says whether a request that spans a time can be repeated, without relying on a configured window.
func (r *Repeats) isShownSafe(t *tenantRepeats, span time.Duration) bool {
	if r.IsConfigured {
		return true
	}
	if r.takesAnyOrder() && !t.isRefused {
		return true
	}
	return span <= t.accepted*5/4 // the requests of one backlog differ a little in their spans
}

// needsScout says whether one series should be sent ahead of its request, so that one of its samples can be repeated.
func (r *Repeats) needsScout(t *tenantRepeats, span time.Duration, newest int64, isShownSafe bool) bool {
	if !r.mayLearn(t) {
		return false
	}
	if t.accepted >= span*9/5 { // enough for two requests in flight
		return false
	}
	if !isShownSafe {
		return true
	}
	if time.Now().Before(t.scoutAgain) {
		return false
	}
	// Another repeat shows more only once delivery has moved on.
	return backlog.IsLater(newest, t.newest, span/2)
}

// RecordNoScout records a request in which no series has two samples. A large site's requests are all like that while it
// keeps up, and the search decodes each of them.
func (r *Repeats) RecordNoScout(tenant string) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
	t.scoutAgain = time.Now().Add(scoutRest)
}

// Want asks for a repeat as soon as there is a sample for it.
func (r *Repeats) Want(tenant string) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
	if !t.isWanted {
		t.sample = nil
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

// wantAfter asks for a repeat when the last sample of a scout is delivered. A sample that is much older than its span
// would ask too much. So would one of another group, which may be far behind.
func (t *tenantRepeats) wantAfter(scout *Scout, id fsm.GroupID) {
	isOfGroup := t.sample != nil && t.sample.Group() == id
	getsSuccessor := t.hasSuccessor || t.hash == scout.Hash
	hasRightAge := t.at <= scout.Newest && !backlog.IsLater(scout.Newest, t.at, 3*scout.Span)
	if !isOfGroup || !getsSuccessor || !hasRightAge {
		t.sample = nil
	}
	t.isWanted = true
	t.dueAt = scout.Newest
}

// RecordDelivered learns from a request that the destination has stored. If a repeat is due, it returns that with its age.
// scout is nil unless the request is a scout, or a part of one.
func (r *Repeats) RecordDelivered(request *payload.Request, scout *Scout, a client.Answer,
) (repeat *payload.Request, age time.Duration) {
	t := r.lockTenant(request.Tenant)
	defer r.mu.Unlock()
	r.isVictoriaMetrics = a.IsVictoriaMetrics
	// Not before now: a request that ends while the scout is on its way would supply a sample that has no successor.
	if scout != nil {
		t.wantAfter(scout, request.Group())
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

// RecordRepeat learns from the response to a repeated sample. Only a 2xx that confirms it means yes.
func (r *Repeats) RecordRepeat(tenant string, age time.Duration, a client.Answer) {
	t := r.lockTenant(tenant)
	defer r.mu.Unlock()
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

func (t *tenantRepeats) refuseFor(ttl time.Duration) {
	t.accepted = 0
	t.isRefused = true
	t.until = time.Now().Add(ttl)
}

// Summary says whether all tenants of which it is known accept repeats.
func (r *Repeats) Summary() (areAccepted, isKnown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.IsConfigured {
		return r.ConfiguredSpan > 0, true
	}
	if r.isVictoriaMetrics && !r.takesAnyOrder() {
		return false, true
	}
	_, isContradicted := r.Claim.Contradiction()
	isKnown = r.isVictoriaMetrics || r.Claim != nil && !isContradicted
	for _, t := range r.tenants {
		if t.isRefused && time.Since(t.until) < refusedTTL {
			return false, true
		}
		isKnown = isKnown || t.accepted > 0
	}
	return isKnown, isKnown
}

// IsVictoriaMetrics says whether the last delivered request was answered by VictoriaMetrics or vmagent.
func (r *Repeats) IsVictoriaMetrics() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isVictoriaMetrics
}

// TakeProductQuery says whether the destination should be asked now which product it is. That matters only without a Claim.
func (r *Repeats) TakeProductQuery(a client.Answer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !a.IsVictoriaMetrics || r.Claim != nil || time.Now().Before(r.askAgain) {
		return false
	}
	r.askAgain = time.Now().Add(noResponseTTL)
	return true
}

// RecordProduct keeps the response to that question.
func (r *Repeats) RecordProduct(p client.Product) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.product = p
	r.askAgain = time.Now().Add(acceptedTTL)
}

// Product returns what the destination has said it is.
func (r *Repeats) Product() client.Product {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isVictoriaMetrics {
		return client.UnknownProduct
	}
	return r.product
}
