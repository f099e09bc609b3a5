package egress

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
)

const (
	// The bytes in flight begin at flightFirst, and stay between flightMin and flightMax.
	flightFirst = 256 << 10
	flightMin   = 64 << 10
	flightMax   = 8 << 20
	// flightParts is among how many requests the bytes in flight are divided.
	flightParts = 4
	// queueTime is how much longer than two round trips a request should take. So a request has about a second of a slow
	// link, and a broken connection costs no more than that.
	queueTime = time.Second
	// slowLink is the speed, in bytes per second, below which better compression is worth its CPU time.
	slowLink = 4 << 20
	// samplesSmall is a number of samples that every destination accepts in a request: Prometheus' default for max_samples_per_send.
	samplesSmall = 2000
	// limitDoubles is the time after which a learned limit is twice as high: the destination's may have been raised.
	limitDoubles = time.Minute
	// patienceMin is how long a request waits for a response at least, while others get theirs quickly.
	patienceMin = 8 * time.Second
	// cutsMemory is for how long broken connections are counted.
	cutsMemory = 5 * time.Minute
	// speedMemory is the number of requests over which speeds are averaged.
	speedMemory = 10
)

// pace decides how many bytes are in flight, and how large a request is. Both follow the measured speed, within the
// limits that the configuration and the destination set.
type pace struct {
	queue   Queue
	timeout time.Duration

	mu        sync.Mutex
	flight    int
	base      time.Duration // time of the quickest request: a round trip
	slowest   time.Duration // time of the slowest of the last requests
	delivered progress
	decoded   learnedLimit
	samples   learnedLimit
	suspect   learnedLimit // decoded size of a request that has failed, while its parts were accepted

	bytesPerSecond, samplesPerSecond float64
	linkWasFull                      time.Time
	cuts                             []time.Time
}

// progress counts what was delivered.
type progress struct{ stored, sent, samples int64 }

type learnedLimit struct {
	value int // zero: none
	at    time.Time
}

func (l *learnedLimit) get(configured int) int {
	doubled := time.Since(l.at) / limitDoubles
	if l.value == 0 || doubled > 30 {
		return configured
	}
	return min(l.value<<doubled, configured)
}

func (l *learnedLimit) lower(to int) { *l = learnedLimit{min(l.get(math.MaxInt), to), time.Now()} }

func newPace(q Queue, timeout time.Duration) *pace {
	return &pace{queue: q, timeout: timeout, flight: flightFirst}
}

func (p *pace) bytesInFlight() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.flight
}

// limit returns the largest size of the next requests.
func (p *pace) limit() size {
	p.mu.Lock()
	defer p.mu.Unlock()
	return size{
		Samples: uint64(p.samples.get(p.queue.MaxSamplesPerSend)),
		Decoded: p.decoded.get(int(p.queue.MaxBytesPerSend)),
		Stored:  p.flight / min(flightParts, p.queue.MaxShards),
	}
}

// partsFor returns into how many parts a planned request must be divided. A batch stays whole on a slow link, because
// its parts would have more bytes.
func (p *pace) partsFor(r *request) int {
	s, limit := r.size(), p.limit()
	n := max(ceilDivide(int(s.Samples), int(limit.Samples)), ceilDivide(s.Decoded, limit.Decoded))
	if len(r.pieces) > 1 || r.pieces[0].isRegrouped {
		n = max(n, s.Stored/(2*limit.Stored))
	}
	return n
}

func ceilDivide(a, b int) int { return (a + b - 1) / b }

// departure is the situation in which an attempt began.
type departure struct {
	size      size
	delivered progress
	wasAlone  bool // no more was in flight than is always allowed
}

func (p *pace) depart(s size, bytesInFlight int) departure {
	p.mu.Lock()
	defer p.mu.Unlock()
	return departure{s, p.delivered, p.flight == flightMin && bytesInFlight <= max(flightMin, s.Stored)}
}

// noteDelivered measures the speed: all that was delivered while the request was in flight, over its time. The bytes in
// flight become what that speed carries in the time that a request should take. A quick request never lowers them: there
// may have been little to send.
func (p *pace) noteDelivered(d departure, a client.Answer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.delivered.stored += int64(d.size.Stored)
	p.delivered.sent += int64(a.Bytes)
	p.delivered.samples += int64(d.size.Samples)
	took := max(a.Took, time.Microsecond)
	if p.base == 0 || took < p.base || d.wasAlone { // wasAlone: the destination has become slow, whatever the size
		p.base = took
	}
	p.slowest = max(took, p.slowest-p.slowest/speedMemory)
	target := min(2*p.base+queueTime, max(p.timeout/3, p.base+p.base/2))
	carried := int(min(float64(p.delivered.stored-d.delivered.stored)*target.Seconds()/took.Seconds(), flightMax))
	if took <= target {
		p.flight = max(p.flight, carried)
	} else {
		p.flight = max(min(p.flight, carried), p.flight/2, flightMin)
	}
	average(&p.bytesPerSecond, float64(p.delivered.sent-d.delivered.sent)/took.Seconds())
	average(&p.samplesPerSecond, float64(p.delivered.samples-d.delivered.samples)/took.Seconds())
	if took > target/2 && p.bytesPerSecond < slowLink {
		p.linkWasFull = time.Now()
	}
	if d.size.Decoded >= p.suspect.value {
		p.suspect = learnedLimit{}
	}
}

func average(of *float64, next float64) {
	if *of == 0 {
		*of = next
	}
	*of += (next - *of) / speedMemory
}

// noteFailure makes the next requests smaller after an attempt that may have been too much at once.
func (p *pace) noteFailure(d departure, a client.Answer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case a.Cut:
		p.forgetOldCuts()
		p.cuts = append(p.cuts, time.Now())
	case a.Outcome == client.Limited:
		p.samples.lower(max(int(d.size.Samples/2), samplesSmall)) // a limit on bursts looks like one on the rate
		fallthrough
	case a.Outcome == client.TimedOut, a.Status/100 == 5 && a.Took >= queueTime, // a storage or a proxy has given up
		a.Outcome == client.Cancelled: // drop_oldest may cancel each large request
		p.flight = max(p.flight/2, flightMin)
	}
}

// noteTooLarge limits requests to half the size of one that the destination has called too large.
func (p *pace) noteTooLarge(s size) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.decoded.lower(max(s.Decoded/2, 1<<10))
}

// noteSmallerHelped notes a request that kept failing since a time, and whose parts were accepted. That also happens at
// the end of an outage. So its size counts as too large only the second time.
func (p *pace) noteSmallerHelped(s size, since time.Time) {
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

// patience returns after how long a request without a response counts as lost in a silent connection. Zero: not known.
func (p *pace) patience() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.slowest == 0 {
		return 0
	}
	return max(patienceMin, 2*p.slowest)
}

// isLinkFull says whether a slow link has lately been the limit.
func (p *pace) isLinkFull() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.linkWasFull) < time.Minute
}

// describe adds what was measured to a status.
func (p *pace) describe(s *Status) {
	s.IsLinkFull = p.isLinkFull()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgetOldCuts()
	s.Speed, s.SamplesPerSecond, s.Cuts = int64(p.bytesPerSecond), int64(p.samplesPerSecond), len(p.cuts)
}

func (p *pace) forgetOldCuts() {
	p.cuts = slices.DeleteFunc(p.cuts, func(at time.Time) bool { return time.Since(at) > cutsMemory })
}

// isQuickerThan says whether the last requests took less than a time.
func (p *pace) isQuickerThan(limit time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.slowest > 0 && p.slowest < limit
}
