package problems

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// observeLags lets the leader see one lag of a source, and after some time another one.
func (l *Observation) observeLags(source string, first, second, between time.Duration) {
	l.observeLag(source, first)
	l.Now = l.Now.Add(between)
	l.observeLag(source, second)
}

func (l *Observation) observeLag(source string, lag time.Duration) {
	for i := range l.Groups[0].Sources {
		s := &l.Groups[0].Sources[i]
		s.LastRequestAt, s.NewestSampleAt = l.Now, l.Now
		if s.Name == source {
			s.NewestSampleAt = l.Now.Add(-lag)
		}
	}
	for name, report := range l.Reports {
		report.Time = l.Now
		l.Reports[name] = report
	}
	l.Lags = l.Lags.Update(l)
}

func TestSourceIsBehindOnlyOnEvidence(t *testing.T) {
	const old = 10 * time.Minute
	for name, tt := range map[string]struct {
		second, between time.Duration
		advice          string // empty: no problem
	}{
		"a new leader knows only when it was last current": {old + 5*time.Second, 5 * time.Second, ""},
		"its first decoded samples are fresh":              {time.Second, 5 * time.Second, ""},
		"its next samples are old too":                     {old, 5 * time.Second, "Wait"},
		"it is catching up":                                {old - 2*time.Minute, trendPeriod, "Wait"},
		"it stays behind":                                  {old, trendPeriod, "max_shards"},
		"it sends nothing new":                             {old + trendPeriod, trendPeriod, "max_shards"},
	} {
		l := healthy()
		l.observeLags("b", old, tt.second, tt.between)
		found := problemsOfKind(l, "source_behind")
		expect.Equal(t, name+": reported", len(found) > 0, tt.advice != "")
		for _, p := range found {
			expect.Equal(t, name+": "+p.Action, strings.Contains(p.Action, tt.advice), true)
			expect.Equal(t, name+": advises max_shards", strings.Contains(p.Action, "max_shards"), tt.advice == "max_shards")
		}
	}
}
