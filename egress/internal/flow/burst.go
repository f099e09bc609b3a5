package flow

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// passedMemory is for how long an accepted request shows that its size is allowed.
	passedMemory = time.Minute
	// limitedPart is for how much of max_backoff a request gets 429 until its size is suspected: a second by default.
	limitedPart = 5
)

// burst is what a tenant's responses have shown about the samples that one request may have.
//
// A 429 may mean too many samples at once, too many a second, or too many requests. Only in the first case do smaller
// requests help, and in the last they harm. So waiting is tried first, and a size is never lowered below one that passes.
type burst struct {
	limit    learnedLimit
	passed   int // samples of the largest request that was accepted lately
	passedAt time.Time
	// waited is how long the tenant last got 429 before a request passed without having been halved.
	waited       time.Duration
	limitedSince time.Time // the first 429 since a request was accepted or halved
}

// burstOf returns the burst of a tenant. The caller holds the lock.
func (p *Pace) burstOf(tenant string) *burst {
	if len(p.bursts) > fsm.GroupsMax {
		clear(p.bursts)
	}
	b := p.bursts[tenant]
	if b == nil {
		b = &burst{}
		p.bursts[tenant] = b
	}
	if time.Since(b.passedAt) > passedMemory {
		b.passed = 0
	}
	return b
}

func (b *burst) recordPassed(samples int) {
	if samples >= b.passed {
		b.passed = samples
		b.passedAt = time.Now()
	}
	if !b.limitedSince.IsZero() {
		b.waited = min(time.Since(b.limitedSince), passedMemory)
		b.limitedSince = time.Time{}
	}
}

func (p *Pace) recordLimited(tenant string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if b := p.burstOf(tenant); b.limitedSince.IsZero() {
		b.limitedSince = time.Now()
	}
}

// MayPassLater says whether a request that has got 429 for some time may still be accepted as it is.
func (p *Pace) MayPassLater(tenant string, samples uint64, limitedFor time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.burstOf(tenant)
	return int(samples) <= b.passed || limitedFor < max(p.limits.MaxBackoff/limitedPart, b.waited)
}

// RecordTooMany limits the requests of a tenant to half of one for which waiting has not helped.
func (p *Pace) RecordTooMany(tenant string, samples uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.burstOf(tenant)
	b.limitedSince = time.Time{}
	if int(samples) > b.passed {
		b.limit.lower(max(int(samples/2), b.passed, SamplesSmall))
	}
}

// samplesFor returns how many samples a request of a tenant may have.
func (p *Pace) samplesFor(tenant string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.burstOf(tenant).limit.get(p.limits.Samples)
}
