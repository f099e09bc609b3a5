package web

import (
	"cmp"
	"fmt"
	"html/template"
	"net/url"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/problems"
)

// Levels are the CSS classes that colour the parts of the page. The other two levels are api.Warning and api.Critical.
const (
	levelGood    = "good"
	levelUnknown = "dim"
)

// worseOf returns the more alarming of two levels. An empty level counts as good.
func worseOf(a, b string) string {
	order := []string{levelGood, levelUnknown, api.Warning, api.Critical}
	return order[max(0, slices.Index(order, a), slices.Index(order, b))]
}

// Level returns the colour of the headline: critical if the document is stale, and otherwise the severity of the worst
// problem.
func (d *pageData) Level() string {
	if d.Stale {
		return api.Critical
	}
	level := d.worstProblem(func(*api.Problem) bool { return true })
	if d.TroubledSitesText() != "" || d.hasSilentGroup() { // critical is reserved for this cluster's own problems
		return worseOf(level, api.Warning)
	}
	return level
}

// hasSilentGroup reports whether a group is silent, or the summary already calls an overdue site silent. A pair that
// stopped more than a day ago does not count, so a retired pair does not colour the page forever.
func (d *pageData) hasSilentGroup() bool {
	return slices.ContainsFunc(d.Groups, func(g api.GroupStatus) bool { return g.Silent || g.OngoingGap && g.IsOverdue(d.Now) })
}

// worstProblem returns the highest severity of the problems that counts selects, or levelGood if there are none.
func (d *pageData) worstProblem(counts func(*api.Problem) bool) string {
	level := levelGood
	for i := range d.Problems {
		if counts(&d.Problems[i]) {
			level = worseOf(level, d.Problems[i].Severity)
		}
	}
	return level
}

// Mark returns a coloured symbol for the title of the browser tab.
func (d *pageData) Mark() string {
	return map[string]string{levelGood: "🟢", api.Warning: "🟠", api.Critical: "🔴"}[d.Level()]
}

// Icon is the tab's icon.
func (d *pageData) Icon() template.URL { return iconOf(d.Level()) }

// OutdatedIcon is the tab's icon while the page cannot refresh.
func (d *pageData) OutdatedIcon() string { return string(iconOf(api.Critical)) }

// iconOf returns the icon for a level. Each level also has its own shape, for people who cannot distinguish the
// colours.
func iconOf(level string) template.URL {
	shape := map[string]string{
		levelGood:    `<circle cx="8" cy="8" r="7" fill="#178a4c"/>`,
		api.Warning:  `<path d="M8 1 16 15H0Z" fill="#e0902f"/>`,
		api.Critical: `<rect x="1" y="1" width="14" height="14" rx="2" fill="#c8283a"/>`,
	}[level]
	return template.URL("data:image/svg+xml," + url.PathEscape(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16">`+shape+`</svg>`))
}

// flowPartsMax is the most boxes that the flow diagram shows for groups, and for destinations. If there are more, the
// last box sums up the rest.
const flowPartsMax = 4

// flow is the diagram of groups, nodes and destinations.
type flow struct {
	Groups, Nodes []flowPart
	In            flowPart
	Out           []flowExit
}

// flowPart is a box or an arrow.
type flowPart struct{ Name, Note, Level string }

type flowExit struct {
	Arrow, To flowPart
	rate      float64
}

func rateText(perSecond float64) string { return humanize.Rate(perSecond) + " samples/s" }

// newFlow builds the flow diagram: groups, the arrow of incoming samples, nodes, and destinations. rows are all groups,
// the most urgent first.
func (d *pageData) newFlow(rows []groupRow) flow {
	f, accepted := flow{Groups: d.flowGroups(rows), Nodes: d.flowNodes(), Out: d.flowExits()}, 0.0
	for _, row := range rows {
		accepted += row.Rate
	}
	switch {
	case slices.ContainsFunc(d.Problems, func(p api.Problem) bool { return p.Effect == api.WritesRejected }):
		f.In = flowPart{Note: "rejected", Level: api.Critical}
	case d.Stale:
		f.In = flowPart{Note: "unknown", Level: levelUnknown}
	default:
		f.In = flowPart{Note: rateText(accepted), Level: levelGood}
	}
	return f
}

// unlessStale returns the level of a part that has no problems: good, or unknown if the document is stale.
func (d *pageData) unlessStale() string {
	if d.Stale {
		return levelUnknown
	}
	return levelGood
}

// flowGroups returns the diagram's boxes for the groups. If there are more than flowPartsMax, the last box stands for
// the rest, and has the colour of their worst problem.
func (d *pageData) flowGroups(rows []groupRow) (parts []flowPart) {
	if len(rows) == 0 {
		return []flowPart{{Name: "no source yet", Level: levelUnknown}}
	}
	named := len(rows)
	if named > flowPartsMax {
		named = flowPartsMax - 1
	}
	for _, row := range rows[:named] {
		part := flowPart{problems.SubjectOf(row.ID(), ""), humanize.Count(len(row.Sources), "source"), cmp.Or(row.Severity, d.unlessStale())}
		if row.CurrentIsSilent {
			part.Note = "silent"
		} else if row.Severity != "" {
			part.Note = cmp.Or(row.Delay, "has a problem")
		}
		parts = append(parts, part)
	}
	rest, troubled := flowPart{Name: humanize.Count(len(rows)-named, "more group"), Level: d.unlessStale()}, 0
	for _, row := range rows[named:] {
		if row.Severity != "" {
			troubled++
			rest.Note, rest.Level = fmt.Sprint(troubled, " with a problem"), worseOf(rest.Level, row.Severity)
		}
	}
	if named < len(rows) {
		parts = append(parts, rest)
	}
	return parts
}

// flowNodes returns a box for each node, with its role and the colour of its worst problem. A destination or group may
// have the same name as a node, so problems of those kinds are excluded.
func (d *pageData) flowNodes() (parts []flowPart) {
	for _, n := range d.Cluster.Nodes {
		isAbout := func(p *api.Problem) bool {
			if p.Kind == "leader_overloaded" { // its subject is the group that is affected
				return n.ID == d.Cluster.Leader
			}
			return p.Subject == n.ID && p.IsAbout(api.AboutNode)
		}
		part := flowPart{Name: n.ID, Note: d.StateOf(n), Level: d.worstProblem(isAbout)}
		switch {
		case !n.Reachable:
			part.Note, part.Level = n.WithRole("down"), api.Critical
		case n.Full:
			part.Note, part.Level = n.WithRole("full"), api.Critical
		case d.Stale:
			part.Note, part.Level = n.WithRole("no leader"), api.Critical
		}
		parts = append(parts, part)
	}
	return parts
}

// flowExits returns an arrow and a box for each destination. If there are more than flowPartsMax, those with problems
// come first, and the last box adds up the rest.
func (d *pageData) flowExits() (exits []flowExit) {
	if len(d.Destinations) == 0 {
		return []flowExit{{Arrow: flowPart{Level: api.Critical}, To: flowPart{Name: "no destination", Level: api.Critical}}}
	}
	for i := range d.Destinations {
		exits = append(exits, d.flowExit(&d.Destinations[i]))
	}
	if len(exits) <= flowPartsMax {
		return exits
	}
	slices.SortStableFunc(exits, func(a, b flowExit) int {
		return cmp.Compare(slices.Index([]string{api.Warning, api.Critical}, b.To.Level), slices.Index([]string{api.Warning, api.Critical}, a.To.Level))
	})
	others := exits[flowPartsMax-1:]
	rest := flowExit{To: flowPart{Name: humanize.Count(len(others), "more destination"), Level: levelGood}}
	for _, other := range others {
		rest.rate += other.rate
		rest.To.Level = worseOf(rest.To.Level, other.To.Level)
	}
	rest.Arrow = flowPart{Note: rateText(rest.rate), Level: levelGood}
	return append(exits[:flowPartsMax-1], rest)
}

// flowExit returns the box of a destination, and the arrow to it. The arrow shows the delivery rate if the destination
// is working, and "stopped" if it is failing. It shows a dash if the destination is paused, or is up according to
// egress while StateText has a reservation, for example that it was not tried yet.
func (d *pageData) flowExit(to *api.DestinationStatus) flowExit {
	isAbout := func(p *api.Problem) bool {
		return p.IsAbout(api.AboutDestination) && (p.Subject == to.Name || strings.HasPrefix(p.Subject, to.Name+"/"))
	}
	state := d.StateText(*to)
	exit := flowExit{To: flowPart{to.Name, state, d.worstProblem(isAbout)}}
	switch {
	case state == "up":
		exit.rate = to.DeliveredPerSecond
		exit.Arrow = flowPart{Note: rateText(exit.rate), Level: levelGood}
	case to.State == "up" || to.State == "paused":
		exit.Arrow, exit.To.Level = flowPart{Note: "–", Level: levelUnknown}, worseOf(exit.To.Level, levelUnknown)
	default:
		exit.Arrow, exit.To.Level = flowPart{Note: "stopped", Level: api.Critical}, api.Critical
	}
	if exit.To.Level != levelGood && to.Backlog.Samples > 0 {
		exit.To.Note += ", " + humanize.Number(to.Backlog.Samples) + " waiting"
	}
	return exit
}
