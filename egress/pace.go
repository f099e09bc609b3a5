package egress

import (
	"sync"
	"time"
)

const (
	// samplesFirst is how many samples the first requests to a destination have at most.
	samplesFirst = 10_000
	// samplesSmall is a number of samples that every destination accepts in a request: Prometheus' default for max_samples_per_send.
	samplesSmall = 2000
)

// limits bound the next stretch of the log, and the requests that carry it.
type limits struct {
	samples  int // most samples of one request
	requests int // most requests side by side
}

// samplesInStretch returns how many samples a stretch may have. Hashes do not spread series evenly over several requests, so some room is
// left.
func (l limits) samplesInStretch() uint64 {
	if l.requests == 1 {
		return uint64(l.samples)
	}
	return uint64(l.samples) * uint64(l.requests) / 8 * 7
}

const (
	// trialStretches is how many stretches are sent with a new number of requests, to measure its speed. The fastest stretch counts.
	trialStretches = 4
	// trialGain is how many times as fast delivery must be with twice as many requests. If it is slower, they are not worth the CPU time.
	trialGain = 1.2
	// trialPause is how many stretches are sent after a trial without gain until the next trial.
	trialPause = 256
)

// pace decides the size and the number of the next requests. While a destination keeps up, it gets one request at a time. When it is the
// bottleneck, requests grow. Then more are sent side by side, as long as that is faster.
type pace struct {
	others *pace // pace of the delivery for the other tenants; nil unless this is the delivery of a single tenant

	mu  sync.Mutex
	now limits
	max limits

	tooLarge struct { // the limit that halveLargestRequest has set
		samples   int
		until     time.Time
		perSample time.Duration // after a slow failure: the time that the request took for each sample; else zero
	}

	last struct { // the last stretch that was sent
		began    time.Time
		samples  uint64
		requests int
	}
	full int // how many stretches in a row were full, up to the last one

	sent   int     // stretches that were sent with the present number of requests; negative: a pause until the next trial
	rate   float64 // the most samples a second with the present number of requests
	before float64 // the most samples a second with half as many requests
}

func newPace(q Queue) *pace {
	return &pace{now: limits{min(samplesFirst, q.MaxSamplesPerSend), 1}, max: limits{q.MaxSamplesPerSend, q.MaxShards}}
}

// get returns the limits for the next requests. A tenant with a cursor of its own has no more requests in flight than all others together.
func (p *pace) get() limits {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.others != nil {
		return limits{p.now.samples, min(p.now.requests, p.others.get().requests)}
	}
	return p.now
}

// noteStretch notes the next stretch, just before it is sent. The destination has had nothing to do since the time idle. If a full stretch
// was ready before that time, the destination is the bottleneck. If it became ready later, this node is: it divides series too slowly.
func (p *pace) noteStretch(next *stretch, idle time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, now := p.last, time.Now()
	p.last.began, p.last.samples, p.last.requests = now, next.samples, next.limits.requests
	if p.full++; !next.full {
		p.full = 0
	}
	switch {
	case next.full && !next.built.After(idle):
		p.raiseLimits(last.requests, float64(last.samples)/now.Sub(last.began).Seconds())
	case p.now.requests == 1:
	case next.full:
		p.setRequests(p.now.requests/2, -trialPause, 0)
	default:
		p.setRequests(p.now.requests/2, 0, 0)
	}
}

// isBehind says whether the destination has been behind for a while.
func (p *pace) isBehind() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.full >= behindAfter
}

// raiseLimits allows larger requests, and then more requests side by side. The arguments say in how many requests the last stretch was
// sent, and with how many samples a second. The caller holds the lock.
func (p *pace) raiseLimits(requests int, rate float64) {
	if most := p.samplesMax(); p.now.samples < most {
		p.now.samples = min(2*p.now.samples, most)
		return
	}
	if requests != p.now.requests { // the last stretch was made before the number of requests changed
		return
	}
	if p.sent++; p.sent > 0 { // the speed between two trials does not count
		p.rate = max(p.rate, rate)
	}
	switch {
	case p.sent < trialStretches:
	case p.rate < trialGain*p.before:
		p.setRequests(p.now.requests/2, -trialPause, 0)
	case p.now.requests < p.max.requests:
		p.setRequests(min(2*p.now.requests, p.max.requests), 0, p.rate)
	}
}

func (p *pace) setRequests(n, sent int, before float64) {
	p.now.requests, p.sent, p.rate, p.before = max(n, 1), sent, 0, before
}

// halveRequests makes the next requests half as large as one that was too much at once for the destination.
func (p *pace) halveRequests(samples uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now.samples = min(p.now.samples, max(int(samples/2), samplesSmall))
}

// tooLargeMemory is how long halveLargestRequest limits requests. After that they may grow again: the destination's limit may have been
// raised.
const tooLargeMemory = 10 * time.Minute

// halveLargestRequest limits requests for tooLargeMemory to half the size of a request that was too large, or took too long. took is zero
// in the first case. Meanwhile a destination that is behind gets more requests side by side.
func (p *pace) halveLargestRequest(samples uint64, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	most := max(min(p.samplesMax(), int(samples/2)), 1)
	p.now.samples, p.tooLarge.samples, p.tooLarge.until = min(p.now.samples, most), most, time.Now().Add(tooLargeMemory)
	p.tooLarge.perSample = took / time.Duration(max(samples, 1))
}

// noteDelivered ends the limit after a slow failure if the destination is more than twice as fast now. Then the cause was an outage, and
// not the size.
func (p *pace) noteDelivered(samples uint64, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if 2*took < time.Duration(samples)*p.tooLarge.perSample {
		p.tooLarge.until = time.Time{}
	}
}

// samplesMax returns up to how many samples requests may grow. The caller holds the lock.
func (p *pace) samplesMax() int {
	if time.Now().Before(p.tooLarge.until) {
		return p.tooLarge.samples
	}
	return p.max.samples
}
