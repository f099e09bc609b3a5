package tracker

import (
	"math"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// The leader's clock may be wrong, and somebody may set it while the node leads. So the tracker has clocks of its own.
// Each begins at a known time, and adds the time that has passed since then:
//
//	ArrivalTime   the arrival time of standbys' requests. It begins at the node's time, or at the latest arrival at an earlier leader if
//	              that is later.
//	presentTime   the present time of a group, with which its sample times are compared. It is the node's time while the two are
//	              close. It jumps only if two clocks say so: the node and a source, or two sources.

const (
	// clockTolerance is how far two clocks may differ and still agree.
	clockTolerance = fsm.FutureMax / 2
	// setBackAfter is how long the clocks must agree before a group's time is set back.
	setBackAfter = 15 * time.Second
	// stepBackMin is how far a source's samples must fall behind its own earlier ones to show that its clock was set back.
	stepBackMin = 30 * time.Minute
	// A node's clock may be behind by decades. Later times come from no clock; they may be microseconds, for example.
	nodeErrorMax = 100 * 365 * 24 * time.Hour
)

// ArrivalTime returns the arrival time for a standby's request that arrives now.
func (t *Tracker) ArrivalTime() time.Time { return t.firstArrival.Add(t.deps.Now().Sub(t.since)) }

// groupClock showed the time shown at the moment at.
type groupClock struct {
	shown, at     time.Time
	jumps         int
	disputedSince time.Time // since when the node and a source have been behind it
}

// clockReading says what a source's clock showed at the moment at: the oldest and newest sample of a request, in Unix milliseconds.
type clockReading struct {
	oldest, newest int64
	at             time.Time
}

// aheadOf returns how far the samples were ahead of a clock that shows a time now.
func (w clockReading) aheadOf(clock, now time.Time) (oldest, newest time.Duration) {
	then := clock.Round(0).Add(w.at.Sub(now))
	return time.UnixMilli(w.oldest).Sub(then), time.UnixMilli(w.newest).Sub(then)
}

func (w clockReading) agreesWith(clock, now time.Time) bool {
	oldest, newest := w.aheadOf(clock, now)
	return oldest <= clockTolerance && newest >= -clockTolerance
}

// presentTime returns the time with which the sample times of a group are compared. A new leader begins with its node's
// time, unless the group's newest accepted sample shows that this is behind. The caller holds mu.
func (g *group) presentTime() time.Time { return g.presentAt(g.deps.Now()) }

// presentAt is presentTime for a caller that compares the result with the node's time: while the two agree, it returns now itself.
func (g *group) presentAt(now time.Time) time.Time {
	c := &g.clock
	if c.at.IsZero() {
		c.shown, c.at = latestTime(now.Round(0), time.UnixMilli(g.deps.State.NewestAccepted(g.id))), now
	}
	present := c.shown.Add(now.Sub(c.at))
	if present.Sub(now).Abs() > clockTolerance {
		return present
	}
	c.shown, c.at = now.Round(0), now
	return now
}

// compareClocks lets the group's time jump if those who still send say so. A source that is behind may only be late, so
// sources never set it back further than the node's time. The caller holds mu.
func (g *group) compareClocks() {
	now := g.deps.Now()
	node, present := now.Round(0), g.presentAt(now).Round(0)
	sending, forNode, forPresent, setBack, ahead := 0, 0, 0, 0, nodeErrorMax
	for _, s := range g.sources {
		if s.clock.at.IsZero() || s.neverCurrent || s.isSilent(now) || g.isSpare(s.Name) {
			continue
		}
		sending++
		if s.clock.agreesWith(node, now) {
			forNode++
		}
		if s.clock.agreesWith(present, now) {
			forPresent++
		}
		oldest, newest := s.clock.aheadOf(present, now)
		if newest < node.Sub(present) && now.Sub(s.gainedAt) >= setBackAfter {
			setBack++
		}
		if ahead = min(ahead, newest); oldest <= clockTolerance || s.wrongSince.IsZero() {
			ahead = 0
		}
	}
	isNodeBehind := present.After(node) // then its clock does not count against a single source
	if isNodeBehind && setBack == sending {
		forNode = sending // they are behind even the node, and do not catch up
	}
	switch c := &g.clock; {
	case ahead > 0 && ahead < nodeErrorMax && (sending > 1 || isNodeBehind || forNode == 0 && ahead < node.Sub(present)):
		g.jumpTo(present.Add(ahead))
	case present.Equal(node) || forNode == 0 || forNode < forPresent:
		c.disputedSince = time.Time{}
	case !isNodeBehind || !c.disputedSince.IsZero() && now.Sub(c.disputedSince) >= setBackAfter:
		g.jumpTo(node)
	case c.disputedSince.IsZero():
		c.disputedSince = now
	}
}

// jumpTo sets the group's time, and forgets all that was measured against the old one.
func (g *group) jumpTo(present time.Time) {
	g.clock = groupClock{shown: present, at: g.deps.Now(), jumps: g.clock.jumps + 1}
	g.Tracker.jumps++
	g.delivered = deliveryEstimate{}
	g.written = 0
	limit := present.Add(fsm.FutureMax).UnixMilli()
	for _, s := range g.sources {
		if s.newest > limit {
			s.newest, s.resumedAt = 0, 0
		}
		s.behind, s.ahead, s.recentLag, s.lag, s.lagKnown = recentMin{}, recentMin{}, recentMin{}, 0, false
		s.nextBodyCheck, s.wrongSince, s.votes = time.Time{}, time.Time{}, clockVotes{}
	}
}

// Ups describes the samples of the metric `up` in a request. A target may set the time of its own samples, but not of these.
type Ups struct {
	Count  int
	Median int64 // of their times
}

// clockVotes weighs the recent requests of a source whose times were right against those whose times were not. Neither a
// federated `up` nor a few series from the future then decide about the source's clock.
type clockVotes struct {
	lead float64 // of the wrong ones; older requests count less
	at   time.Time
}

func (v *clockVotes) note(isWrong bool, votes int, now time.Time, memory time.Duration) (isLeading bool) {
	v.lead, v.at = v.lead*math.Exp(-float64(now.Sub(v.at))/float64(max(memory, time.Second))), now
	if !isWrong {
		votes = -votes
	}
	v.lead += float64(votes)
	return v.lead > 0
}

// recordClock notes what a decoded request says about its source's clock.
func (s *Source) recordClock(c wire.Counts, ups Ups, now time.Time) {
	g := s.group
	if ups.Count > 0 {
		c.MinTime, c.MaxTime = ups.Median, ups.Median
		s.noteSendsUp()
	} else if s.sendsUp {
		return
	}
	s.clock = clockReading{c.MinTime, c.MaxTime, now}
	_, isBelieved := g.newestTime(c)
	hasSteppedBack := s.newest > 0 && c.MaxTime < s.newest-stepBackMin.Milliseconds()
	memory := s.silenceTimeout() / 2
	if !s.wrongSince.IsZero() { // a federated `up` between two rounds of scrapes must not end that
		memory *= 3
	}
	keepSince(&s.wrongSince, s.votes.note(!isBelieved || hasSteppedBack, max(ups.Count, 1), now, memory), now)
	if present := g.presentAt(now); !present.Equal(now) || !s.clock.agreesWith(present, now) {
		g.compareClocks()
	}
}

// wrongClockFor returns fsm.Arrival.WrongClockFor. It is measured between requests, so one alone replaces no source.
func (s *Source) wrongClockFor() time.Duration {
	if s.wrongSince.IsZero() {
		return 0
	}
	return max(s.clock.at.Sub(s.wrongSince), time.Nanosecond)
}

// GroupClock describes the present time of a group.
type GroupClock struct {
	Present time.Time
	// NodeAhead is how far the node's clock is ahead of Present; negative if it is behind. It is zero while the two agree,
	// and while no source confirms Present.
	NodeAhead time.Duration
	Jumps     int // how often Present has jumped since this node leads
	// Reached is Present, or the newest time of the sources that send if all of them are late.
	Reached time.Time
	// IsHeard says that a source sends, and ConfirmsNode that one agrees with the node.
	IsHeard, ConfirmsNode bool
}

// Jumps returns how often the present times of all groups have jumped.
func (t *Tracker) Jumps() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.jumps
}

// Clock returns the present time of a group.
func (t *Tracker) Clock(id fsm.GroupID) GroupClock {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, g := t.deps.Now(), t.groups[id]
	if g == nil {
		present := latestTime(now, time.UnixMilli(t.deps.State.NewestAccepted(id))) // as presentAt will begin
		return GroupClock{Present: present, Reached: present}
	}
	c := GroupClock{Present: g.presentAt(now), Jumps: g.clock.jumps}
	for _, s := range g.sources {
		if s.clock.at.IsZero() || s.isSilent(now) {
			continue
		}
		c.Reached = latestTime(c.Reached, time.UnixMilli(s.clock.newest))
		c.IsHeard, c.ConfirmsNode = true, c.ConfirmsNode || s.clock.agreesWith(now.Round(0), now)
		if s.clock.agreesWith(c.Present, now) {
			c.NodeAhead = now.Round(0).Sub(c.Present)
		}
	}
	if !c.IsHeard || c.Present.Round(0).Sub(c.Reached) <= fsm.FutureMax {
		c.Reached = c.Present
	}
	return c
}

// BatchTime returns the time for the next batch of a group (fsm.Batch.Time).
func (t *Tracker) BatchTime(id fsm.GroupID) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[id]; g != nil {
		return g.presentTime()
	}
	return t.deps.Now()
}

// newestTime returns how new the samples of a request are, by the same rule as the replicated state. The caller holds mu.
func (g *group) newestTime(c wire.Counts) (ms int64, isBelieved bool) {
	return c.BelievedTime(g.presentTime().Add(fsm.FutureMax).UnixMilli())
}

// aheadSlack is how far samples may be ahead of their group's time without a look at `up`.
const aheadSlack = 2 * time.Second

// IsAheadOfScrapes says whether a request has samples from the future, while the scrapes of its source are on time. An
// application that pushes to a server sets its own timestamps, and they say nothing about how far the server has come.
func (t *Tracker) IsAheadOfScrapes(id fsm.GroupID, source string, c wire.Counts) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.findSource(id, source)
	return s != nil && s.isAheadOfScrapes(c)
}

func (s *Source) isAheadOfScrapes(c wire.Counts) bool {
	g, now := s.group, s.group.deps.Now()
	present := g.presentAt(now)
	if c.Samples() == 0 || c.MaxTime <= present.Add(aheadSlack).UnixMilli() {
		return false
	}
	if !s.sendsUp { // this leader may not have seen one yet
		return s.pace.isNew() && g.state().SendsUp()
	}
	_, scrapesAhead := s.clock.aheadOf(present, now)
	return scrapesAhead <= aheadSlack/2
}

// reachedTime is newestTime for the progress of a source. The caller holds mu.
func (s *Source) reachedTime(c wire.Counts) (ms int64, isBelieved bool) {
	ms, isBelieved = s.group.newestTime(c)
	if isBelieved && s.isAheadOfScrapes(c) {
		ms = min(ms, s.group.presentTime().UnixMilli())
	}
	return ms, isBelieved
}

// clockErrorMax is the largest error that a clock is believed to have. A sample time that is further ahead does not come from a clock. It
// may be in microseconds, for example.
const clockErrorMax = 24 * time.Hour

// isImpossibleTime says whether a sample time cannot come from a clock, because it is more than clockErrorMax ahead. The caller holds mu.
func (g *group) isImpossibleTime(ms int64) bool {
	return ms > g.presentTime().Add(clockErrorMax).UnixMilli()
}
