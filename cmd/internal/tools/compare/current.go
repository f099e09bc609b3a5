package compare

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

const (
	step = 5 * second // of a timeline
	// silenceMax is how long a server that does not scrape is still taken for the current one. Until a switchover, a
	// standby's scrapes are stored, and its rules are not.
	silenceMax = minute
	// switchoverBlur is how far, beside one scrape interval, a switchover may be from where the timeline has it.
	switchoverBlur = 15 * second
)

// timeline has the state of a group in steps of time.
type timeline struct {
	from     int64
	current  []int
	isStored []bool   // the storage has a scrape of the step
	scraping [][]bool // by server, whether it has a scrape of the step
}

func (l *timeline) stepOf(t int64) int {
	return int(min(max((t-l.from)/step, 0), int64(len(l.current)-1)))
}

// hasStored says whether the storage has any scrape between two times.
func (l *timeline) hasStored(from, to int64) bool {
	return slices.Contains(l.isStored[l.stepOf(from):l.stepOf(to)+1], true)
}

// newTimeline finds the current server of each step. Where two servers have reached an instance, the storage has the
// scrape of the current one. Any other scrape may be a fill, and says nothing. Through a gap the server stays current
// that was so before, for as long as it scrapes.
func (s *Site) newTimeline(p Period, current int) timeline {
	steps := int((p.To-p.From)/step) + 1
	l := timeline{from: p.From, current: make([]int, steps), isStored: make([]bool, steps)}
	votes, isScraping := make([][]int, steps), make([][]bool, s.servers)
	for i := range votes {
		votes[i] = make([]int, s.servers)
	}
	stored := make([]int, s.servers)
	for server := range s.servers {
		isScraping[server] = make([]bool, steps)
		for _, g := range s.targets {
			scrapes := g.scrapes[server]
			for _, scrape := range scrapes {
				isScraping[server][l.stepOf(scrape.T)] = true
			}
			forCommonTimes(scrapes, g.witnessed(), func(i int) {
				stored[server]++
				l.isStored[l.stepOf(scrapes[i].T)] = true
				if isGood(scrapes[i]) && s.isContested(g, server, scrapes[i].T) {
					votes[l.stepOf(scrapes[i].T)][server]++
				}
			})
		}
	}
	l.scraping = isScraping
	if current == Unknown {
		current = firstWinner(votes, slices.Index(stored, slices.Max(stored)))
	}
	silence := int(max(silenceMax, 2*s.interval) / step)
	for i := range steps {
		isAlive := func(at []bool) bool { return slices.Contains(at[max(i-silence, 0):min(i+2, steps)], true) }
		current = winner(votes[i], current)
		l.current[i] = current
		if other := slices.IndexFunc(isScraping, isAlive); other >= 0 && !isAlive(isScraping[current]) {
			l.current[i] = other
		}
		if l.isStored[i] { // within a gap, the other server only stands in
			current = l.current[i]
		}
	}
	return l
}

// witnessed returns the samples of the storage that show which scrapes of the target it has.
func (g *target) witnessed() []Sample {
	if len(g.foreign) == 0 {
		return g.stored
	}
	return slices.Concat(g.foreign, g.stored)
}

// isContested says whether another server has reached the instance of a target just before and just after t.
func (s *Site) isContested(g *target, server int, t int64) bool {
	for other := range s.servers {
		if other == server {
			continue
		}
		rivals := []*target{g}
		if len(around(g.scrapes[other], t, s.longest)) == 0 {
			rivals = s.byInstance[g.instance] // it may have the target under another name
		}
		for _, rival := range rivals {
			scrapes := rival.scrapes[other]
			i, _ := search(scrapes, t)
			if i == 0 || i == len(scrapes) || !isGood(scrapes[i-1]) || !isGood(scrapes[i]) {
				continue
			}
			if !holes.IsHole(scrapes[i].T-scrapes[i-1].T, intervalNear(scrapes, i)) {
				return true
			}
		}
	}
	return false
}

// winner returns the server with the most votes. A tie changes nothing.
func winner(votes []int, current int) int {
	if most := slices.Max(votes); most > votes[current] {
		return slices.Index(votes, most)
	}
	return current
}

func firstWinner(votes [][]int, otherwise int) int {
	for _, ofStep := range votes {
		if slices.Max(ofStep) > slices.Min(ofStep) {
			return winner(ofStep, otherwise)
		}
	}
	return otherwise
}

// CurrentAt returns the server that was current at a time.
func (s *Site) CurrentAt(t int64) int { return s.timeline.current[s.timeline.stepOf(t)] }

// Scraped returns the periods in which a server has scraped, in order.
func (s *Site) Scraped() (periods []Period) {
	l := &s.timeline
	for i := range l.current {
		if !slices.ContainsFunc(l.scraping, func(at []bool) bool { return at[i] }) {
			continue
		}
		from := l.from + int64(i)*step
		p := Period{from, from + step}.Widen(s.interval)
		if last := len(periods) - 1; last >= 0 && p.From <= periods[last].To {
			periods[last].To = p.To
		} else {
			periods = append(periods, p)
		}
	}
	return periods
}

// decides says whether all that a server had at a time belongs in the storage: no replica of it was current then, or
// may have been.
func (s *Site) decides(server int, t int64) bool {
	blur := switchoverBlur + s.interval
	replicas := s.areReplica[server]
	return !replicas[s.CurrentAt(t-blur)] && !replicas[s.CurrentAt(t)] && !replicas[s.CurrentAt(t+blur)]
}
