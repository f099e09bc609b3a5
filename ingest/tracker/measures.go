package tracker

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// presumedInterval is the usual interval between requests while no source of the group has a known one. It is the default scrape
	// interval of Prometheus.
	presumedInterval = time.Minute
	// burstGap is the shortest gap between requests of different scrapes. The shards of a source send one scrape in several requests, with
	// shorter gaps.
	burstGap = 500 * time.Millisecond
	// paceKnown is how long a source must have sent until an estimate is possible from short gaps alone.
	paceKnown = 10 * time.Second
	// paceHorizon says how fast old observations lose weight. After an outage, the estimates are normal again after about three times
	// paceHorizon.
	paceHorizon = time.Minute
	// sendDeadline is how long Prometheus waits by default for a request to fill.
	sendDeadline = 5 * time.Second
	// gapMax is the longest gap between requests that counts. A longer gap counts as gapMax.
	gapMax = 10 * time.Minute
)

// intervalEstimate estimates the usual interval between a source's requests. Each gap has a weight, which is its own length. So a source
// whose ten shards send together once a minute has an interval of one minute. The plain mean would be six seconds, and the source would
// count as silent too early.
type intervalEstimate struct {
	first, last time.Time
	interval    time.Duration // estimated interval between requests; 0: not known yet
	longest     time.Duration // longest gap between requests so far, while the interval is not known
	pauses      longestGaps
	learned     time.Duration // for how long earlier leaders have seen the source send
	// learnedSending is learned without the pauses of minutes.
	learnedSending time.Duration
}

// longestGaps has the longest gap between requests in this period, and in the two before it. A source with few targets
// and slow scrapes has one long gap in each round, which a mean hides.
type longestGaps struct {
	begin time.Time
	gaps  [3]time.Duration
}

// note returns the longest gap that has come in both earlier periods.
func (l *longestGaps) note(gap time.Duration, now time.Time) time.Duration {
	if now.Sub(l.begin) > presumedInterval+paceKnown {
		l.begin, l.gaps = now, [3]time.Duration{0, l.gaps[0], l.gaps[1]}
	}
	if gap <= presumedInterval+sendDeadline { // a longer one is an outage, or shows in the mean
		l.gaps[0] = max(l.gaps[0], min(gap, presumedInterval))
	}
	return min(l.gaps[1], l.gaps[2])
}

// add adds the gaps that earlier leaders have seen. Their last period goes on.
func (l *longestGaps) add(earlier longestGaps, now time.Time) {
	for i, gap := range earlier.gaps {
		l.gaps[i] = max(l.gaps[i], gap)
	}
	l.begin = now
}

// intervalFor returns the usual interval of a source that pauses so long in each round of scrapes. Twice that
// leaves room for a request that waits to fill.
func intervalFor(pause time.Duration) time.Duration {
	return max(pause*2/3, min(pause, (pause+sendDeadline)/2))
}

// noteRequest notes that the source has sent a request.
func (p *intervalEstimate) noteRequest(now time.Time) {
	if p.first.IsZero() {
		p.first, p.last = now, now
		return
	}
	gap := now.Sub(p.last)
	if gap <= 0 {
		return // the clock stood still or was set back
	}
	pause := p.pauses.note(gap, now)
	if !p.isNew() { // a much longer gap is probably an outage
		gap = min(gap, max(2*p.interval, presumedInterval))
	}
	p.last = now
	gap = min(gap, gapMax)
	if p.interval == 0 {
		p.noteFirstGaps(gap)
		return
	}
	weight := float64(gap) / float64(gap+paceHorizon)
	p.interval += time.Duration(weight * float64(gap-p.interval))
	p.interval = max(p.interval, intervalFor(pause), time.Nanosecond) // 0 would mean that the interval is not known
}

// sparsePause is a pause between requests that Prometheus makes only when it has nothing to send.
const sparsePause = sendDeadline * 3 / 2

// usual returns the interval, given the length of a round of scrapes, or 0 if that is not known. No pause of a healthy
// source is longer than a round.
func (p *intervalEstimate) usual(round time.Duration) time.Duration {
	gaps := p.pauses.gaps
	slices.Sort(gaps[:])
	longest, recurring := gaps[len(gaps)-1], gaps[len(gaps)-2]
	if recurring > sparsePause || longest > sparsePause && p.isNew() {
		longest = max(longest, round) // it has so few targets that the end of one can lengthen its pause by any amount
	}
	round = cmp.Or(round, presumedInterval)
	unseen := round - max(p.last.Sub(p.first), p.learned) // the rest of its first round may be one pause
	return max(p.interval, intervalFor(min(max(longest, unseen), round)))
}

// isNew says whether the estimate rests on too short a time to be reliable.
func (p *intervalEstimate) isNew() bool { return p.last.Sub(p.first) < 2*paceHorizon }

func (p *intervalEstimate) noteFirstGaps(gap time.Duration) {
	p.longest = max(p.longest, gap)
	if gap >= burstGap || p.last.Sub(p.first) >= paceKnown {
		p.interval = p.longest
	}
}

// metadataOnlyMax is how long metadata alone shows that a source is alive. Prometheus considers a series stale after this time.
const metadataOnlyMax = 5 * time.Minute

// metadataStreak measures for how long a source has sent nothing but metadata. A request that was not decoded ends the streak.
type metadataStreak struct {
	since    time.Time
	requests int // requests that have arrived since metadata was last found
}

func (m *metadataStreak) noteRequest() { m.requests++ }

// noteMetadata notes that a request, for which noteRequest was called, has no samples.
func (m *metadataStreak) noteMetadata(now time.Time) {
	if m.requests > 1 || m.since.IsZero() {
		m.since = now
	}
	m.requests = 0
}

func (m *metadataStreak) isTooLong(now time.Time) bool {
	return m.requests == 0 && !m.since.IsZero() && now.Sub(m.since) >= metadataOnlyMax
}

// rateEstimate estimates how many samples a source sends per second. It knows the size of all bodies of about the last minute. The
// bodies that are decoded show how many samples a byte holds. The more of them, the better the estimate.
type rateEstimate struct {
	sum     float64 // size of the received bodies in bytes; older bodies count less
	at      time.Time
	since   time.Time
	decoded decodedSums
}

// decodedSums adds up the bodies that were decoded. A mean of their ratios would give a small body, which compresses
// badly, as much weight as a full one.
type decodedSums struct {
	samples, bytes float64
	at             time.Time // the arrival of the newest body; older ones count less
}

// weightAfter returns how much a body still counts some time after its arrival.
func weightAfter(age time.Duration) float64 {
	return math.Exp(-max(0, age.Seconds()) / paceHorizon.Seconds())
}

func (f *rateEstimate) addBytes(now time.Time, bytes int) {
	if f.since.IsZero() {
		f.since, f.at = now, now
	}
	if now.Before(f.since) {
		return
	}
	f.sum = f.decayedSum(now) + float64(bytes)
	if now.After(f.at) {
		f.at = now
	}
}

// decayedSum returns the value of sum at a later time, when its bytes count less.
func (f *rateEstimate) decayedSum(now time.Time) float64 {
	return f.sum * weightAfter(now.Sub(f.at))
}

// skipUntil leaves the time before until out of the estimate, because no request could arrive in that time.
func (f *rateEstimate) skipUntil(until time.Time) {
	if d := until.Sub(f.at); d > 0 {
		f.since, f.at = f.since.Add(d), until
	}
}

// restart counts bytes from a time on, unless it waits for a later one. It keeps the samples per byte until then.
func (f *rateEstimate) restart(from time.Time) {
	if from.After(f.since) {
		f.sum, f.since, f.at = 0, from, from
	}
}

// noteSamplesPerByte notes a decoded body. It ignores bodies without samples.
func (f *rateEstimate) noteSamplesPerByte(samples uint64, bytes int, arrived time.Time) {
	if bytes == 0 || samples == 0 {
		return
	}
	d := &f.decoded
	// The bodies from before a restart were probably fuller. They count only until there is a later one.
	switch wasRestarted := d.at.Before(f.since); {
	case wasRestarted && !arrived.Before(f.since):
		*d = decodedSums{}
	case !wasRestarted && arrived.Before(f.since):
		return
	}
	kept := weightAfter(arrived.Sub(d.at))
	added := weightAfter(d.at.Sub(arrived))
	d.samples = kept*d.samples + added*float64(samples)
	d.bytes = kept*d.bytes + added*float64(bytes)
	d.at = latestTime(d.at, arrived)
}

// samplesPerSecond returns the estimated samples per second, or NaN until the source has sent for paceKnown.
func (f *rateEstimate) samplesPerSecond(now time.Time) float64 {
	if f.since.IsZero() || now.Sub(f.since) < paceKnown {
		return math.NaN()
	}
	// Old bytes count less and less. So after a time t, sum has reached only the part 1-e^(-t/horizon) of its final value.
	open := paceHorizon.Seconds() * (1 - math.Exp(-now.Sub(f.since).Seconds()/paceHorizon.Seconds()))
	return f.decayedSum(now) * f.decoded.samples / max(f.decoded.bytes, 1) / open
}

// gainSlack is how much a source's lag must decrease to show that the source catches up, in milliseconds. Smaller changes are normal.
const gainSlack = 1000

// recentMin holds the smallest value of the current period, and of the period before.
type recentMin struct {
	begin, last time.Time // when the current period began, and when the last value was noted
	now, before int64
}

func (m *recentMin) noteValue(value int64, at time.Time, period time.Duration) {
	switch {
	case at.Sub(m.last) >= 2*period: // the value is the first one, or follows a pause
		m.begin, m.now, m.before = at, value, value
	case at.Sub(m.begin) >= period:
		m.begin, m.now, m.before = at, value, m.now
	default:
		m.now = min(m.now, value)
	}
	m.last = at
}

func (m *recentMin) smallest() int64 { return min(m.now, m.before) }

// isBelowLastPeriod says whether the smallest value of this period is below that of the period before, by more than slack. Periods must be
// so long that normal ups and downs fit into each of them.
func (m *recentMin) isBelowLastPeriod(slack int64) bool { return m.now < m.before-slack }
