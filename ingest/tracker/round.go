package tracker

import (
	"cmp"
	"time"
)

// A small server sends nothing between two rounds of scrapes, which must not count as silence. The metric `up` tells
// how long a round is. An allow-list may leave that out, and a new leader may hear only a standby.

// round returns how long the group's sources take at most until they send the same series again, or 0.
func (g *group) round() time.Duration { return cmp.Or(g.knownRound, g.seriesRound) }

// sparseSpacing is a mean distance between the scrapes of a server at which the end of a few targets can leave a pause
// of any length.
const sparseSpacing = 2500 * time.Millisecond

// leastInterval returns the shortest usual interval that the group's sources are granted. With long rounds and few
// targets, the pauses so far say little about those after some pods are deleted.
func (g *group) leastInterval() time.Duration {
	if slow := g.slowInterval(); slow > 0 {
		return slow
	}
	targets := time.Duration(g.targetCount)
	if targets >= watchedTargets || g.knownRound <= 4*sendDeadline || g.knownRound < targets*sparseSpacing {
		return 0
	}
	return intervalFor(min(g.knownRound, presumedInterval))
}

// NeedsSeries says whether NoteSeries should get the series of a decoded request, or only its `up` series. That ends
// within a few minutes.
func (s *Source) NeedsSeries() (isNeeded, isOnlyUp bool) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.knownRound == 0 && g.seriesRound == 0 && s.pace.isNew(), g.hasUp
}

// NoteSeries notes samples of any series, as if each were a scrape of a target.
func (s *Source) NoteSeries(samples []Scrape) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	s.sampled.noteScrapes(samples, "", g.deps.Now())
	if shortest := s.sampled.shortestInterval(); shortest > 0 {
		g.seriesRound = min(shortest, presumedInterval)
		if g.hasUp {
			g.seriesRound = min(shortest, slowestRound)
		}
		s.sampled = servers{}
	}
}

// noteSendsUp notes that a request has the metric `up`. Other series, such as rules, may come more often than scrapes.
func (s *Source) noteSendsUp() {
	s.sendsUp = true
	g := s.group
	if g.hasUp {
		return
	}
	g.hasUp, g.seriesRound = true, 0
	for _, other := range g.sources {
		other.sampled = servers{}
	}
}
