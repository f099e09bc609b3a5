package problems

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// findPathsDiffer finds servers whose stored samples would change with the path in use. Only one path of a server is
// stored at a time, so all must carry the same samples. The odd paths are those to correct: they have different
// relabelling rules, or another server sends through them.
func findPathsDiffer(l *Observation, report func(api.Problem)) {
	for _, d := range l.PathDifferences {
		var odd, counts []string
		for _, path := range slices.Sorted(maps.Keys(d.Samples)) {
			name := humanize.Name(cmp.Or(path, "no path"))
			counts = append(counts, fmt.Sprintf("%s via %s", humanize.Number(d.Samples[path]), name))
			if slices.Contains(d.Odd, path) {
				odd = append(odd, name)
			}
		}
		via := humanize.List(odd)
		entries := "remote_write " + humanize.VerbForm(len(odd), "entry", "entries") + " for " + via
		p := api.Problem{
			Subject: SubjectOf(d.Group, d.Source),
			Text: fmt.Sprintf("Source %s of %s sends different samples via %s than via its other paths, so the stored series change "+
				"when a node fails", humanize.Name(d.Source), GroupText(d.Group), via),
			Detail: "samples of the same period: " + strings.Join(counts, ", "),
			Action: fmt.Sprintf("Compare the %s of Prometheus %s with its other entries: all need the same write_relabel_configs.",
				entries, humanize.Name(d.Source)),
		}
		if d.HasOtherServer {
			p.Text = fmt.Sprintf("Another server sends as source %s of %s via %s. Its samples are stored too whenever such a path "+
				"is in use", humanize.Name(d.Source), GroupText(d.Group), via)
			p.Action = fmt.Sprintf("Correct highlander_source in the other server's %s.", entries)
		}
		p.Action += queueWarning
		report(p)
	}
}
