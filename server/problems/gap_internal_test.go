package problems

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/test/expect"
)

var tuesday = time.Date(2026, 3, 3, 12, 0, 0, 0, time.UTC)

// listedGap returns a gap of the group prod of 90 s, which has ended a while before tuesday.
func listedGap(ago time.Duration, cause string, change ...func(*fsm.GapRecord)) fsm.GapRecord {
	end := tuesday.Add(-ago).UnixMilli()
	p := fsm.Period{From: end - 90_000, To: end}
	g := fsm.GapRecord{ID: 1, Group: &fsm.GroupID{Name: "prod"}, Period: p, Missing: []fsm.Period{p}, Cause: cause, Found: end}
	for _, c := range change {
		c(&g)
	}
	return g
}

func TestGapsInProblemsAndHeadline(t *testing.T) {
	acknowledged := func(g *fsm.GapRecord) { g.Acknowledged = true }
	closed := func(g *fsm.GapRecord) { g.Missing = nil }
	atLTS := func(g *fsm.GapRecord) { g.Destination = "lts" }
	provisional := func(g *fsm.GapRecord) { g.ID = 0 }
	lasting := func(g *fsm.GapRecord) { g.ID, g.To = 0, 0 }
	const oneGap = "but the last 24 hours left 1 gap in the data"
	for name, tt := range map[string]struct {
		gap             fsm.GapRecord
		kinds, headline string
	}{
		"highlander was unavailable": {listedGap(time.Hour, fsm.CauseAway), "[group_gap]", oneGap},
		"a day later":                {listedGap(25*time.Hour, fsm.CauseAway), "[]", "no gaps since Monday 11:00 UTC"},
		"acknowledged":               {listedGap(time.Hour, fsm.CauseAway, acknowledged), "[]", "no gaps since 11:00 UTC"},
		"closed":                     {listedGap(time.Hour, fsm.CauseAway, closed), "[]", "no gaps since Feb 1"},
		"provisional":                {listedGap(0, fsm.CauseAway, provisional), "[]", "a possible gap is being checked"},
		"dropped":                    {listedGap(time.Hour, "full", atLTS), "[destination_gap]", oneGap},
		"skipped":                    {listedGap(time.Hour, "skipped", atLTS), "[]", oneGap},
		"the sources are back":       {listedGap(time.Hour, fsm.CauseSilent), "[]", oneGap},
		"silent for hours":           {listedGap(5*time.Hour, fsm.CauseSilent, lasting), "[group_without_standby]", "but 1 group is silent"},
		"silent for over a day": {
			listedGap(25*time.Hour, fsm.CauseSilent, lasting), "[]", "but 1 group is silent",
		},
	} {
		records, since := []fsm.GapRecord{tt.gap}, tuesday.AddDate(0, 0, -30).UnixMilli()
		l := &Observation{Now: tuesday, Started: tuesday, Gaps: api.NewGapList(records, since)}
		l.Groups = []api.GroupStatus{{Name: "prod", Current: "a", Sources: []api.SourceStatus{{Name: "a"}, {Name: "b"}}}}
		var kinds []string
		for _, k := range []kind{
			{name: "group_gap", find: findGroupGap}, {name: "destination_gap", find: findDestinationGap},
			{name: api.KindWithoutStandby, find: findGroupWithoutStandby},
		} {
			k.find(l, func(api.Problem) { kinds = append(kinds, k.name) })
		}
		expect.Equal(t, name+": problems", fmt.Sprint(kinds), tt.kinds)
		doc := api.Document{Gaps: api.SummarizeGaps(records, since, tuesday)}
		count := "No problems"
		if tt.headline == oneGap {
			count = "No problems now"
		}
		expect.Equal(t, name+": headline", doc.Summary(), count+". Writes are accepted, "+tt.headline+".")
	}
}

func TestJobThatHasPushedOnceIsNoProblem(t *testing.T) {
	pushed := tuesday.Add(-5 * time.Minute)
	job := api.SourceStatus{Name: "job", FirstRequestAt: pushed, LastRequestAt: pushed.Add(time.Second)}
	l := &Observation{Now: tuesday, Gaps: api.NewGapList(nil, 1)}
	l.Groups = []api.GroupStatus{{Name: "batch", Current: "job", Sources: []api.SourceStatus{job}}}
	findGroupWithoutStandby(l, func(p api.Problem) { t.Error(p.Text) })
}

func TestGapsOfManyGroupsAreOneProblem(t *testing.T) {
	var records []fsm.GapRecord
	for i := range 50 {
		records = append(records, listedGap(time.Hour, fsm.CauseAway, func(g *fsm.GapRecord) { g.Group.Name = fmt.Sprint(i) }))
	}
	var texts []string
	findGroupGap(&Observation{Now: tuesday, Gaps: api.NewGapList(records, 1)}, func(p api.Problem) { texts = append(texts, p.Text) })
	expect.Equal(t, "problems", strings.Join(texts, "; "), "Several groups have 50 gaps")
}

func TestAcknowledgedGapEndsProblemOfRepair(t *testing.T) {
	l := healthy()
	l.Loss = datadir.Loss{Repaired: l.Now, Entries: 1}
	gap := l.Loss.Gap(l.Self)
	gap.ID, gap.Missing = 1, []fsm.Period{gap.Period}
	for _, isAcknowledged := range []bool{false, true} {
		gap.Acknowledged = isAcknowledged
		l.Gaps = api.NewGapList([]fsm.GapRecord{gap}, 1)
		found := l.findProblems([]kind{{name: "repair_lost_samples", find: findRepairLostSamples}, {name: "group_gap", find: findGroupGap}})
		expect.Equal(t, "is one problem", len(found) == 1, !isAcknowledged)
		expect.Equal(t, "is no problem", len(found) == 0, isAcknowledged)
	}
}
