package web

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/server/uptime"
)

//go:embed page.html
var pageSource string

//go:embed page.js
var pageScript string

//go:embed page.css
var pageStyle string

// style returns the embedded style sheet, marked as safe so that the templates include it unescaped.
func style() template.CSS { return template.CSS(pageStyle) }

var page = template.Must(template.New("page").Funcs(template.FuncMap{
	"bytes": humanize.Size[int64], "size": humanize.Size[uint64], "number": humanize.Number[uint64], "count": humanize.Count[int], "code": codeHTML, "color": sourceColor,
	"count64": humanize.Count[uint64], "rate": humanize.Rate, "uptime": api.UptimeText, "name": nameHTML, "style": style,
	"script": func() template.JS { return template.JS(pageScript) },
	"age":    func(since time.Time) string { return humanize.Duration(time.Since(since)) },
	"clock":  func(at time.Time) string { return at.UTC().Format("15:04:05") },
}).Parse(pageSource))

// codeHTML formats the commands in a sentence as code. Everything else stays plain text, including backquotes in names.
func codeHTML(sentence string) template.HTML {
	var out strings.Builder
	done := 0
	for _, span := range humanize.Spans.FindAllStringIndex(sentence, -1) {
		if from, to := span[0], span[1]; sentence[from] == '`' {
			out.WriteString(template.HTMLEscapeString(sentence[done:from]))
			out.WriteString("<code>" + commandHTML(sentence[from+1:to-1]) + "</code>")
			done = to
		}
	}
	return template.HTML(out.String() + template.HTMLEscapeString(sentence[done:]))
}

// commandHTML escapes a command line for HTML. It wraps each flag in a span that keeps a browser from breaking the line
// at one of the flag's dashes.
func commandHTML(command string) string {
	words := strings.Split(template.HTMLEscapeString(command), " ")
	for i, word := range words {
		if strings.HasPrefix(word, "-") {
			flag, value, hasValue := strings.Cut(word, "=")
			if words[i] = `<span class="word">` + flag + "</span>"; hasValue {
				words[i] += "=" + value
			}
		}
	}
	return strings.Join(words, " ")
}

// nameHTML adds line-break hints after the separators in a name, so that a long name wraps there if possible.
func nameHTML(name string) template.HTML {
	return template.HTML(afterSeparators.Replace(template.HTMLEscapeString(name)))
}

var afterSeparators = strings.NewReplacer("_", "_<wbr>", "/", "/<wbr>", ":", ":<wbr>", ".", ".<wbr>")

const (
	// SearchFrom is the minimum number of groups for which the status page shows a search field. It must be there
	// whenever a table hides rows.
	SearchFrom = pageSites + 1
	// How many groups, problems and events the page shows at first.
	pageGroups      = 30
	pageProblems    = 10
	pageSites       = 10
	pageEvents      = 15
	pageSwitchovers = 8
	// pageTopLines is how many groups, jobs and metrics the traffic tables show.
	pageTopLines = 8
)

// pageData is the data for the template of the status page.
type pageData struct {
	api.Document
	Base     string // what links begin with
	Query    string // of the page's URL
	Now      time.Time
	First    []api.Problem
	More     []api.Problem // problems that the page shows only after a click
	Span     string        // how far back the plots go, such as 30m
	Plots    map[string]*backlogPlot
	Search   string
	Searches bool
	Rows     []groupRow
	Hidden   string // describes the groups that Rows leaves out
	Events   []problems.Event
	Flow     flow

	HasSites    bool // also if the search matches none
	Sites       []api.SiteRow
	HiddenSites string

	Histories map[string]*api.DestinationHistory // by destination
	GapsView  *gapsView                          // nil until the node has the replicated state
	Top       *api.Top
	TopLists  []topList
}

// linkedProblem is a problem with the link to its entry in the runbook.
type linkedProblem struct {
	api.Problem
	Entry string
}

// WithEntry returns a problem with the link to its runbook entry.
func (d *pageData) WithEntry(p api.Problem) linkedProblem {
	return linkedProblem{p, d.RunbookEntry(p.Kind)}
}

// Reload returns the instruction that reloads the page in a browser without scripts. It repeats the query, because a
// URL with a fragment, as after a search, would only be scrolled to.
func (d *pageData) Reload() string {
	if d.Query == "" {
		return "15"
	}
	return "15; url=?" + d.Query
}

// RunbookEntry returns the link to the runbook for a kind of problem.
func (d *pageData) RunbookEntry(kind string) string { return d.Base + "runbook#" + runbookAnchor(kind) }

// topList is one table of the traffic.
type topList struct {
	Title string
	Label string // the label that a drop rule matches; empty if there is none
	Lines []api.TopLine
}

// Rule returns the relabelling rule that drops the job or metric with this name, for the operator to copy.
func (l topList) Rule(name string) string {
	return api.DropRule(api.LabelValue{Label: l.Label, Value: name})
}

// setHistory adds a destination's uptime to the page, and marks its outages in the plot of its backlog.
func (d *pageData) setHistory(history api.DestinationHistory) {
	d.Histories[history.Name] = &history
	d.Plots[history.Name].outages = history.Outages
}

// setTop adds the tables of the largest groups, jobs and metrics. They are omitted while there is no traffic to show.
func (d *pageData) setTop(top api.Top) {
	d.Top = &top
	if len(top.Groups) > 0 {
		d.TopLists = []topList{{"group", "", top.Groups}, {"job", "job", top.Jobs}, {"metric", "__name__", top.Metrics}}
	}
}

// groupRow is one group on the status page.
type groupRow struct {
	*api.GroupStatus
	Severity string // of the worst problem of the group or its sources; empty if there is none
	// CurrentIsSilent is true if the current source sends nothing. The source's state is still "current" in that case.
	CurrentIsSilent bool
	Timeline        template.HTML
	Last            string  // the last switchover, in words
	Delay           string  // silent, lagging or empty
	Rate            float64 // accepted samples per second; zero while all sources are silent
	urgency         int     // orders the groups: the higher, the further up
}

// Changes lists the group's last switchovers, the newest first. The choice of the group's first source, whose From is
// empty, is not listed.
func (r groupRow) Changes() (list []problems.Event) {
	for k := len(r.Switchovers) - 1; k >= 0 && len(list) < pageSwitchovers; k-- {
		if r.Switchovers[k].From != "" {
			list = append(list, problems.Event{At: r.Switchovers[k].At, Text: switchoverText(r.GroupStatus, k)})
		}
	}
	return list
}

// newGroupRow returns the row of a group, with the severity of its worst problem. A problem that combines many groups
// colours the row, but does not move it up. span is how far back its timeline goes.
func newGroupRow(g *api.GroupStatus, document *api.Document, now time.Time, span time.Duration) groupRow {
	row := groupRow{GroupStatus: g, Timeline: plotSources(g, now, span), Last: lastSwitchover(g), Delay: g.DelayText(now)}
	// AcceptedPerSecond covers five minutes, so it falls only slowly after the last source has stopped.
	if len(g.Sources) == 0 || len(g.SendingSources(now)) > 0 {
		row.Rate = g.AcceptedPerSecond
	}
	for i := range document.Problems {
		if p := &document.Problems[i]; row.Severity != api.Critical && isAboutGroup(p, g) {
			row.Severity = p.Severity
		}
	}
	if site := g.SiteSeverity(); site != "" {
		row.Severity = worseOf(row.Severity, site)
	}
	isOverdue := !document.Stale && g.IsOverdue(now) && slices.ContainsFunc(g.Sources, hasSent)
	if g.Site && row.Delay != "" || isOverdue {
		row.Severity = cmp.Or(row.Severity, api.Warning)
	}
	row.urgency = slices.Index([]string{"", api.Warning, api.Critical}, row.Severity)
	if slices.ContainsFunc(document.Problems, func(p api.Problem) bool { return problems.StandsFor(&p, g, now) }) {
		row.Severity = cmp.Or(row.Severity, api.Warning) // without urgency: hundreds of them would hide the large groups
	}
	for i := range g.Sources {
		// Just after a restart of all nodes, no request is known yet. The source counts as silent only once a problem
		// shows that this has lasted too long.
		if s := &g.Sources[i]; s.Name == g.Current && (!s.LastRequestAt.IsZero() || row.Severity != "") {
			row.CurrentIsSilent = !document.Stale && s.IsSilent(now)
		}
	}
	return row
}

// hasSent reports whether a request of the source is known. None is, just after a restart of all nodes.
func hasSent(s api.SourceStatus) bool { return !s.LastRequestAt.IsZero() }

// servePage serves the HTML status page.
func (h *webHandler) servePage(w http.ResponseWriter, r *http.Request) {
	var out bytes.Buffer
	document := h.deps.Reporter.Status(r.Context())
	data := newPageData(document, h.deps.Reporter.Past(), h.deps.Now(), r.FormValue("search"), r.FormValue("all") != "")
	data.Base = linkBase(h.deps.Config().Web)
	data.Query = r.URL.Query().Encode()
	data.setGaps(api.NewGapList(api.ShownGaps(h.deps.State, h.deps.Now())))
	data.setTop(h.deps.Reporter.Meter.TopForPage(r.Context(), pageTopLines))
	for _, d := range document.Destinations {
		data.setHistory(uptime.Describe(d.Name, h.deps.State.DeliveryHistory(d.Name), data.Now))
	}
	if err := page.Execute(&out, data); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = out.WriteTo(w) // it fails only if the client is gone
}

// newPageData arranges a status document for the template: the worst problems first, a backlog plot for each
// destination, and the groups by urgency and then by rate. The table has only the groups whose name contains search,
// and at most pageGroups unless all is set. The flow diagram always covers every group.
func newPageData(document api.Document, past problems.Past, now time.Time, search string, all bool) *pageData {
	data := &pageData{Document: document, Now: now, Search: strings.TrimSpace(search), Plots: map[string]*backlogPlot{}}
	data.Searches = len(document.Groups) >= SearchFrom || data.Search != ""
	data.Histories = map[string]*api.DestinationHistory{}
	ranked := worstFirst(document.MergedProblems())
	shown := min(pageProblems, len(ranked))
	data.First, data.More = ranked[:shown], ranked[shown:]
	span := min(max(now.Sub(past.StartTime(now)), plotSpanMin), problems.HistoryLength) // the plots begin where this node's history begins
	data.Span = humanize.Duration(span)
	for _, d := range document.Destinations {
		present := problems.Point{At: now, Samples: d.Backlog.Samples, Bytes: d.Backlog.Bytes}
		data.Plots[d.Name] = &backlogPlot{points: append(slices.Clip(past.Backlogs[d.Name]), present), now: now, span: span}
	}
	for i := range document.Groups {
		data.Rows = append(data.Rows, newGroupRow(&document.Groups[i], &document, now, span))
	}
	slices.SortStableFunc(data.Rows, func(a, b groupRow) int {
		return cmp.Or(b.urgency-a.urgency, api.CompareUrgency(a.GroupStatus, b.GroupStatus, now),
			cmp.Compare(b.AcceptedPerSecond, a.AcceptedPerSecond), cmp.Compare(b.Samples.Accepted, a.Samples.Accepted))
	})
	data.Flow = data.newFlow(data.Rows)
	differs := func(g *api.GroupStatus) bool {
		return !strings.Contains(searchForm(problems.SubjectOf(g.ID(), "")), searchForm(search))
	}
	data.Rows = slices.DeleteFunc(data.Rows, func(row groupRow) bool { return differs(row.GroupStatus) })
	sites := document.SiteRows(now)
	data.HasSites = len(sites) > 0
	data.Sites = slices.DeleteFunc(sites, func(row api.SiteRow) bool { return differs(row.GroupStatus) })
	if len(data.Sites) > pageSites && !all {
		data.Sites, data.HiddenSites = data.Sites[:pageSites], api.HiddenSitesText(data.Sites[pageSites:], now)
	}
	if len(data.Rows) > pageGroups && !all {
		data.Rows, data.Hidden = data.Rows[:pageGroups], hiddenGroupsText(data.Rows[pageGroups:])
	}
	data.Events = lastEvents(past.Events, document.Groups)
	return data
}

// searchForm returns a name in lower case and without spaces, because the page shows tenant/name as "tenant / name".
func searchForm(name string) string { return strings.ToLower(strings.Join(strings.Fields(name), "")) }

func hiddenGroupsText(hidden []groupRow) string {
	troubled := slices.DeleteFunc(slices.Clone(hidden), func(row groupRow) bool { return row.Severity == "" && row.Delay == "" })
	return api.HiddenRowsText("group", len(hidden), len(troubled))
}

// GroupsFollowSites reports whether the table of groups comes before the destinations. It does during a search, so
// that all results are just below the search field.
func (d *pageData) GroupsFollowSites() bool { return d.HasSites && d.Search != "" }

// isAboutGroup reports whether a problem is about the group or about one of its sources. The subject of such a problem
// is TENANT/GROUP or TENANT/GROUP/SOURCE, except for share_used_up, which names the group or tenant in words.
func isAboutGroup(p *api.Problem, g *api.GroupStatus) bool {
	if p.Kind == "share_used_up" {
		return p.Subject == problems.GroupText(g.ID()) || p.Subject == "tenant "+g.Tenant
	}
	name := problems.SubjectOf(g.ID(), "")
	return p.IsAbout(api.AboutGroup) && (p.Subject == name || strings.HasPrefix(p.Subject, name+"/"))
}

// lastSwitchover describes the last switchover of a group. It returns an empty string if the group has kept its first
// source.
func lastSwitchover(g *api.GroupStatus) string {
	if len(g.Switchovers) == 0 || g.Switchovers[len(g.Switchovers)-1].From == "" {
		return ""
	}
	last := len(g.Switchovers) - 1
	return g.Switchovers[last].At.UTC().Format("15:04") + " " + switchoverText(g, last)
}

// switchoverText describes switchover k of a group and what it has lost, for example "b → a: silence, no gap". The
// distance between the two sources' samples is measured only when the new source's first samples arrive. So a distance
// of 0 without a backfill means "not measured", rather than "no gap". In that case the text depends on whether the new
// source's samples (reached) ever got past the end of the old source's (BoundaryAt).
func switchoverText(g *api.GroupStatus, k int) string {
	c, reached, interval := &g.Switchovers[k], g.NewestSampleAt, 0.0
	if k+1 < len(g.Switchovers) {
		reached = g.Switchovers[k+1].BoundaryAt
	}
	for i := range g.Sources {
		interval = max(interval, g.Sources[i].IntervalSeconds)
	}
	// An outage lengthens the usual interval, so scrapes that were found missing soon after the switchover count too.
	gap, missedAfter := "no gap", g.LastMissedAt.Sub(c.At)
	switch isMeasured := c.LargestGapSeconds > 0 || c.Backfilled > 0; {
	case c.MissingSeconds > 0:
		gap = humanize.Seconds(c.MissingSeconds) + " missing" + c.GapText()
	case c.LargestGapSeconds > 2*interval, isMeasured && g.MissedScrapes > 0 && missedAfter >= 0 && missedAfter < 5*time.Minute:
		gap = fmt.Sprintf("samples at most %s apart", humanize.Seconds(c.LargestGapSeconds))
	case !isMeasured && !reached.After(c.BoundaryAt):
		gap = "no new samples from " + c.To
	case !isMeasured:
		gap = "gap unknown"
	}
	return fmt.Sprintf("%s → %s: %s, %s", c.FromText(), c.ToText(), c.Reason, gap)
}

// lastEvents lists problems that began or ended, and switchovers, newest first.
func lastEvents(past []problems.Event, groups []api.GroupStatus) []problems.Event {
	list := slices.Clone(past)
	for i := range groups {
		g := &groups[i]
		for k := range g.Switchovers {
			if c := &g.Switchovers[k]; c.From != "" {
				list = append(list, problems.Event{At: c.At, Text: humanize.Capitalize(problems.GroupText(g.ID())) + ": " + switchoverText(g, k)})
			}
		}
	}
	slices.SortStableFunc(list, func(a, b problems.Event) int { return cmp.Or(b.At.Compare(a.At), strings.Compare(a.Text, b.Text)) })
	return list[:min(len(list), pageEvents)]
}

// headlineMax is about how many characters fit into three lines of a phone.
const headlineMax = 80

// worstFirst sorts problems by severity, and warnings by urgency. Otherwise they keep their order.
func worstFirst(list []api.Problem) []api.Problem {
	rank := func(p *api.Problem) int {
		if p.Severity == api.Critical {
			return math.MaxInt
		}
		return p.Traits().Urgency
	}
	return slices.SortedStableFunc(slices.Values(list), func(a, b api.Problem) int { return cmp.Compare(rank(&b), rank(&a)) })
}

var clauseEnd = regexp.MustCompile(`[:;.] `)

// Headline returns the text of the worst problem, or the summary if there is none. A long text is cut after its first
// clause.
func (d *pageData) Headline() string {
	// Without a leader, the list of problems is out of date, except that writes are rejected.
	if len(d.First) == 0 || d.Stale && d.First[0].Effect != api.WritesRejected {
		return d.Summary()
	}
	worst := d.First[0].Text
	if end := clauseEnd.FindStringIndex(worst); end != nil && len(worst) > headlineMax {
		return worst[:end[0]]
	}
	return worst
}
