package problems

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/test/expect"
)

// Senders choose their names. In a problem, a name stands in quotes or inside a command, and never looks like advice.
func TestNamesWithBackquotesAreQuoted(t *testing.T) {
	const a, b = "`highlander forged a`", "`highlander forged b`"
	id := fsm.GroupID{Tenant: a, Name: b}
	fills := func(f ingest.FillStatus) func(*Observation, *api.GroupStatus) {
		f.Group = id
		return func(l *Observation, _ *api.GroupStatus) { l.Fills = []ingest.FillStatus{f} }
	}
	lacks := []ingest.LackingSource{{Source: a, Other: b, IsCurrent: true, Targets: 1, Jobs: []string{a}}}
	lag := func(l *Observation, g *api.GroupStatus) {
		g.Sources[0].NewestSampleAt, g.NewestSampleAt = began, began
		l.Lags = Lags{SubjectOf(id, a): {isConfirmed: true}}
	}
	for name, change := range map[string]func(*Observation, *api.GroupStatus){
		"no standby": func(_ *Observation, g *api.GroupStatus) { g.Sources[1] = heard(b, 600) },
		"pinned":     func(_ *Observation, g *api.GroupStatus) { g.Sources[1], g.Pinned = heard(b, 600), b },
		"many groups": func(l *Observation, g *api.GroupStatus) {
			g.Sources[1] = heard(b, 600)
			l.Groups = append(l.Groups, *g, *g, *g)
		},
		"clock":        func(_ *Observation, g *api.GroupStatus) { g.Sources[1].ClockAheadSeconds = 300 },
		"behind":       lag,
		"lagging site": func(l *Observation, g *api.GroupStatus) { g.Site = true; lag(l, g) },
		"silent site":  func(_ *Observation, g *api.GroupStatus) { g.Site, g.Silent = true, true },
		"silent sites": func(l *Observation, g *api.GroupStatus) {
			g.Site, g.Silent = true, true
			l.Groups = append(l.Groups, *g, *g, *g)
		},
		"silent path": func(l *Observation, g *api.GroupStatus) {
			l.ReachableSince = map[string]time.Time{"n1": began, "n2": began, "n3": began}
			g.Sources[0].Paths = []api.PathStatus{{Name: b, LastRequestAt: began}}
		},
		"paths differ": func(l *Observation, _ *api.GroupStatus) {
			d := ingest.PathDifference{Group: id, Source: a, Odd: []string{b}}
			d.Samples = map[string]int{b: 1}
			l.PathDifferences = []ingest.PathDifference{d, d}
			l.PathDifferences[1].HasOtherServer = true
		},
		"partial": func(l *Observation, _ *api.GroupStatus) {
			l.Partials = []ingest.PartialSource{{Group: id, Current: a, Standby: b}}
		},
		"twice": func(l *Observation, _ *api.GroupStatus) {
			l.NameConflicts = []ingest.NameConflict{{Group: id, Source: a, Hosts: []string{"h"}}}
			l.DifferingLabels = map[fsm.GroupID]ingest.DifferingLabel{id: {Name: a, Values: []string{a, b}}}
		},
		"unnamed": func(l *Observation, _ *api.GroupStatus) {
			l.NameConflicts = []ingest.NameConflict{{Group: id, Unnamed: true, Hosts: []string{"h"}}}
		},
		"merged": func(l *Observation, _ *api.GroupStatus) {
			l.MergedSeries = map[fsm.GroupID]ingest.MergedSeries{id: {Source: a, Values: []string{a, b}}}
		},
		"ignored": func(l *Observation, _ *api.GroupStatus) { l.Ignored = []ingest.Ignored{{Name: a, Group: id}} },
		"share": func(l *Observation, _ *api.GroupStatus) {
			l.Shares.Groups, l.Shares.Tenants = map[fsm.GroupID]float64{id: 1}, map[string]float64{a: 1}
		},
		"missing targets": fills(ingest.FillStatus{Lacks: lacks}),
		"strangers":       fills(ingest.FillStatus{Lacks: lacks, Differ: true, Strangers: []string{b}}),
	} {
		t.Run(name, func(t *testing.T) {
			l := healthy()
			l.Groups = []api.GroupStatus{{Tenant: a, Name: b, Current: a, Sources: []api.SourceStatus{heard(a, 0), heard(b, 0)}}}
			change(l, &l.Groups[0])
			found := l.findProblems(clusterProblems)
			expect.Equal(t, "a problem is found", len(found) > 0, true)
			for _, p := range found {
				for _, sentence := range []string{p.Text, p.Detail, p.Action} {
					for _, span := range humanize.Spans.FindAllString(sentence, -1) {
						if strings.HasPrefix(span, "`highlander forged") {
							t.Errorf("%s: a name looks like a command: %s", p.Kind, sentence)
						}
					}
				}
			}
		})
	}
}
