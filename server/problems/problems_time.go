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

const (
	// behindMin is the minimum age of a source's newest sample at which the source counts as behind.
	behindMin = 5 * time.Minute
	// trendPeriod is the time over which the leader judges whether a source is catching up.
	trendPeriod = 5 * time.Minute
	// catchUpMin is how much the lag must shrink within trendPeriod to count as catching up. The lag also varies with the
	// scrape interval.
	catchUpMin = 30 * time.Second
)

// Lags tracks, by problem subject, the sources whose newest known sample is old. Each leader starts with an empty Lags.
type Lags map[string]lagTrend

type lagTrend struct {
	newest time.Time
	// A new leader first knows only a standby's newest stored sample, which dates from when that source was last
	// current. The lag is confirmed once the source has sent a newer sample that is still old, or none for a whole period.
	isConfirmed bool
	isStuck     bool // the lag shrank by less than catchUpMin in the last complete period

	periodStart time.Time
	lagAtStart  time.Duration
}

// Update returns the trends of the sources that are behind in this observation. A source that has caught up is
// forgotten, so its trend starts over if it falls behind again.
func (known Lags) Update(l *Observation) Lags {
	next := Lags{}
	for i := range l.Groups {
		g := &l.Groups[i]
		for k := range g.Sources {
			source := &g.Sources[k]
			if lag, isOld := l.lagOf(g, source); isOld {
				subject := SubjectOf(g.ID(), source.Name)
				next[subject] = known[subject].with(source.NewestSampleAt, lag, l.Now)
			}
		}
	}
	return next
}

// with returns the trend after another observation of a source that is behind. newest is the time of its newest sample,
// and lag is that sample's age. At the end of each trendPeriod, it judges whether the source is catching up.
func (t lagTrend) with(newest time.Time, lag time.Duration, now time.Time) lagTrend {
	if t.periodStart.IsZero() {
		return lagTrend{newest: newest, periodStart: now, lagAtStart: lag}
	}
	t.isConfirmed = t.isConfirmed || newest.After(t.newest)
	t.newest = newest
	if now.Sub(t.periodStart).Abs() >= trendPeriod {
		t.isConfirmed = true
		t.isStuck = t.lagAtStart-lag < catchUpMin
		t.periodStart = now
		t.lagAtStart = lag
	}
	return t
}

// lagOf returns the age of a source's newest known sample, and whether that is too old for a source that is sending. A
// silent source, or one whose clock is ahead, has its own problem. While all writes are rejected (Rejection), every
// source falls behind, so none counts.
func (l *Observation) lagOf(g *api.GroupStatus, source *api.SourceStatus) (lag time.Duration, isOld bool) {
	if l.Rejection != nil || source.IsSilent(l.Now) || isAhead(source) || source.NewestSampleAt.IsZero() {
		return 0, false
	}
	allowed := max(behindMin, 2*time.Duration(l.Config.Sources.MaxLag))
	if source.Name != g.Current { // the times of a standby's samples are read only now and then
		allowed += time.Duration(l.Config.Sources.PreemptAfter)
	}
	lag = l.sourcesNow().Sub(source.NewestSampleAt)
	return lag, lag > allowed
}

// findSourceBehind finds sources that send, but whose newest samples are old. It waits until the lag is confirmed,
// because a new leader at first knows only an outdated time for a standby's newest sample.
func findSourceBehind(l *Observation, report func(api.Problem)) {
	l.reportLaggingSites(report)
	for i := range l.Groups {
		g := &l.Groups[i]
		for k := range g.Sources {
			source := &g.Sources[k]
			if g.Site && source.Name == g.Current {
				continue
			}
			subject := SubjectOf(g.ID(), source.Name)
			if lag, isOld := l.lagOf(g, source); isOld && l.Lags[subject].isConfirmed {
				report(api.Problem{
					Subject: subject,
					Text: fmt.Sprintf("Source %s of %s is behind: its newest samples are %s old",
						humanize.Name(source.Name), GroupText(g.ID()), humanize.Duration(lag)),
					Action: l.lagAdvice(source.Name, source.Name != g.Current, l.Lags[subject].isStuck),
				})
			}
		}
	}
}

// lagAdvice returns the action for a source that is behind. It suggests changing queue_config only if the lag persists,
// because that change discards the unsent samples. isStuck means that the lag has hardly shrunk in the last
// trendPeriod.
func (l *Observation) lagAdvice(source string, isStandby, isStuck bool) string {
	action := fmt.Sprintf("Wait: it may be catching up. Do not restart Prometheus %s or change its remote_write now, "+
		"because it would skip its unsent samples.", humanize.Name(source))
	if isStuck {
		action = fmt.Sprintf("It has made no progress in catching up for %s. If prometheus_remote_storage_shards of Prometheus %s "+
			"is at its maximum, raise max_shards in its queue_config. That restarts its queue, which skips unsent samples: "+
			"run `highlander refill` afterwards.", humanize.Duration(trendPeriod), humanize.Name(source))
	}
	if isStandby {
		action = l.restartFirst("standby.buffer_bytes", action+" If it logs that the standby buffer is full, raise standby.buffer_bytes.")
	}
	return action + fmt.Sprintf(" If all sources stay equally far behind, check the clock of %s.", l.Self)
}
