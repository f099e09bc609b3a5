package web

import (
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

const (
	gapDays = 7
	gapSpan = gapDays * 24 * time.Hour
	// gapWidthMin keeps a one-minute gap visible on the timeline of a week.
	gapWidthMin = 3
	pageGaps    = 8
)

// gapsView is the part of the page about gaps.
type gapsView struct {
	Days  []gapDay
	Rows  []gapRow
	Last  []api.Gap // the newest first
	Older int       // gaps that Last leaves out
	// RecordedSince explains the empty part of the timelines. It is empty if the whole week is recorded.
	RecordedSince string
}

// gapDay is a label of the time axis.
type gapDay struct {
	Name    string
	Percent float64
}

// gapRow is the one-week timeline of a group or destination.
type gapRow struct {
	Kind, Name string
	Note       string
	Level      string // of the note
	Timeline   template.HTML
}

// setGaps draws a one-week timeline for each destination, and for each group that the page shows. It does nothing
// before the recording of gaps has begun. It also sets the labels of the days,
// and lists the newest gaps of the week. A gap that names neither a group nor a destination appears on the timeline of
// every destination.
func (d *pageData) setGaps(list api.GapList) {
	if list.Since.IsZero() {
		return
	}
	view := &gapsView{}
	if d.Now.Sub(list.Since) < gapSpan {
		view.RecordedSince = list.Since.UTC().Format("Jan 2 15:04")
	}
	for _, midnight := range midnightsOfWeek(d.Now) {
		if noon := midnight.Add(12 * time.Hour); noon.Before(d.Now) && d.Now.Sub(noon) < gapSpan {
			view.Days = append(view.Days, gapDay{noon.Format("Mon"), 100 * plotX(noon, d.Now, gapSpan) / plotWidth})
		}
	}
	week := slices.DeleteFunc(slices.Clone(list.Gaps), func(g api.Gap) bool { return !g.Lasts() && d.Now.Sub(g.To) > gapSpan })
	for _, row := range d.Rows {
		own := func(g *api.Gap) bool { return g.Destination == "" && g.Tenant == row.Tenant && g.Group == row.Name }
		name := (&api.Gap{Tenant: row.Tenant, Group: row.Name}).GroupText()
		view.Rows = append(view.Rows, newGapRow("group", name, week, own, list.Since, d.Now))
	}
	for i := range d.Destinations {
		name := d.Destinations[i].Name
		own := func(g *api.Gap) bool { return g.Destination == name || g.Destination == "" && g.Group == "" }
		view.Rows = append(view.Rows, newGapRow("destination", name, week, own, list.Since, d.Now))
	}
	slices.Reverse(week)
	view.Last = week[:min(len(week), pageGaps)]
	view.Older = len(list.Gaps) - len(view.Last)
	d.GapsView = view
}

// midnightsOfWeek returns the last gapDays+1 midnights in UTC, the oldest first. The first one lies before the
// timeline.
func midnightsOfWeek(now time.Time) (midnights []time.Time) {
	for days := gapDays; days >= 0; days-- {
		midnights = append(midnights, now.UTC().Truncate(24*time.Hour).AddDate(0, 0, -days))
	}
	return midnights
}

// newGapRow draws the SVG timeline of one group or destination: a background from since, when the recording of gaps
// began, a line at each midnight, and a bar for each gap of week that isOwn selects. The note counts the gaps that are
// not closed, and is a warning if one of them is open and recent.
func newGapRow(kind, name string, week []api.Gap, isOwn func(*api.Gap) bool, since, now time.Time) gapRow {
	row := gapRow{Kind: kind, Name: name, Note: "no gaps", Level: levelUnknown}
	x := func(at time.Time) float64 { return plotX(at, now, gapSpan) }
	var out strings.Builder
	fmt.Fprintf(&out, `<svg class="week" viewBox="0 0 %d 14" preserveAspectRatio="none" role="img" aria-label="gaps of the week">`, plotWidth)
	recorded := min(x(since), plotWidth-2*gapWidthMin)
	fmt.Fprintf(&out, `<rect class="recorded" x="%.1f" width="%.1f" height="14"><title>recorded since %s UTC</title></rect>`,
		recorded, plotWidth-recorded, since.Format(time.DateTime))
	for _, midnight := range midnightsOfWeek(now)[1:] {
		fmt.Fprintf(&out, `<line x1="%.1f" x2="%.1[1]f" y2="14"/>`, x(midnight))
	}
	missing := 0
	for _, state := range []string{api.GapClosed, api.GapAcknowledged, api.GapOpen} { // the open ones lie on top
		for i := range week {
			g := &week[i]
			if g.State != state || !isOwn(g) {
				continue
			}
			end := float64(plotWidth)
			if !g.Lasts() {
				end = x(g.To)
			}
			width := max(end-x(g.From), gapWidthMin)
			fmt.Fprintf(&out, `<rect class="%s" x="%.1f" width="%.1f" height="14"><title>%s: %s, %[1]s</title></rect>`,
				state, max(end-width, 0), width, g.PeriodText(), template.HTMLEscapeString(g.CauseText()))
			if state != api.GapClosed {
				missing++
				row.Note = humanize.Count(missing, "gap")
			}
			if g.IsNews(now) {
				row.Level = api.Warning
			}
		}
	}
	row.Timeline = template.HTML(out.String() + "</svg>")
	return row
}
