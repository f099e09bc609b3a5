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
	yesMemory, noMemory, silenceMemory = time.Hour, 5 * time.Minute, 30 * time.Second
)

// Repeats knows for each tenant over how much time a request may have samples of a series, and still be sent twice.
// That is told, or learned from the past: a sample that is delivered, and has a delivered successor, is sent again.
type Repeats struct {
	IsTold bool          // the configuration says it, so nothing is learned
	Told   time.Duration // the span that it allows
	// Claim is the window of the configuration. It saves the scout for samples that are within it at present. Older
	// ones may be accepted in order, and refused as repeats, because another site has moved the storage's clock.
	Claim *Claim

	mu                sync.Mutex
	isVictoriaMetrics bool // or vmagent: neither refuses a sample for its time, so a repeat would show nothing
	product           client.Product
	askAgain          time.Time // for the product
	tenants           map[string]*lesson
}

// lesson is what one tenant has shown: limits such as the out-of-order window may be set for each.
type lesson struct {
	accepted time.Duration // the highest age at which a repeat was accepted
	isNo     bool
	until    time.Time // the end of both

	isWanted bool // a repeat is due when a sample of the time dueAt is delivered
	dueAt    int64

	witness
}

// lesson locks r, and returns a tenant's lesson without what has expired.
func (r *Repeats) lesson(tenant string) *lesson {
	r.mu.Lock()
	if r.tenants == nil || len(r.tenants) > fsm.GroupsMax {
		r.tenants = map[string]*lesson{}
	}
	if r.tenants[tenant] == nil {
		r.tenants[tenant] = &lesson{}
	}
	l := r.tenants[tenant]
	if time.Now().After(l.until) {
		l.accepted, l.isNo = 0, false
	}
	return l
}

func (r *Repeats) mayLearn(l *lesson) bool { return !r.IsTold && !r.isVictoriaMetrics && !l.isNo }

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

// Span returns over how much time the samples of a series may be planned into one request. Zero means one sample. Once
// any repeat was accepted it is the longest: Check holds back what has not been shown to be safe.
func (r *Repeats) Span(tenant string) (span time.Duration, isOpen bool) {
	l := r.lesson(tenant)
	defer r.mu.Unlock()
	switch {
	case r.IsTold:
		return min(r.Told, SpanMax), false
	case !l.isNo && (r.takesAnyOrder() || l.accepted > 0 || r.Claim.isBelieved(tenant)):
		return r.longest(), false
	}
	return 0, r.mayLearn(l)
}

// Check says whether a request may be sent that spans a time, from its oldest sample to its newest. Two such
// requests can be in flight, so a repeat of about twice that age is wanted. If that could show more, a scout is due.
func (r *Repeats) Check(tenant string, span time.Duration, oldest, newest int64) (isSafe, isScoutDue bool) {
	l := r.lesson(tenant)
	defer r.mu.Unlock()
	isClaimed := !l.isNo && r.Claim.isBelieved(tenant)
	if isClaimed && r.Claim.isWithin(oldest) {
		return true, false
	}
	isSafe = r.IsTold || r.takesAnyOrder() && !l.isNo || span <= l.accepted*5/4
	isScoutDue = r.mayLearn(l) && l.accepted < span*9/5 && (!isSafe || backlog.IsLater(newest, l.newest, span/2))
	return isSafe || isClaimed, isScoutDue
}

// Want asks for a repeat as soon as there is a sample for it.
func (r *Repeats) Want(tenant string) {
	l := r.lesson(tenant)
	defer r.mu.Unlock()
	if !l.isWanted {
		l.sample = nil
	}
	l.isWanted, l.dueAt = true, math.MinInt64
}

// WantAt asks for a repeat when a sample of a time is delivered. One that is much older than a span would ask too much.
// So would one of another group, which may be far behind.
func (r *Repeats) WantAt(id fsm.GroupID, at int64, span time.Duration) {
	l := r.lesson(id.Tenant)
	defer r.mu.Unlock()
	if l.sample == nil || l.sample.Group() != id || !l.hasSuccessor || at < l.at || backlog.IsLater(at, l.at, 3*span) {
		l.sample = nil
	}
	l.isWanted, l.dueAt = true, at
}

// NoteDelivered learns from a request that the destination has stored. If a repeat is due, it returns that with its age.
func (r *Repeats) NoteDelivered(request *payload.Request, a client.Answer) (repeat *payload.Request, age time.Duration) {
	l := r.lesson(request.Tenant)
	defer r.mu.Unlock()
	r.isVictoriaMetrics = a.IsVictoriaMetrics
	if !r.mayLearn(l) || !l.isWanted {
		return nil, 0
	}
	for _, p := range request.Pieces {
		l.notePiece(p, request)
		if l.sample != nil && l.hasSuccessor && l.newest >= l.dueAt {
			l.isWanted = false
			return l.repeat(), time.Duration(min(uint64(l.newest-l.at), math.MaxInt32)) * time.Millisecond
		}
	}
	return nil, 0
}

// NoteRepeat learns from the response to a repeated sample. Only a 2xx that confirms it means yes.
func (r *Repeats) NoteRepeat(tenant string, age time.Duration, a client.Answer) {
	l := r.lesson(tenant)
	defer r.mu.Unlock()
	switch {
	case isAccepted(a):
		l.accepted, l.until = max(l.accepted, age), time.Now().Add(yesMemory)
	case a.Status == 0:
		l.accepted, l.isNo, l.until = 0, true, time.Now().Add(silenceMemory)
	default:
		l.accepted, l.isNo, l.until = 0, true, time.Now().Add(noMemory)
	}
}

// Summary says whether all tenants of which it is known accept repeats.
func (r *Repeats) Summary() (areAccepted, isKnown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.IsTold {
		return r.Told > 0, true
	}
	if r.isVictoriaMetrics && !r.takesAnyOrder() {
		return false, true
	}
	_, isContradicted := r.Claim.Contradiction()
	isKnown = r.isVictoriaMetrics || r.Claim != nil && !isContradicted
	for _, l := range r.tenants {
		if l.isNo && time.Since(l.until) < noMemory {
			return false, true
		}
		isKnown = isKnown || l.accepted > 0
	}
	return isKnown, isKnown
}

// IsVictoriaMetrics says whether the last delivered request was answered by VictoriaMetrics or vmagent.
func (r *Repeats) IsVictoriaMetrics() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isVictoriaMetrics
}

// TakeQuestion says whether the destination should be asked now which product it is. That matters only without a Claim.
func (r *Repeats) TakeQuestion(a client.Answer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !a.IsVictoriaMetrics || r.Claim != nil || time.Now().Before(r.askAgain) {
		return false
	}
	r.askAgain = time.Now().Add(silenceMemory)
	return true
}

// NoteProduct keeps the response to that question.
func (r *Repeats) NoteProduct(p client.Product) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.product = p
	r.askAgain = time.Now().Add(yesMemory)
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
