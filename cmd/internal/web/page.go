package web

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/problems"
	"github.com/highlander-io/highlander/cmd/internal/text"
)

//go:embed page.html
var pageSource string

var page = template.Must(template.New("page").Funcs(template.FuncMap{
	"bytes": text.Size[int64], "size": text.Size[uint64], "number": text.Number[uint64], "count": text.Count[int], "code": codeHTML, "color": sourceColor,
	"age":   func(since time.Time) string { return text.Duration(time.Since(since)) },
	"clock": func(at time.Time) string { return at.UTC().Format("15:04:05") },
}).Parse(pageSource))

// codeHTML formats text between backquotes as code.
func codeHTML(sentence string) template.HTML {
	parts := strings.Split(template.HTMLEscapeString(sentence), "`")
	for i := 1; i+1 < len(parts); i += 2 {
		parts[i] = "<code>" + parts[i] + "</code>"
	}
	return template.HTML(strings.Join(parts, ""))
}

const (
	// SearchFrom is the number of groups from which the status page has a search field.
	SearchFrom = 20
	// How many groups, problems and events the page shows at first.
	pageGroups   = 30
	pageProblems = 10
	pageEvents   = 15
)

// pageData is the data for the template of the status page.
type pageData struct {
	api.Document
	Now      time.Time
	First    []api.Problem
	More     []api.Problem // problems that the page shows only after a click
	Span     string        // how far back the plots go, such as 30m
	Plots    map[string]template.HTML
	Search   string
	Searches bool
	Rows     []groupRow
	Hidden   int
	Events   []problems.Event
}

// groupRow is one group on the status page.
type groupRow struct {
	*api.GroupStatus
	Sick     bool // the group or one of its sources has a problem
	Timeline template.HTML
	Last     string // the last switchover, in words
}

// urgency orders the groups: the higher, the further up.
func (r groupRow) urgency() int {
	if r.Sick {
		return 1
	}
	return 0
}

// servePage shows the status document to people.
func (h *webHandler) servePage(w http.ResponseWriter, r *http.Request) {
	var out bytes.Buffer
	document := h.deps.Reporter.Status(r.Context())
	data := newPageData(document, h.deps.Reporter.Past(), h.deps.Now(), r.FormValue("search"), r.FormValue("all") != "")
	if err := page.Execute(&out, data); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = out.WriteTo(w) // it fails only if the client is gone
}

func newPageData(document api.Document, past problems.Past, now time.Time, search string, all bool) *pageData {
	data := &pageData{Document: document, Now: now, Search: search, Plots: map[string]template.HTML{}, Searches: len(document.Groups) >= SearchFrom}
	shown := min(pageProblems, len(document.Problems))
	data.First, data.More = document.Problems[:shown], document.Problems[shown:]
	span := min(max(now.Sub(past.StartTime(now)), plotSpanMin), problems.HistoryLength) // the plots begin where this node's history begins
	data.Span = text.Duration(span)
	for _, d := range document.Destinations {
		present := problems.Point{At: now, Samples: d.Backlog.Samples, Bytes: d.Backlog.Bytes}
		data.Plots[d.Name] = plotBacklog(append(slices.Clip(past.Backlogs[d.Name]), present), now, span)
	}
	for i := range document.Groups {
		g := &document.Groups[i]
		if !strings.Contains(strings.ToLower(problems.SubjectOf(g.ID(), "")), strings.ToLower(search)) {
			continue
		}
		data.Rows = append(data.Rows, groupRow{
			GroupStatus: g, Timeline: plotSources(g, now, span), Last: lastSwitchover(g),
			Sick: slices.ContainsFunc(document.Problems, func(p api.Problem) bool { return isAboutGroup(&p, g) }),
		})
	}
	slices.SortStableFunc(data.Rows, func(a, b groupRow) int { return b.urgency() - a.urgency() })
	if hidden := len(data.Rows) - pageGroups; hidden > 0 && !all {
		data.Rows, data.Hidden = data.Rows[:pageGroups], hidden
	}
	data.Events = lastEvents(past.Events, document.Groups)
	return data
}

// isAboutGroup says whether a problem is about the group or about one of its sources.
func isAboutGroup(p *api.Problem, g *api.GroupStatus) bool {
	name := problems.SubjectOf(g.ID(), "")
	isGroups := strings.HasPrefix(p.Kind, "source_") || strings.HasPrefix(p.Kind, "group_") || p.Kind == "clock_differs"
	return isGroups && (p.Subject == name || strings.HasPrefix(p.Subject, name+"/"))
}

// lastSwitchover describes the last switchover of a group. It returns an empty text if the group has kept its first source.
func lastSwitchover(g *api.GroupStatus) string {
	if len(g.Switchovers) == 0 || g.Switchovers[len(g.Switchovers)-1].From == "" {
		return ""
	}
	last := &g.Switchovers[len(g.Switchovers)-1]
	return last.At.UTC().Format("15:04") + " " + switchoverText(g, last)
}

// switchoverText describes a switchover: b → a: silence, no gap.
func switchoverText(g *api.GroupStatus, c *api.Switchover) string {
	interval := 0.0
	for i := range g.Sources {
		interval = max(interval, g.Sources[i].IntervalSeconds)
	}
	gap := "no gap"
	if c.LargestGapSeconds > 2*interval {
		gap = fmt.Sprintf("samples at most %s apart", text.Seconds(c.LargestGapSeconds))
	}
	return fmt.Sprintf("%s → %s: %s, %s", c.From, c.To, c.Reason, gap)
}

// lastEvents lists problems that began or ended, and switchovers, newest first.
func lastEvents(past []problems.Event, groups []api.GroupStatus) []problems.Event {
	list := slices.Clone(past)
	for i := range groups {
		g := &groups[i]
		for k := range g.Switchovers {
			if c := &g.Switchovers[k]; c.From != "" {
				list = append(list, problems.Event{At: c.At, Text: text.Capitalize(problems.GroupText(g.ID())) + ": " + switchoverText(g, c)})
			}
		}
	}
	slices.SortStableFunc(list, func(a, b problems.Event) int { return cmp.Or(b.At.Compare(a.At), strings.Compare(a.Text, b.Text)) })
	return list[:min(len(list), pageEvents)]
}
