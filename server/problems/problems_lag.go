package problems

import (
	"fmt"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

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
