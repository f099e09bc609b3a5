package site

import (
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// watchUntil lets time pass, and notes each problem that the status reports meanwhile.
func (s *site) watchUntil(end time.Time) {
	for time.Now().Before(end) {
		for _, p := range s.Status().Problems {
			s.noteProblem(p)
		}
		time.Sleep(min(time.Second, time.Until(end)))
	}
}

func (s *site) watch(lasts time.Duration) { s.watchUntil(time.Now().Add(lasts)) }

func (s *site) noteProblem(p harness.Problem) {
	group, _, _ := strings.Cut(p.Subject, "/")
	if group == withoutUp && strings.Contains(p.Text+p.Action, "scrape_") {
		s.isMissingUpReported = true
		return
	}
	// From the first fault of a server on, it is true that one lacks targets, or is away.
	if s.hasFaults && slices.Contains([]string{"source_partial", "sources_differ", "group_without_standby"}, p.Kind) {
		return
	}
	s.fail("false alarm "+p.Kind, "%s: %s", p.Subject, p.Text)
}

// checkNothingHappened is for the time before the first fault of a server.
func (s *site) checkNothingHappened() {
	for _, g := range s.Status().Groups {
		for _, change := range g.Switchovers {
			if change.Reason != "first" {
				s.fail("needless switchover", "group %s, from %s to %s for %s", g.Name, change.From, change.To, change.Reason)
			}
		}
	}
}

// checkNoScrapeIsMissed is for the time before any target has failed.
func (s *site) checkNoScrapeIsMissed() {
	metrics, err := s.Leader().Metrics()
	if err != nil {
		s.T.Fatal(err)
	}
	if missed := metrics.Sum("highlander_fill_missed_scrapes_total"); missed > 0 {
		s.fail("missed scrapes", "%v are counted, while no target has failed", missed)
	}
}
