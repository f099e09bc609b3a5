package problems

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// observeSites returns sites that have been silent for the given times, as a leader sees them after a restart.
func observeSites(silences ...time.Duration) *Observation {
	l := &Observation{Now: tuesday, Started: tuesday.Add(-time.Hour)}
	var gaps []fsm.GapRecord
	for i, silence := range silences {
		name := fmt.Sprint("shop", i)
		l.Groups = append(l.Groups, api.GroupStatus{
			Name: name, Site: true, Current: "site", NewestSampleAt: tuesday.Add(-silence), Sources: []api.SourceStatus{{Name: "site"}},
			Since: tuesday.Add(-silence),
		})
		gaps = append(gaps, listedGap(silence, fsm.CauseSilent, func(g *fsm.GapRecord) { g.ID, g.To, g.Group.Name = 0, 0, name }))
	}
	l.Gaps = api.NewGapList(gaps, 1)
	return l
}

func TestWhichGroupsAreSilent(t *testing.T) {
	const month = 30 * 24 * time.Hour
	unchanged := func(*Observation) {}
	pair := func(l *Observation) { l.Groups[0].Site = false }
	requested := func(ago, interval time.Duration) func(*Observation) {
		return func(l *Observation) {
			s := &l.Groups[0].Sources[0]
			s.LastRequestAt, s.IntervalSeconds = tuesday.Add(-ago), interval.Seconds()
		}
	}
	withoutGap := func(change func(*Observation)) func(*Observation) {
		return func(l *Observation) {
			l.Gaps.Gaps = nil
			change(l)
		}
	}
	reported := func(ago time.Duration) func(*Observation) {
		return func(l *Observation) { l.Groups[0].Report = &api.SiteReport{At: tuesday.Add(-ago)} }
	}
	for name, tt := range map[string]struct {
		silence time.Duration
		change  func(*Observation)
		kind    string
	}{
		"a site after minutes":      {4 * time.Minute, unchanged, "site_silent"},
		"a pause after an election": {2 * time.Minute, unchanged, ""},
		"a pause after a catch-up":  {100 * time.Second, requested(2*time.Minute, time.Second), ""},
		"three minutes of silence":  {160 * time.Second, requested(3*time.Minute, time.Second), "site_silent"},
		"a site after a month":      {month, unchanged, "site_silent"},
		"only empty requests":       {time.Hour, requested(0, time.Hour), "site_silent"},
		"its gap was acknowledged":  {time.Hour, func(l *Observation) { l.Gaps.Gaps[0].State = api.GapAcknowledged }, "site_silent"},
		"a site's usual pause":      {90 * time.Second, requested(110*time.Second, 2*time.Minute), ""},
		"a one-off sender":          {time.Hour, withoutGap(pair), ""},
		"a new site's only request": {4 * time.Minute, withoutGap(requested(3*time.Minute, 0)), "site_silent"},
		"a new site's first pause":  {4 * time.Minute, withoutGap(requested(2*time.Minute, 0)), ""},
		"a new site, and a restart": {time.Hour, withoutGap(unchanged), "site_silent"},
		"an irregular site reports": {time.Hour, withoutGap(reported(time.Minute)), ""},
		"an irregular site cannot report": {4 * time.Minute, withoutGap(func(l *Observation) {
			l.Groups[0].Since = tuesday.Add(-time.Hour)
		}), ""},
		"only its reports arrive": {time.Hour, withoutGap(func(l *Observation) {
			reported(time.Minute)(l)
			l.Groups[0].Report.BacklogBytes, l.Groups[0].Report.BacklogSeconds = 1<<20, 3000
		}), "site_silent"},
		"its sample waits for the deadline": {6 * time.Minute, withoutGap(func(l *Observation) {
			requested(200*time.Second, 0)(l)
			reported(50 * time.Second)(l)
			l.Groups[0].Report.BacklogBytes = 100
		}), ""},
		"its reports have stopped": {time.Hour, withoutGap(reported(20 * time.Minute)), "site_silent"},
		"a pair after an hour":     {time.Hour, pair, api.KindWithoutStandby},
		"a pair after a month":     {month, pair, ""},
	} {
		l := observeSites(tt.silence)
		tt.change(l)
		l.MarkSilentGroups(func(fsm.GroupID) bool { return len(l.Gaps.Gaps) > 0 })
		expect.Equal(t, name+": silent", l.Groups[0].Silent, tt.kind != "")
		var kinds []string
		for _, p := range l.findProblems([]kind{{name: "site_silent", find: findSiteSilent}, {name: api.KindWithoutStandby, find: findGroupWithoutStandby}}) {
			kinds = append(kinds, p.Kind)
		}
		expect.Equal(t, name+": problems", strings.Join(kinds, " "), tt.kind)
	}
}

func TestManySilentSitesAreOneProblem(t *testing.T) {
	l := observeSites(time.Hour, 5*time.Hour, 2*time.Hour, 4*time.Hour, 3*time.Hour)
	l.MarkSilentGroups(func(fsm.GroupID) bool { return true })
	var found []string
	findSiteSilent(l, func(p api.Problem) { found = append(found, p.Text, p.Detail) })
	expect.Equal(t, "problems", strings.Join(found, ": "), "5 sites have stopped sending: shop1, shop3, shop4 and 2 more.")
}

func TestLaggingSitesGetNoAdviceAboutPrometheus(t *testing.T) {
	for want, lags := range map[string][]time.Duration{
		"Site shop1 is behind: its newest samples are 30m old": {6 * time.Minute, 30 * time.Minute},
		"4 sites are behind": {time.Hour, time.Hour, time.Hour, time.Hour},
	} {
		l := observeSites(lags...)
		l.Config, l.Lags = new(config.Default()), Lags{}
		for i := range l.Groups {
			g := &l.Groups[i] // it sends every five minutes
			g.Sources[0] = api.SourceStatus{Name: "site", LastRequestAt: tuesday, NewestSampleAt: g.NewestSampleAt, IntervalSeconds: 300}
			l.Lags[g.Name+"/site"] = lagTrend{isConfirmed: true}
		}
		var texts []string
		findSourceBehind(l, func(p api.Problem) {
			texts = append(texts, p.Text)
			expect.Equal(t, p.Action, strings.Contains(p.Action, "Prometheus"), false)
		})
		expect.Equal(t, "problems", strings.Join(texts, "; "), want)
	}
}
