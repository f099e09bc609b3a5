package verify

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/replicas"
)

func minutes(from, to int64) compare.Period {
	return compare.Period{From: from * minute, To: to * minute}
}

func inMinutes[P compare.Period | fsm.Period](periods []P) string {
	var parts []string
	for _, p := range periods {
		parts = append(parts, fmt.Sprint(compare.Period(p).From/minute, "-", min(compare.Period(p).To/minute, 999)))
	}
	return strings.Join(parts, " ")
}

// reportOf returns that of an hour in which one series has findings.
func reportOf(kind compare.Kind, delay int64, periods ...compare.Period) *Report {
	t := newTally(&replicas.Group{}, nil, true)
	t.scrapedIn = []compare.Period{minutes(0, 60)}
	for _, p := range periods {
		t.addFindings([]compare.Finding{{Kind: kind, Series: &compare.Series{Delay: compare.Delay{Max: delay}}, Period: p, Count: 1}})
	}
	r := &Report{Groups: []*GroupReport{t.report(Scope{}, "")}}
	r.Result = r.judge()
	return r
}

func TestWhatEachKindMeansForGapAndProof(t *testing.T) {
	for _, c := range []struct {
		kind                     compare.Kind
		delay                    int64
		result, closed, findings string
		isEverySeries            bool
	}{
		{compare.Missing, 0, Findings, "0-19 31-60", "20-30", true},
		{compare.Missing, 10 * minute, Findings, "0-19 41-60", "20-30", true},
		{compare.Absent, 0, Findings, "0-19 31-60", "20-30", true},
		{compare.Waiting, 0, Waiting, "0-19 31-60", "", true},
		{compare.Twice, 0, Findings, "0-60", "20-30", true},
		{compare.Skipped, 0, Findings, "0-60", "", true},
		{compare.LeftOut, 0, Complete, "0-60", "", false},
		{compare.Unrelated, 0, Complete, "0-60", "20-30", true},
		{compare.StandbyRules, 0, Complete, "0-60", "", true},
	} {
		t.Run(string(c.kind), func(t *testing.T) {
			report, plan := reportOf(c.kind, c.delay, minutes(20, 30)), Plan{scraped: []compare.Period{minutes(0, 60)}}
			var run proof.Run
			report.Record(&run)
			expect.Equal(t, "the result", run.Result, c.result)
			expect.Equal(t, "closed", inMinutes(plan.Closed(report, minute)), c.closed)
			expect.Equal(t, "findings", inMinutes(run.ByGroup[0].Findings), c.findings)
			expect.Equal(t, "every series", run.IsEverySeries, c.isEverySeries)
		})
	}
}

func TestFindingsAreMergedForDisplayOnly(t *testing.T) {
	r := reportOf(compare.Missing, 0, minutes(1, 2), minutes(10, 11), minutes(3, 4), minutes(13, 14), minutes(20, 21), minutes(30, 31),
		minutes(40, 41))
	expect.Equal(t, "shown", inMinutes(r.missingPeriods("", "")), "1-4 10-14 20-21 30-31 40-41")
	expect.Equal(t, "recorded", inMinutes(r.Groups[0].seen.Findings), "1-4 10-11 13-14 20-21 30-31 40-41")
}

func TestWhatARefillReads(t *testing.T) {
	for name, c := range map[string]struct {
		missing, gap compare.Period
		delay        int64
		want         string
	}{
		"far apart":           {minutes(5, 6), minutes(30, 40), 0, "4-7 29-41"},
		"near each other":     {minutes(25, 26), minutes(30, 40), 0, "24-41"},
		"beyond the period":   {minutes(5, 6), minutes(50, 70), 0, "4-7 49-60"},
		"with old timestamps": {minutes(30, 40), minutes(30, 40), 10 * minute, "19-41"},
	} {
		checker := &Checker{groups: []*replicas.Group{{Delay: c.delay}}}
		gaps := func(string, string) []compare.Period { return []compare.Period{c.gap} }
		expect.Equal(t, name, inMinutes(checker.Plan(reportOf(compare.Missing, 0, c.missing), minutes(0, 60), gaps)[0].Periods), c.want)
	}
}

func TestWhatMayBeOnItsWay(t *testing.T) {
	for name, c := range map[string]struct {
		backlog api.Backlog
		want    string
	}{
		"no backlog":                          {api.Backlog{}, ""},
		"a backlog that stays":                {api.Backlog{Samples: 1, OldestSeconds: 600, OldestSampleAt: timeOf(11 * minute)}, "10-999"},
		"one live series with old timestamps": {api.Backlog{Samples: 1, OldestSeconds: 0.1, OldestSampleAt: timeOf(11 * minute)}, "59-999"},
	} {
		now := timeOf(60 * minute)
		doc := &api.Document{Groups: []api.GroupStatus{{NewestSampleAt: now}}, Destinations: []api.DestinationStatus{{Backlog: c.backlog}}}
		b := &Backlog{Now: func() time.Time { return now }}
		b.observe(doc)
		now = now.Add(5 * time.Second)
		b.observe(doc)
		expect.Equal(t, name, inMinutes(b.PeriodsOf("", "")), c.want)
	}
}
