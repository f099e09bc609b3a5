package web

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/test/expect"
)

func TestTimelineShowsEachGapInItsRow(t *testing.T) {
	now := time.Date(2026, 3, 3, 12, 0, 0, 0, time.UTC)
	daysAgo := func(days float64) time.Time { return now.Add(-time.Duration(days * float64(24*time.Hour))) }
	document := api.Document{Groups: []api.GroupStatus{{Name: "<prod>"}}, Destinations: []api.DestinationStatus{{Name: "lts"}}}
	data := newPageData(document, problems.Past{}, now, "", false)
	data.setGaps(api.GapList{Since: daysAgo(30), Gaps: []api.Gap{
		{ID: 1, Group: "<prod>", From: daysAgo(20), To: daysAgo(19), State: api.GapOpen, Cause: fsm.CauseAway},
		{ID: 2, Group: "<prod>", From: daysAgo(3.5), To: daysAgo(2.8), State: api.GapAcknowledged, Cause: fsm.CauseAway},
		{ID: 3, Group: "<prod>", Destination: "lts", From: daysAgo(0.0001), To: now, State: api.GapOpen, Cause: "full"},
	}})
	for i, want := range []string{`class="acknowledged" x="300.0" width="60.0"`, `class="open" x="597.0" width="3.0"`} {
		row := data.GapsView.Rows[i]
		expect.Equal(t, row.Name+" has "+want, strings.Contains(string(row.Timeline), want), true)
		expect.Equal(t, "a midnight is marked", strings.Contains(string(row.Timeline), `x1="42.9" x2="42.9"`), true)
		expect.Equal(t, "note of "+row.Name, row.Note, "1 gap")
	}
	var out strings.Builder
	expect.NoError(t, page.Execute(&out, data))
	expect.Equal(t, "the page has a name as markup", strings.Contains(out.String(), "<prod>"), false)
	expect.Equal(t, "the page names the older gap", strings.Contains(out.String(), "shows 1 more gap"), true)
}

func TestTimelineOfAYoungClusterIsExplained(t *testing.T) {
	now := time.Now()
	for age, want := range map[time.Duration]bool{time.Hour: true, 2 * gapSpan: false} {
		data := newPageData(healthyDocument(1), problems.Past{}, now, "", false)
		data.setGaps(api.GapList{Since: now.Add(-age)})
		var out strings.Builder
		expect.NoError(t, page.Execute(&out, data))
		expect.Equal(t, "a legend after "+age.String(), strings.Contains(out.String(), "Grey means not recorded"), want)
	}
}
