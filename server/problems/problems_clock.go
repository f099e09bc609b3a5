package problems

import (
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

const (
	// clockErrorMax is how much a node's clock may differ from the leader's. It is large, because the time in a node's
	// report may be some seconds old.
	clockErrorMax = 10 * time.Second
	// sourceClockErrorMax is how far the samples of a source may be ahead of the leader's clock.
	sourceClockErrorMax = 30 * time.Second
)

const clockAdvice = "Synchronize the clock with an NTP service such as chrony; `timedatectl` shows whether one is active."

// findClockDiffers finds nodes and sources with a wrong clock. The leader's clock is the reference, unless all sources
// contradict it (NodeClockAhead is not 0). Then the sources' time is the reference.
func findClockDiffers(l *Observation, report func(api.Problem)) {
	if l.NodeClockAhead != 0 {
		reportNodesAgainstSources(l, report)
	} else {
		reportNodesAgainstLeader(l, report)
		reportSourcesAhead(l, report)
	}
	reportDisorderedTargets(l, report)
}

// describeClock returns the problem of a node whose clock is ahead of a reference, or behind it if ahead is negative.
// reference names that other clock in words.
func describeClock(node, reference string, ahead time.Duration) api.Problem {
	is := "ahead of"
	if ahead < 0 {
		is = "behind"
	}
	return api.Problem{
		Subject: node, Action: clockAdvice,
		Text: fmt.Sprintf("The clock of %s is %s %s by %s", node, is, reference, humanize.Duration(ahead.Abs())),
	}
}

// reportNodesAgainstLeader reports each node whose last report has a time more than clockErrorMax from the leader's.
func reportNodesAgainstLeader(l *Observation, report func(api.Problem)) {
	for name, r := range l.Reports {
		if ahead := r.Time.Sub(l.Now); name != l.Self && !r.Time.IsZero() && ahead.Abs() > clockErrorMax {
			report(describeClock(name, "the clock of "+l.Self, ahead))
		}
	}
}

// reportNodesAgainstSources is used when all sources contradict the leader's clock. It compares every node's clock with
// the time of the sources.
func reportNodesAgainstSources(l *Observation, report func(api.Problem)) {
	const sources = "the sources' clocks"
	p := describeClock(l.Self, sources, l.NodeClockAhead)
	p.Detail = "No source agrees with this node, so highlander uses the sources' time."
	report(p)
	for name, r := range l.Reports {
		if ahead := r.Time.Sub(l.sourcesNow()); name != l.Self && !r.Time.IsZero() && ahead.Abs() > sourceClockErrorMax {
			report(describeClock(name, sources, ahead))
		}
	}
}

// sourcesNow returns the time with which the timestamps of samples are compared. That is this node's time, corrected if
// all sources contradict its clock.
func (l *Observation) sourcesNow() time.Time { return l.Now.Add(-l.NodeClockAhead) }

// reportSourcesAhead reports each sending source whose timestamps are in the future. Such a standby may be unable to
// take over. So the problem is critical if the current source is silent, and only sources that are ahead still send
// (isStored is false).
func reportSourcesAhead(l *Observation, report func(api.Problem)) {
	for _, g := range l.Groups {
		isStored := slices.ContainsFunc(g.Sources, func(s api.SourceStatus) bool {
			return !s.IsSilent(l.Now) && (s.Name == g.Current || !isAhead(&s))
		})
		for _, source := range g.Sources {
			if !isAhead(&source) || source.IsSilent(l.Now) {
				continue
			}
			p := api.Problem{
				Subject: SubjectOf(g.ID(), source.Name), Action: clockAdvice,
				Text: fmt.Sprintf("The clock of source %s of %s is ahead by %s",
					humanize.Name(source.Name), GroupText(g.ID()), humanize.Seconds(source.ClockAheadSeconds)),
				Detail: "A standby that is more than a minute ahead does not take over.",
			}
			if !isStored && g.Current != "" {
				p.Effect, p.Text = api.DataAtRisk, p.Text+", and the current source is silent"
			}
			report(p)
		}
	}
}

// isAhead reports whether the clock of a source is so far ahead that this is a problem.
func isAhead(s *api.SourceStatus) bool { return s.ClockAheadSeconds > sourceClockErrorMax.Seconds() }

// reportDisorderedTargets reports the groups with targets that get no fills, because a fill would make a counter
// decrease: one source has a later timestamp but a lower value than the other. Usually their clocks differ.
func reportDisorderedTargets(l *Observation, report func(api.Problem)) {
	for _, f := range l.Fills {
		if f.DisorderedTargets == 0 {
			continue
		}
		action := fmt.Sprintf("Synchronize the clocks of the group's servers with an NTP service such as chrony, or raise "+
			"standby.clock_skew_guard (%s) above their difference. If the servers scrape different targets under the same "+
			"name, such as localhost, give those targets different instance labels.", l.Config.Standby.ClockSkewGuard)
		report(api.Problem{
			Subject: SubjectOf(f.Group, ""), Action: l.restartFirst("standby.clock_skew_guard", action),
			Text: fmt.Sprintf("Targets%s in %s get no fills: the sources' counters contradict their timestamps",
				jobsText(f.DisorderedJobs), GroupText(f.Group)),
			Detail: fmt.Sprintf("%s. The current source's samples are all stored.", humanize.Count(f.DisorderedTargets, "target")),
		})
	}
}
