package tracker

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// Source has the leader's observations of one source.
type Source struct {
	Group fsm.GroupID // copies of the names, which do not keep a request in memory
	Name  string

	group             *group
	pace              intervalEstimate
	flow              rateEstimate
	recent            recentIDs
	weight            uint64
	unnamed           bool          // the source sends no name, so Name is its address
	neverCurrent      bool          // the source cannot become current, or this leader has not heard of it
	mayGiveUp         bool          // see Request
	sender            string        // see Request
	steadySince       time.Time     // since when the source has sent requests without a silence
	freshSince        time.Time     // since when the source's samples are as new as those of the current source; zero: they are older
	freshAt           time.Time     // when that was last so
	fullerSince       time.Time     // since when the source sends clearly more samples than the current source; zero: it does not
	newest            int64         // newest believable sample time, Unix milliseconds; 0: none yet
	newestAt          time.Time     // when newest came
	behind            recentMin     // how far newest was behind the present time, in milliseconds; negative if the source's clock is ahead
	ahead             recentMin     // how far the samples were ahead of the present time, in nanoseconds, also if they are not believed
	gainedAt          time.Time     // when the source's samples last came closer to the present time
	readable          bool          // the source has sent a valid body; without one it does not become current
	nextBodyCheck     time.Time     // when the next body of this standby is to be decoded
	lag               time.Duration // smallest lag of the source: the time from the newest sample of a request to its arrival; valid if lagKnown
	lagKnown          bool
	recentLag         recentMin     // the lag in nanoseconds, in periods of lagMemory
	acceptingAtLast   time.Duration // Tracker.accepting at the last request of the source
	rejectedAsStandby bool          // the source's last request as a standby was rejected, so its samples are newer than newest
	rejectedAt        time.Time     // when a request was last rejected so
	resumedAt         int64         // see fsm.Arrival.ResumedAt
	timeoutBefore     time.Duration // silenceTimeout when a request of the source last went into the log, or came as a standby's
	clock             clockReading
	votes             clockVotes
	sendsUp           bool
	wrongSince        time.Time // since when the source's sample times cannot be right; zero: they can
	isFarLarger       bool      // the current source sends only a fraction of what this one does
	largerSince       time.Time // since when that has been so, but for short swings; zero: it has not
	leadsSince        time.Time // see hasOvertaken
	servers           servers
	sampled           servers // any series of its first requests; see NoteSeries
	replicas          replicaValues
	metadata          metadataStreak
	hasPaused         bool // for a second before its last request
	overlap           overlapCheck
}

// noteRequest notes that the source has sent a request. The caller holds mu.
func (s *Source) noteRequest(r Request, now time.Time) {
	if allRejected := s.silenceExcusedUntil(); !s.steadySince.IsZero() && allRejected.After(s.pace.last) {
		s.pace.last = allRejected // all requests were rejected unread, so a source that only labels name could not be seen
		s.flow.skipUntil(allRejected)
	}
	if s.steadySince.IsZero() || s.isSilent(now) {
		s.steadySince, s.freshSince, s.resumedAt = now, time.Time{}, 0
	}
	s.acceptingAtLast = s.group.accepting
	s.hasPaused = now.Sub(s.pace.last) >= time.Second
	s.pace.noteRequest(now)
	s.metadata.noteRequest()
	s.group.longestKnown = false
	s.group.wake()
	s.weight, s.unnamed, s.neverCurrent = r.Weight, r.Unnamed, r.NeverCurrent
	s.mayGiveUp = r.MayGiveUp
	s.sender = r.Sender
}

// IsOneOfMany reports whether there are many sources, and this one has nothing queued, as its pause shows.
func (s *Source) IsOneOfMany(many int) bool {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	return s.hasPaused && s.group.Tracker.sources >= many
}

// NeedsBodyCheck says whether the next body of a standby must be decoded, to see how new its samples are. That is so about twice in the
// shorter one of preempt_after and failover_timeout: a standby without newer samples does not take over. Only a body with newer samples
// counts as a check. Otherwise metadata, old samples or unreadable bodies could hide the new samples of the source.
//
// Each body is decoded while the source seems to send more than the current one, because a few bodies give only a rough rate.
func (s *Source) NeedsBodyCheck() bool {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	isInDoubt := !s.wrongSince.IsZero() || !s.fullerSince.IsZero() || s.mayBeUnrelated() || s.isAudited()
	return isInDoubt || !s.group.deps.Now().Before(s.nextBodyCheck)
}

// SetReadable notes that the source has sent a valid body. From then on it may become current.
func (s *Source) SetReadable() {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	s.readable = true
}

// SetRejected notes whether the source's last request as a standby was rejected.
func (s *Source) SetRejected(is bool) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	if s.rejectedAsStandby = is; is {
		s.rejectedAt = s.group.deps.Now()
	}
}

// NoteCounts notes the counts and sample times of a decoded body.
func (s *Source) NoteCounts(c wire.Counts, ups Ups, bytes int) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	g.wake()
	s.readable = true
	s.flow.noteSamplesPerByte(c.Samples(), bytes, g.deps.Now())
	if c.Samples() == 0 {
		s.metadata.noteMetadata(g.deps.Now())
		return
	}
	now := g.deps.Now()
	s.recordClock(c, ups, now)
	present := g.presentAt(now)
	newest, isBelieved := s.reachedTime(c)
	s.ahead.noteValue(int64(time.UnixMilli(max(newest, s.clock.oldest)).Sub(present)), now, aheadMemory)
	if !g.isImpossibleTime(newest) {
		s.noteLag(g.ArrivalTime().Sub(time.UnixMilli(newest)), now)
	}
	if !s.wrongSince.IsZero() { // it may be catching up, which its sample times would not show
		s.flow.restart(now.Add(paceKnown))
	}
	if !isBelieved {
		return // the source's clock is wrong, so its sample times say nothing
	}
	s.resumedAt = cmp.Or(s.resumedAt, c.MinTime)
	if s.newest > 0 && newest-s.newest > now.Sub(s.newestAt).Milliseconds()+catchUpMin.Milliseconds() {
		s.flow.restart(now.Add(paceKnown)) // a source that catches up sends more than usual, and its other shards may follow
	}
	if newest > s.newest {
		s.newestAt = now
		policy := g.policy(s.Group)
		s.newest, s.nextBodyCheck = newest, now.Add(min(policy.PreemptAfter, policy.FailoverTimeout)/2)
	}
	if s.behind.noteValue(present.UnixMilli()-s.newest, now, s.silenceTimeout()/2); s.behind.isBelowLastPeriod(gainSlack) {
		s.gainedAt = now
	}
	name, _, _ := g.deps.State.Current(g.id)
	if name != s.Name {
		s.timeoutBefore = s.silenceTimeout()
	}
	switch current := g.sources[name]; {
	case current == nil || current.newest == 0 || s.newest < current.newest-freshnessTolerance(s, current).Milliseconds():
		s.freshSince = time.Time{}
		return
	case s.freshSince.IsZero():
		s.freshSince = now
		// A source that has caught up has sent more than usual. One that is fresh again and again is only a little behind.
		if s != current && (s.steadySince.After(s.freshAt) || now.Sub(s.freshAt) > presumedInterval) {
			s.flow.restart(now.Add(burstGap)) // its other shards follow
		}
	}
	s.freshAt = now
}

// catchUpMin is how much further a source's samples must move than the time that has passed to show that it catches up.
const catchUpMin = time.Minute

// aheadMemory is how long a request with right times keeps the status from saying that the clock of its source is ahead.
const aheadMemory = time.Minute

// lagMemory is how long a clock that was far ahead must be right until it counts as corrected.
const lagMemory = 5 * time.Minute

// noteLag notes the lag of a request. The lag is negative if the source's clock is ahead of the leader's clock. The smallest lag stays,
// unless the clock was far ahead and is corrected.
func (s *Source) noteLag(lag time.Duration, now time.Time) {
	s.recentLag.noteValue(int64(lag), now, lagMemory)
	recent := time.Duration(s.recentLag.smallest())
	switch {
	case !s.lagKnown || lag < s.lag:
		s.lag, s.lagKnown = lag, true
	case s.lag < -fsm.FutureMax && recent.Abs() <= fsm.FutureMax:
		s.lag = min(recent, 0)
	}
}

// freshnessTolerance is how much older a standby's newest sample may be than that of the current source. Up to then the standby counts as
// fresh. Two servers scrape the same target up to an interval apart. Prometheus also waits up to five seconds for a request to fill.
func freshnessTolerance(a, b *Source) time.Duration {
	return max(sendDeadline, a.pace.interval, b.pace.interval)
}

// lastHeard returns when the source last sent a request. This leader could not hear the source before its election, or while all requests
// were rejected. If such a time ended later, lastHeard returns the end of that time.
func (s *Source) lastHeard() time.Time {
	return latestTime(s.pace.last, s.group.since, s.silenceExcusedUntil())
}

// silenceExcusedUntil returns when all requests were last rejected, which may explain the silence of the source. It returns the zero time
// if the source has sent nothing during two timeouts in which requests were accepted, all such times together. The first timeout may pass
// before a rejection, and the second one after it. Without this limit, a log that is full again and again would prevent each switchover.
func (s *Source) silenceExcusedUntil() time.Time {
	if g := s.group; g.allRejected.After(s.pace.last) && g.accepting-s.acceptingAtLast < 2*s.silenceTimeout() {
		return g.allRejected
	}
	return time.Time{}
}

// isSilent says whether the source has sent nothing for its silenceTimeout. It causes no switchover: fsm.Decide does.
func (s *Source) isSilent(now time.Time) bool { return now.Sub(s.lastHeard()) > s.silenceTimeout() }

// silenceTimeout is how long a source may send nothing before it counts as silent.
func (s *Source) silenceTimeout() time.Duration {
	return max(s.group.policy(s.Group).FailoverTimeout, 2*s.usualInterval())
}

// usualInterval returns the usual time between the source's requests. While that is not known, it returns the longest interval in the
// group, because the sources of a group scrape alike.
func (s *Source) usualInterval() time.Duration {
	g := s.group
	if s.pace.interval > 0 {
		return max(s.pace.usual(g.round()), g.leastInterval())
	}
	if !g.longestKnown {
		g.longest, g.longestKnown = 0, true
		for _, other := range g.sources {
			g.longest = max(g.longest, other.pace.interval)
		}
	}
	return max(cmp.Or(g.longest, presumedInterval), s.pace.usual(g.round()), g.slowInterval())
}

// samplesPerSecond returns how many samples the source sends per second, or NaN while that is not known. The time in which all requests
// were rejected does not count.
func (s *Source) samplesPerSecond() float64 {
	if s == nil {
		return math.NaN()
	}
	now, allRejected := s.group.deps.Now(), s.silenceExcusedUntil()
	if allRejected.After(s.pace.last) {
		now = now.Add(s.pace.last.Sub(allRejected))
	}
	return s.flow.samplesPerSecond(now)
}

// believedLag returns how much older a standby's samples are than their arrival. The lag is negative if the standby's clock is ahead, but
// by at most fsm.FutureMax more than the current source's clock. Otherwise the standby's requests could not be dropped.
func (s *Source) believedLag(current *Source) time.Duration {
	least := -fsm.FutureMax
	if current != nil && current.lagKnown {
		least += min(current.lag, 0)
	}
	return max(s.lag, least)
}

// SamplesPerByte estimates the samples in each byte of a source's requests. For a source that this leader has not
// decoded, it takes those of the current source.
func (t *Tracker) SamplesPerByte(id fsm.GroupID, source string) float64 {
	current, _, _ := t.deps.State.Current(id)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range [...]string{source, current} {
		if s := t.findSource(id, name); s != nil && s.flow.decoded.bytes > 0 {
			return s.flow.decoded.samples / s.flow.decoded.bytes
		}
	}
	return 0
}

// NoteBuffered notes the size of a standby's request that was decoded some time after its arrival.
func (t *Tracker) NoteBuffered(id fsm.GroupID, source string, samples uint64, bytes int, age time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.findSource(id, source); s != nil {
		s.flow.noteSamplesPerByte(samples, bytes, t.deps.Now().Add(-age))
	}
}

// vmalert before 1.91 treats the 202 for a standby as a failure, and sends each request five times. If all five were
// counted, the standby would look far larger than the current source, and take over.

// recentIDs is a ring buffer with the first four bytes of a source's latest request ids.
type recentIDs struct {
	ids  []uint32
	next int // position of the oldest one, once the list is full
}

const recentIDsMax = 256

// add remembers a request id, replacing the oldest one if the list is full, and reports whether it was already there. A
// rare collision of the shortened ids only leaves one request out of a rate.
func (r *recentIDs) add(id fsm.RequestID) (isRepeat bool) {
	short := binary.LittleEndian.Uint32(id[:])
	isRepeat = slices.Contains(r.ids, short)
	if len(r.ids) < recentIDsMax {
		r.ids = append(r.ids, short)
		return isRepeat
	}
	r.ids[r.next] = short
	r.next = (r.next + 1) % recentIDsMax
	return isRepeat
}

// NoteBody adds a request to its source's rate, unless it repeats a recent request. It returns the bytes that were
// counted. A standby that repeats its requests would otherwise look larger than the current source, and could take
// over.
func (s *Source) NoteBody(id fsm.RequestID, bytes int) (counted int) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	if isRepeat := s.recent.add(id); isRepeat {
		bytes = 0
	}
	s.flow.addBytes(s.group.deps.Now(), bytes)
	return bytes
}
