package flow

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/random"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// The bytes in flight begin at flightFirst, and stay between flightMin and flightMax.
	flightFirst = 256 << 10
	flightMin   = 64 << 10
	flightMax   = 8 << 20
	// samplesMin is the lowest bound on the samples in flight.
	samplesMin = 500
	// flightParts is the number of requests into which the bytes in flight are divided.
	flightParts = 4
	// lossyParts replaces flightParts for lossMemory after a high-latency link has lost a packet. Each loss slows its
	// connection for many round trips, so a few connections cannot fill such a link.
	lossyParts, lossMemory = 16, time.Minute
	// If packets also wait for longQueue, the link is full, and more connections only cause more losses. It then gets
	// one part for each partSpeed bytes per second, and at least thinParts.
	longQueue, partSpeed, thinParts = 500 * time.Millisecond, 8000, 2
	// queueTime is how much longer than two round trips a request should take. A request then occupies a slow link for
	// about a second, and a broken connection wastes no more than that.
	queueTime = time.Second
	// slowLink is the speed, in bytes per second, below which better compression is worth its CPU time.
	slowLink = 4 << 20
	// slowRoundTrip shows a full link even if no request is quicker: others may have filled it.
	slowRoundTrip = 3 * time.Second
	// nearRoundTrip is the time of the quickest request below which a storage counts as near.
	nearRoundTrip = 50 * time.Millisecond
	// SamplesSmall is a number of samples that every destination accepts in a request: Prometheus' default for max_samples_per_send.
	SamplesSmall = 2000
	// limitDoubles is the time after which a learned limit is twice as high: the destination's may have been raised.
	limitDoubles = time.Minute
	// cutsMemory is for how long broken connections are counted.
	cutsMemory = 5 * time.Minute
	// speedMemory is the number of requests over which speeds are averaged.
	speedMemory = 10
	// A link counts as quick while one of its last quickMemory requests had at least quickBytes, and was sent at
	// quickLink bytes per second or more. That is faster than a node can regroup.
	quickMemory, quickBytes, quickLink = 32, 32 << 10, 64 << 20
)

// Pace decides how many bytes are in flight, and how large a request is. Both follow the measured speed, within the
// limits that the configuration and the destination set.
type Pace struct {
	limits Limits

	mu        sync.Mutex
	flight    int
	samples   int           // the samples allowed in flight; used only with newest_first
	base      time.Duration // time of the quickest request: a round trip
	slowest   time.Duration // time of the slowest of the last requests
	delivered progress
	decoded   learnedLimit
	bursts    map[string]*burst // by tenant
	suspect   learnedLimit      // decoded size of a request that has failed, while its parts were accepted

	bytesPerSecond, samplesPerSecond float64
	requestBytes, requestSamples     float64 // averages of the delivered requests, as they were sent
	linkWasFull                      time.Time
	cuts                             []time.Time
	lostPacket, queueWasLong         time.Time
	quickFor                         int // for how many more requests the link counts as quick
}

// progress counts what was delivered.
type progress struct{ stored, sent, samples int64 }

// learnedLimit is a limit learned from the destination's responses. It doubles every limitDoubles.
type learnedLimit struct {
	value int // zero: none
	at    time.Time
}

// get returns the current limit, which is at most configured. The learned value doubles for each limitDoubles since it
// was set, because the destination's limit may have been raised.
func (l *learnedLimit) get(configured int) int {
	doubled := time.Since(l.at) / limitDoubles
	if l.value == 0 || doubled > 30 {
		return configured
	}
	return min(l.value<<doubled, configured)
}

// lower reduces the limit to at most to, and restarts the time after which it doubles.
func (l *learnedLimit) lower(to int) { *l = learnedLimit{min(l.get(math.MaxInt), to), time.Now()} }

// NewPace returns a pace that has measured nothing yet.
func NewPace(l Limits) *Pace {
	return &Pace{limits: l, flight: flightFirst, samples: SamplesSmall, bursts: map[string]*burst{}}
}

// BytesInFlight returns how many bytes may be in flight.
func (p *Pace) BytesInFlight() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.flight
}

// room returns how much may be in flight. With newest_first it limits the samples too: for a slow storage, even
// flightMin bytes can be half a minute of work, and a live request would wait behind them.
func (p *Pace) room() load {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.limits.IsNewestFirst {
		return load{bytes: p.flight, samples: math.MaxInt}
	}
	return load{bytes: p.flight, samples: p.samples}
}

// Limit returns the largest size of the next requests. A tenant may have a lower one, see PartsFor. A request gets a
// fixed fraction of the bytes in flight, and a smaller one on a distant link that has recently lost packets, which
// needs more connections.
func (p *Pace) Limit() payload.Size {
	p.mu.Lock()
	defer p.mu.Unlock()
	parts := flightParts
	if p.base >= nearRoundTrip && time.Since(p.lostPacket) < lossMemory {
		parts = lossyParts
		if time.Since(p.queueWasLong) < lossMemory {
			parts = min(max(int(p.bytesPerSecond/partSpeed), thinParts), lossyParts)
		}
	}
	return payload.Size{
		Samples: uint64(p.limits.Samples),
		Decoded: p.decoded.get(int(p.limits.Bytes)),
		Stored:  p.flight / min(parts, p.limits.Shards),
	}
}

// PartsFor returns the number of parts into which a planned request must be divided; 0 and 1 mean that it is sent
// whole. Every request must fit the tenant's burst and the limit on decoded size. Joined or regrouped batches are also
// divided if they are far above the limit on stored size, or, with newest_first, if a live request would wait too long
// behind their samples. A single batch is not, because its parts would add up to more bytes, unless it becomes many
// times larger as classic series.
func (p *Pace) PartsFor(r *payload.Request) int {
	s, limit := r.Size(), p.Limit()
	n := max(ceilDivide(int(s.Samples), p.samplesFor(r.Tenant)), ceilDivide(s.Decoded, limit.Decoded))
	if r.HasClassic() {
		n = max(n, ceilDivide(s.Stored, limit.Stored))
	}
	if len(r.Pieces) > 1 || r.Pieces[0].IsRegrouped || r.HasClassic() {
		n = max(n, s.Stored/(2*limit.Stored))
		if p.limits.IsNewestFirst {
			n = max(n, ceilDivide(int(s.Samples), max(p.room().samples/2, samplesMin)))
		}
	}
	return n
}

func ceilDivide(a, b int) int { return (a + b - 1) / b }

// departure is a snapshot taken when an attempt starts, from which recordDelivered computes the speed.
type departure struct {
	tenant    string
	size      payload.Size
	delivered progress
	wasAlone  bool // no more was in flight than is always allowed
}

// depart returns a snapshot of the delivered totals when a request is admitted, from which its speed is computed later.
// inFlight includes that request. wasAlone is set if the load is already at its minimum. A slow response then cannot be
// due to queueing, so its duration may be taken as the new round-trip time.
func (p *Pace) depart(tenant string, s payload.Size, inFlight load) departure {
	p.mu.Lock()
	defer p.mu.Unlock()
	wasAlone := p.flight == flightMin && inFlight.bytes <= max(flightMin, s.Stored)
	if p.limits.IsNewestFirst { // few bytes may still be a long queue, whose time must not count as a round trip
		isLeast := wasAlone || p.samples == samplesMin
		wasAlone = isLeast && inFlight.samples <= max(samplesMin, int(s.Samples))
	}
	return departure{tenant, s, p.delivered, wasAlone}
}

// recordDelivered adjusts the bytes in flight after a delivery. The speed is everything that was delivered while the
// request was in flight, divided by the request's duration. The bytes in flight move towards what that speed transfers
// in the target duration of a request. A request that beat the target never lowers them, because there may have been
// little to send.
//
// It also updates the other measurements: base is the round-trip time, slowest is a decaying maximum of the durations,
// and quickFor counts down the requests for which the link still counts as very fast. linkWasFull is when a slow link
// last limited delivery. suspect is a request size that may be too large; it is cleared once a request of that size is
// delivered.
func (p *Pace) recordDelivered(d departure, a client.Answer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.delivered.stored += int64(d.size.Stored)
	p.delivered.sent += int64(a.Bytes)
	p.delivered.samples += int64(d.size.Samples)
	p.burstOf(d.tenant).recordAccepted(int(d.size.Samples))
	took := max(a.Took, time.Microsecond)
	if p.base == 0 || took < p.base || d.wasAlone { // wasAlone: the destination has become slow, whatever the size
		p.base = took
	}
	if a.HasLostPackets {
		p.lostPacket = time.Now()
	}
	if a.QueueDelay >= longQueue || a.RoundTrip >= slowRoundTrip {
		p.queueWasLong = time.Now()
	}
	p.quickFor = max(p.quickFor-1, 0)
	if a.Bytes >= quickBytes && float64(a.Bytes) >= quickLink*took.Seconds() && !p.limits.HasBandwidth {
		p.quickFor = quickMemory
	}
	p.slowest = max(took, p.slowest-p.slowest/speedMemory)
	target := min(2*p.base+queueTime, max(p.limits.Timeout/3, p.base+p.base/2))
	follow := func(inFlight int, delivered int64, least int, target time.Duration) int {
		carried := int(min(float64(delivered)*target.Seconds()/took.Seconds(), flightMax))
		if took <= target {
			return max(inFlight, carried)
		}
		return max(min(inFlight, carried), inFlight/2, least)
	}
	p.flight = follow(p.flight, p.delivered.stored-d.delivered.stored, flightMin, target)
	// At a slow storage the quickest request is mostly work, and a live request would wait for each multiple of it.
	p.samples = follow(p.samples, p.delivered.samples-d.delivered.samples, samplesMin, min(target, p.base+queueTime))
	average(&p.bytesPerSecond, float64(p.delivered.sent-d.delivered.sent)/took.Seconds())
	average(&p.samplesPerSecond, float64(p.delivered.samples-d.delivered.samples)/took.Seconds())
	if d.size.Samples > 0 {
		average(&p.requestBytes, float64(a.Bytes))
		average(&p.requestSamples, float64(d.size.Samples))
	}
	if (took > target/2 || a.RoundTrip >= slowRoundTrip) && p.bytesPerSecond < slowLink {
		p.linkWasFull = time.Now()
	}
	if d.size.Decoded >= p.suspect.value {
		p.suspect = learnedLimit{}
	}
}

// recordRoundTrip records the duration of a request with a single sample. With a slow storage, only such a request
// separates the round trip from the processing time.
func (p *Pace) recordRoundTrip(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.base = min(p.base, max(took, time.Microsecond))
}

// average updates an exponential moving average over about speedMemory values. The first value initializes it.
func average(of *float64, next float64) {
	if *of == 0 {
		*of = next
	}
	*of += (next - *of) / speedMemory
}

// recordFailure counts broken connections, and halves the bytes in flight after a failure that too much load may have
// caused.
func (p *Pace) recordFailure(a client.Answer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case a.Cut:
		p.forgetOldCuts()
		p.cuts = append(p.cuts, time.Now())
	case a.Outcome == client.TimedOut, a.Status/100 == 5 && a.Took >= queueTime, // a storage or a proxy has given up
		a.Outcome == client.Cancelled: // drop_oldest may cancel each large request
		p.flight = max(p.flight/2, flightMin)
	}
}

// recordFallback starts again with small requests when the compact encoding ends. The bytes in flight count Snappy
// blocks, so what the link carried in a second could now take half a minute.
func (p *Pace) recordFallback() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flight = flightMin
}

// BytesPerSample returns the recent size of a sample as it is sent, or zero if none was delivered.
func (p *Pace) BytesPerSample() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requestBytes / max(p.requestSamples, 1)
}

// RecordTooLarge limits requests to half the size of one that the destination has called too large.
func (p *Pace) RecordTooLarge(s payload.Size) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.decoded.lower(max(s.Decoded/2, 1<<10))
}

// RecordSmallerHelped records that a request of size s kept failing from since on, and that its parts were then
// accepted. That also happens when an outage ends, so the size limit is lowered only the second time. The first time
// only marks the size as suspect.
func (p *Pace) RecordSmallerHelped(s payload.Size, since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch isRecent := p.suspect.value > 0 && time.Since(p.suspect.at) < 2*limitDoubles; {
	case !isRecent:
		p.suspect = learnedLimit{s.Decoded, time.Now()}
	case since.After(p.suspect.at) && s.Decoded <= p.decoded.get(math.MaxInt):
		p.decoded.lower(s.Decoded / 2)
		p.suspect = learnedLimit{s.Decoded, time.Now()}
	}
}

// IsLinkFull reports whether a slow link has limited delivery within the last minute.
func (p *Pace) IsLinkFull() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.linkWasFull) < time.Minute
}

// HasLongQueue reports whether packets have lately waited for the link.
func (p *Pace) HasLongQueue() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.queueWasLong) < lossMemory
}

// IsQuick reports whether the link is so fast that neither its bandwidth nor its latency limits delivery.
func (p *Pace) IsQuick() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.quickFor > 0
}

// Measured returns the recent speed, and how many connections have lately broken.
func (p *Pace) Measured() (bytesPerSecond, samplesPerSecond int64, cuts int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgetOldCuts()
	return int64(p.bytesPerSecond), int64(p.samplesPerSecond), len(p.cuts)
}

// forgetOldCuts removes the broken connections that are older than cutsMemory from the count that the status shows. The
// caller holds the lock.
func (p *Pace) forgetOldCuts() {
	p.cuts = slices.DeleteFunc(p.cuts, func(at time.Time) bool { return time.Since(at) > cutsMemory })
}

// Slowest returns the time of the slowest of the last requests; zero if none was delivered.
func (p *Pace) Slowest() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.slowest
}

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

// Limits are what the operator has set for a destination.
type Limits struct {
	Samples, Shards        int
	Bytes                  int64 // of one request, decoded
	HasBandwidth           bool  // the bytes per second are limited
	IsNewestFirst          bool  // live samples must not wait behind a backlog that is on its way
	IsCompact              bool  // the compact encoding is used if the destination supports it
	IsZstd                 bool  // zstd is used if the destination supports it
	Timeout                time.Duration
	MinBackoff, MaxBackoff time.Duration
	Jitter                 *random.Source
}

// Backoff returns the pause after the given number of consecutive failures. It doubles from MinBackoff to MaxBackoff,
// and is shortened at random by at most a tenth, so that several nodes or destinations do not retry at the same moment.
func (l Limits) Backoff(failures int) time.Duration {
	d := l.MinBackoff
	for ; failures > 1 && d < l.MaxBackoff; failures-- {
		d *= 2
	}
	d = min(d, l.MaxBackoff)
	return d - time.Duration(l.Jitter.Int64N(int64(d)/10+1))
}
