package flow

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// acceptedMemory is how long an accepted request counts as evidence that its size is allowed.
	acceptedMemory = time.Minute
	// limitedPart sets how long a request gets 429 before its size is suspected: max_backoff/limitedPart, a second by
	// default.
	limitedPart = 5
)

// burst tracks how many samples a tenant may send in one request, as learned from 429 responses.
//
// A 429 may mean too many samples in one request, too many samples per second, or too many requests. Smaller requests
// help only in the first case, and make the last one worse. So waiting is tried first, and the limit is never lowered
// below a size that was recently accepted.
type burst struct {
	limit      learnedLimit
	accepted   int // samples of the largest request that was accepted lately
	acceptedAt time.Time
	// waited is how long the tenant's last run of 429 responses lasted, if it ended without a request being halved.
	waited       time.Duration
	limitedSince time.Time // the first 429 since a request was accepted or halved
}

// burstOf returns what is known about how many samples a tenant may send in one request, and creates that state if
// necessary. It forgets the largest accepted size after acceptedMemory, because the tenant's limit may have changed.
// The caller holds the lock.
func (p *Pace) burstOf(tenant string) *burst {
	if len(p.bursts) > fsm.GroupsMax {
		clear(p.bursts)
	}
	b := p.bursts[tenant]
	if b == nil {
		b = &burst{}
		p.bursts[tenant] = b
	}
	if time.Since(b.acceptedAt) > acceptedMemory {
		b.accepted = 0
	}
	return b
}

// recordAccepted records that a request with this many samples was accepted, so that a later 429 is not blamed on such
// a size. If it ends a run of 429 responses, it remembers how long waiting took to help.
func (b *burst) recordAccepted(samples int) {
	if samples >= b.accepted {
		b.accepted = samples
		b.acceptedAt = time.Now()
	}
	if !b.limitedSince.IsZero() {
		b.waited = min(time.Since(b.limitedSince), acceptedMemory)
		b.limitedSince = time.Time{}
	}
}

// recordLimited records when a tenant's run of 429 responses began, to measure how long waiting takes to help.
func (p *Pace) recordLimited(tenant string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if b := p.burstOf(tenant); b.limitedSince.IsZero() {
		b.limitedSince = time.Now()
	}
}

// MayPassLater reports whether a request that has been getting 429 for limitedFor should keep waiting instead of being
// halved. It should if a request of its size was recently accepted, or if it has not yet waited as long as was needed
// the last time (b.waited), and at least a fraction of max_backoff.
func (p *Pace) MayPassLater(tenant string, samples uint64, limitedFor time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.burstOf(tenant)
	return int(samples) <= b.accepted || limitedFor < max(p.limits.MaxBackoff/limitedPart, b.waited)
}

// RecordTooMany records that waiting has not helped a request of this size, and limits the tenant's requests to half of
// it.
func (p *Pace) RecordTooMany(tenant string, samples uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.burstOf(tenant)
	b.limitedSince = time.Time{}
	if int(samples) > b.accepted {
		b.limit.lower(max(int(samples/2), b.accepted, SamplesSmall))
	}
}

// samplesFor returns how many samples a request of a tenant may have.
func (p *Pace) samplesFor(tenant string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.burstOf(tenant).limit.get(p.limits.Samples)
}
