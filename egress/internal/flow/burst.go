package flow

import (
	"math"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// passedMemory is for how long an accepted request shows that its size is allowed.
	passedMemory = time.Minute
	// growEvery is how often a tenant's requests may double while smaller ones get 429 too.
	growEvery = 2 * time.Second
)

// burst is what a tenant's responses have shown about the samples that one request may have.
//
// A 429 may mean too many samples at once, too many a second, or too many requests. Only in the first case do smaller
// requests help, and in the last they harm. So a size is lowered only to what has passed before, and grows again when
// that is limited too.
type burst struct {
	limit    learnedLimit
	passed   int // samples of the largest request that was accepted lately
	passedAt time.Time
	grewAt   time.Time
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

func (b *burst) notePassed(samples int) {
	if samples >= b.passed {
		b.passed = samples
		b.passedAt = time.Now()
	}
	if samples > b.limit.get(math.MaxInt) {
		b.limit = learnedLimit{samples, time.Now()}
	}
}

// noteLimited learns from a 429.
func (p *Pace) noteLimited(d departure) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.burstOf(d.tenant)
	samples := int(d.size.Samples)
	if samples > b.passed {
		b.limit.lower(max(samples/2, b.passed, SamplesSmall))
		return
	}
	if b.limit.value > 0 && time.Since(b.grewAt) >= growEvery {
		b.grewAt = time.Now()
		b.limit = learnedLimit{2 * b.limit.get(p.limits.Samples), b.grewAt}
	}
}

// HasPassed says whether the destination has lately accepted a request of a tenant with so many samples.
func (p *Pace) HasPassed(tenant string, samples uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return int(samples) <= p.burstOf(tenant).passed
}

// samplesFor returns how many samples a request of a tenant may have.
func (p *Pace) samplesFor(tenant string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.burstOf(tenant).limit.get(p.limits.Samples)
}
