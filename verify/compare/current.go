package compare

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

const (
	step = 5 * second // of a timeline
	// silenceMax is how long a server that has stopped scraping still counts as the current one. Until a switchover, a
	// standby's scrapes are stored, but its rule results are not.
	silenceMax = minute
	// switchoverBlur is how far, in addition to one scrape interval, a real switchover may be from its
	// time in the timeline.
	switchoverBlur = 15 * second
)

// Timeline records, for each step of time, which server of a group was current, which servers were scraping, and
// whether a scrape is stored.
type Timeline struct {
	from     int64
	current  []int
	isStored []bool   // the storage has a scrape of the step
	scraping [][]bool // by server, whether it has a scrape of the step
}

// stepOf returns the index of the step that contains t, or of the nearest step if t is outside the timeline.
func (l *Timeline) stepOf(t int64) int {
	return int(min(max((t-l.from)/step, 0), int64(len(l.current)-1)))
}

// isInGap reports whether the storage has no scrape of any target within an interval of a time.
func (l *Timeline) isInGap(t, interval int64) bool {
	return !slices.Contains(l.isStored[l.stepOf(t-interval):l.stepOf(t+interval)+1], true)
}

// timeOf returns the time at which step i begins.
func (l *Timeline) timeOf(i int) int64 { return l.from + int64(i)*step }

// newTimeline finds the current server of each step: the one with the most votes (see countVotes) at about that time.
// It continues from an earlier timeline, if there is one, so that a long gap is refilled from one server.
func (s *Site) newTimeline(p Period, earlier *Timeline) *Timeline {
	steps := int(p.Length()/step) + 1
	l := &Timeline{from: p.From, current: make([]int, steps), isStored: make([]bool, steps)}
	votes, stored := s.countVotes(l)
	for _, gap := range s.refilled {
		if gap.Overlaps(p) {
			s.dropRefilledVotes(l, earlier, votes, gap.Widen(s.interval)) // each target's hole has its own edges
		}
	}
	votes = sumNearby(votes, int(s.interval/step))
	current := firstWinner(votes, slices.Index(stored, slices.Max(stored)))
	if s.isPartlyRead { // until stored scrapes show otherwise
		current = s.unread
	}
	if earlier != nil {
		current = earlier.current[earlier.stepOf(p.From)]
		l.keepGapsOf(earlier, s.interval)
	}
	for i := range steps {
		if next := winner(votes[i], current); next != current {
			if !s.isPartlyRead || current != s.unread { // otherwise a gap looks like its restart
				l.switchAtRestart(i, current, next, s.interval)
			}
			current = next
		}
		l.current[i] = s.serverInCharge(l, i, current)
		// No switchover happens within a gap, so another server only stands in until the current one is back.
		if l.isStored[i] {
			current = l.current[i]
		}
	}
	return l
}

// dropRefilledVotes removes the votes within a gap for all servers but the one that was current before it, if that
// server has kept scraping.
//
// Suppose that a was current, and was down when the gap was refilled with the scrapes of b. Once a is back, these
// scrapes look like a switchover to b, but the gap must still get the alerts and rule results of a.
func (s *Site) dropRefilledVotes(l, earlier *Timeline, votes [][]int, gap Period) {
	from := l.stepOf(gap.From)
	before := make([]int, s.servers)
	for _, ofStep := range votes[l.stepOf(gap.From-max(2*minute, 2*s.interval)):from] {
		for server, count := range ofStep {
			before[server] += count
		}
	}
	current := winner(before, s.unread)
	if slices.Max(before) == 0 && earlier != nil {
		current = earlier.current[earlier.stepOf(gap.From)]
	}
	if current == s.unread || l.hasPause(current, gap, 2*s.interval) {
		return
	}
	for _, ofStep := range votes[from : l.stepOf(gap.To)+1] {
		own := ofStep[current]
		clear(ofStep)
		ofStep[current] = own
	}
}

// keepGapsOf copies the gaps of the earlier timeline into the overlapping steps. If a gap crosses a full
// hour, a refill has already sent the scrapes up to that hour when it reads the next hour, and must not
// mistake them for the end of the gap.
func (l *Timeline) keepGapsOf(earlier *Timeline, interval int64) {
	for i := range l.stepOf(l.from+MarginMax) + 1 {
		l.isStored[i] = l.isStored[i] && !earlier.isInGap(l.timeOf(i), interval)
	}
}

// switchAtRestart moves a switchover at step i, from server former to server next, back to when former restarted. A
// restart shows as a pause in former's scrapes shortly before step i. It counts only if nothing is stored from then
// until step i, and next has kept scraping. The scrapes of next then fill that time, so next has to be current for it.
// Otherwise the alerts of former would be mixed with the scrapes of next.
func (l *Timeline) switchAtRestart(i, former, next int, interval int64) {
	end, blur := l.timeOf(i), switchoverBlur+interval
	for k := l.stepOf(end - 2*blur); k < i; k++ {
		rest := Period{l.timeOf(k), end}
		isPaused := l.hasPause(former, Period{rest.From, rest.From + interval + step - 1}, interval)
		if isPaused && !slices.Contains(l.isStored[k:i], true) && !l.hasPause(next, rest, interval) {
			for ; k < i; k++ {
				l.current[k] = next
			}
		}
	}
}

// countVotes marks the steps that have scrapes. It returns the votes for each server in each step, and the number of
// each server's stored scrapes.
//
// If servers a and b have both reached a target, the storage has the scrape of the current server, which counts as a
// vote for it. A scrape that only b has may be a fill, and does not make b current.
func (s *Site) countVotes(l *Timeline) (votes [][]int, stored []int) {
	votes = make([][]int, len(l.current))
	for i := range votes {
		votes[i] = make([]int, s.servers)
	}
	stored = make([]int, s.servers)
	for server := range s.servers {
		l.scraping = append(l.scraping, make([]bool, len(l.current)))
		for _, g := range s.targets {
			scrapes := g.scrapes[server]
			for _, scrape := range scrapes {
				l.scraping[server][l.stepOf(scrape.T)] = true
			}
			forCommonTimes(scrapes, g.stored, func(i int) {
				stored[server]++
				l.isStored[l.stepOf(scrapes[i].T)] = true
				if isGood(scrapes[i]) && s.wasScrapedByOther(g, server, scrapes[i].T) {
					votes[l.stepOf(scrapes[i].T)][server]++
				}
			})
		}
	}
	return votes, stored
}

// sumNearby adds to each step the votes within reach steps on both sides, so that all targets contribute. A single
// target may be stored from the standby for a long time, as a self-scrape is after a refill, and must not make the
// standby current.
func sumNearby(votes [][]int, reach int) [][]int {
	sums := make([][]int, len(votes))
	for i := range votes {
		sums[i] = make([]int, len(votes[i]))
		for _, near := range votes[max(i-reach, 0):min(i+reach+1, len(votes))] {
			for server, count := range near {
				sums[i][server] += count
			}
		}
	}
	return sums
}

// serverInCharge returns the server whose samples belong in step i. That is normally current. Another server that is
// scraping takes its place if current has not scraped for about silenceMax, or if current is the unread server and the
// step lies in a gap. In a partly read group, the unread server stays in charge of a gap, because it may return.
func (s *Site) serverInCharge(l *Timeline, i, current int) int {
	if t := l.timeOf(i); s.isPartlyRead && current == s.unread {
		if l.isInGap(t, s.interval) || s.isRefilled(t) {
			return current
		}
	}
	silence := int(max(silenceMax, 2*s.interval) / step)
	isRunning := func(at []bool) bool { return slices.Contains(at[max(i-silence, 0):min(i+2, len(at))], true) }
	// Only the stored scrapes of the unread server are known, so it has no samples for a gap.
	hasNothing := current == s.unread && s.isGapOfUnread(l, l.timeOf(i))
	if isRunning(l.scraping[current]) && !hasNothing {
		return current
	}
	if other := slices.IndexFunc(l.scraping, isRunning); other >= 0 {
		return other
	}
	return current
}

func (s *Site) isRefilled(t int64) bool {
	return slices.ContainsFunc(s.refilled, func(p Period) bool { return p.Has(t) })
}

// isGapOfUnread reports whether t is in a gap, or in one that was refilled without the unread server. Once that server
// is permanently gone, the alerts and rule results of such a gap must come from the survivor too.
func (s *Site) isGapOfUnread(l *Timeline, t int64) bool {
	near := l.scraping[s.unread][l.stepOf(t-s.interval) : l.stepOf(t+s.interval)+1]
	return l.isInGap(t, s.interval) || s.isRefilled(t) && !slices.Contains(near, true)
}

// wasScrapedByOther reports whether a server other than server has scraped the instance of target g successfully, just
// before and just after t. Only then could highlander choose between servers, so that a stored scrape at t shows which
// server was current.
func (s *Site) wasScrapedByOther(g *target, server int, t int64) bool {
	for other := range s.servers {
		if other == server {
			continue
		}
		candidates := []*target{g}
		if len(around(g.scrapes[other], t, s.longest)) == 0 {
			candidates = s.byInstance[g.Instance] // it may have the target under another name
		}
		for _, candidate := range candidates {
			scrapes := candidate.scrapes[other]
			i, isBetween := betweenGoodScrapes(scrapes, t)
			if isBetween && !holes.IsHole(scrapes[i].T-scrapes[i-1].T, intervalNear(scrapes, i)) {
				return true
			}
		}
	}
	return false
}

// betweenGoodScrapes returns the index of the first scrape at or after t, and whether both that scrape and the previous
// one succeeded.
func betweenGoodScrapes(scrapes []Sample, t int64) (next int, isBetween bool) {
	next, _ = search(scrapes, t)
	if next == 0 || next == len(scrapes) {
		return next, false
	}
	return next, isGood(scrapes[next-1]) && isGood(scrapes[next])
}

// winner returns the server with the most votes. On a tie with the current server, it returns current.
func winner(votes []int, current int) int {
	if most := slices.Max(votes); most > votes[current] {
		return slices.Index(votes, most)
	}
	return current
}

// firstWinner returns the server with the most votes in the first step in which the servers' votes differ. votes is
// indexed by step and server. If all steps are ties, it returns the argument otherwise.
func firstWinner(votes [][]int, otherwise int) int {
	for _, ofStep := range votes {
		if slices.Max(ofStep) > slices.Min(ofStep) {
			return winner(ofStep, otherwise)
		}
	}
	return otherwise
}

// Timeline returns the site's timeline, to be passed as Ups.Earlier for the next period.
func (s *Site) Timeline() *Timeline { return s.timeline }

// CurrentAt returns the server that was current at a time.
func (s *Site) CurrentAt(t int64) int { return s.timeline.current[s.timeline.stepOf(t)] }

// Scraped returns the periods in which any real server has scraped, in order, each widened by a scrape interval.
// Outside them, a comparison says nothing about what the storage should have.
func (s *Site) Scraped() (periods []Period) {
	l := s.timeline
	for i := range l.current {
		if !slices.ContainsFunc(l.scraping[:s.unread], func(at []bool) bool { return at[i] }) {
			continue
		}
		from := l.timeOf(i)
		p := Period{from, from + step}.Widen(s.interval)
		if last := len(periods) - 1; last >= 0 && p.From <= periods[last].To {
			periods[last].To = p.To
		} else {
			periods = append(periods, p)
		}
	}
	return periods
}

// isAuthoritative reports whether everything that a server had at t belongs in the storage, including its alerts and
// rule results. That is false if one of its replicas was current at t. Outside a gap, it is also false near a
// switchover, whose exact time is not known. In a partly read group, the unread server always counts as a replica.
func (s *Site) isAuthoritative(server int, t int64) bool {
	if s.isPartlyRead && s.CurrentAt(t) == s.unread {
		return false
	}
	isReplica := s.areReplica[server]
	if current := s.CurrentAt(t); isReplica[current] {
		return current == s.unread && s.isGapOfUnread(s.timeline, t) // that server has nothing for a gap
	}
	blur := switchoverBlur + s.interval
	before, after := s.CurrentAt(t-blur), s.CurrentAt(t+blur)
	if !s.isPartlyRead && (before == s.unread || after == s.unread) && s.isGapOfUnread(s.timeline, t) {
		return true
	}
	isNearSwitchover := isReplica[before] || isReplica[after]
	// In a gap, any single server can be used, because no other server's scrapes are stored next to its alerts.
	return !isNearSwitchover || s.timeline.isInGap(t, s.interval)
}

// hasPause reports whether a server has scraped no target at all for an interval within a period, as when it restarts.
func (l *Timeline) hasPause(server int, p Period, interval int64) bool {
	silence := int64(0)
	for _, isScraping := range l.scraping[server][l.stepOf(p.From):l.stepOf(p.To)] {
		silence += step
		if isScraping {
			silence = 0
		}
		if silence >= interval {
			return true
		}
	}
	return false
}
