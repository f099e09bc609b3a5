package problems

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/humanize"
)

// reportLackingSources reports each source that is missing targets which another source (lack.Other) scrapes. It skips
// groups whose sources are not replicas (Differ) or have different configurations, which sources_differ reports. It
// returns the groups in which missing targets or unrelated sources explain why one source sends less than another.
func reportLackingSources(l *Observation, report func(api.Problem)) (explained map[fsm.GroupID]bool) {
	explained = map[fsm.GroupID]bool{}
	for group := range l.DiscardedStrangers {
		explained[group] = true
	}
	for _, f := range l.Fills {
		explained[f.Group] = explained[f.Group] || f.Differ || len(f.Lacks) > 0 || len(f.Strangers) > 0
		for i, lack := range f.Lacks {
			isReported := slices.ContainsFunc(f.Lacks[:i], func(o ingest.LackingSource) bool { return o.Source == lack.Source })
			if f.Differ || len(f.Configurations) > 0 || isReported {
				continue
			}
			source, other := humanize.Name(lack.Source), humanize.Name(lack.Other)
			effect := fmt.Sprintf("If %s fails, nobody scrapes them.", other)
			if lack.IsCurrent {
				effect = fmt.Sprintf("The samples of %s fill the holes, but recording rules and alerts come from %s "+
					"while it is current.", other, source)
			}
			report(l.explainByLabel(api.Problem{
				Subject: SubjectOf(f.Group, lack.Source),
				Text: fmt.Sprintf("Source %s of %s is missing targets%s that %s scrapes",
					source, GroupText(f.Group), jobsText(lack.Jobs), other),
				Detail: humanize.Count(lack.Targets, "target"),
				Action: fmt.Sprintf("Look at the Targets page of Prometheus %s. %s", source, effect),
			}, f.Group))
		}
	}
	return explained
}

// jobsText returns " of job a" or " of jobs a and b", with the leading space, or "" if no job has a name.
func jobsText(jobs []string) string {
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(job string) bool { return job == "" })
	if len(jobs) == 0 {
		return ""
	}
	return fmt.Sprintf(" of %s %s", humanize.VerbForm(len(jobs), "job", "jobs"), humanize.Names(printableNames(jobs)))
}

// printableNames returns a copy of names in which unprintable characters are replaced.
func printableNames(names []string) []string {
	names = slices.Clone(names)
	for i := range names {
		names[i] = strings.Map(replaceUnprintable, names[i])
	}
	return names
}

// replaceUnprintable keeps a label value from breaking a line or a terminal.
func replaceUnprintable(r rune) rune {
	if !unicode.IsPrint(r) {
		return unicode.ReplacementChar
	}
	return r
}

// findGroupLacksUp finds groups with a standby whose sources do not send the metric `up`. highlander recognizes a
// scrape by that metric, so without it, it can neither fill missed scrapes nor compare the sources' targets.
func findGroupLacksUp(l *Observation, report func(api.Problem)) {
	for _, f := range l.Fills {
		if f.LacksUp {
			report(api.Problem{
				Subject: SubjectOf(f.Group, ""),
				Text: fmt.Sprintf("The sources of %s do not send the metric up: missed scrapes are not filled, and a source "+
					"that loses targets is not replaced", GroupText(f.Group)),
				Action: "Keep the metrics up and scrape_* in the sources' write_relabel_configs; to avoid paying for them, drop them in " +
					"highlander instead. If a target's own cluster label created this group, set the group in the URL. " +
					"If they only relay pushed samples, or you do not need fills, set fill: false in sources.overrides." + queueWarning,
			})
		}
	}
}

// findFillsLimited finds groups whose series do not all fit into the memory for fills.
func findFillsLimited(l *Observation, report func(api.Problem)) {
	var groups []string
	for _, f := range l.Fills {
		if f.IsFull {
			groups = append(groups, GroupText(f.Group))
		}
	}
	if len(groups) == 0 {
		return
	}
	if len(groups) > 3 {
		groups = append(groups[:2], humanize.Count(len(groups)-2, "more group"))
	}
	report(api.Problem{
		Text: fmt.Sprintf("Some series of %s get no fills: the leader's memory for fills is used up", humanize.List(groups)),
		Action: fmt.Sprintf("Raise sources.fill_max_bytes (%s), or set fill: false for some groups in sources.overrides.",
			l.Config.Sources.FillMaxBytes),
	})
}

// findLeaderOverloaded finds groups whose samples wait on the leader, or are written without their fills. If no request
// is waiting, the leader has kept up only by skipping fills. Otherwise the text says whose requests wait: the new
// current source's after a switchover (IsBackfill), or a standby's.
func findLeaderOverloaded(l *Observation, report func(api.Problem)) {
	for _, o := range l.Overloads {
		p := api.Problem{
			Subject: SubjectOf(o.Group, ""),
			Action:  fmt.Sprintf("Check the CPU and the disk of node %s, and whether many scrapes fail on the sources.", l.Self),
		}
		switch {
		case o.Waiting == 0:
			p.Text = fmt.Sprintf("The leader was too slow to fill all missed scrapes of %s", GroupText(o.Group))
		case o.IsBackfill:
			p.Text = fmt.Sprintf("Samples of %s wait on the leader after a switchover and reach the storage late", GroupText(o.Group))
		default:
			p.Text = fmt.Sprintf("Samples of a standby of %s wait on the leader, so fills are late or missing", GroupText(o.Group))
		}
		if o.Waiting > 0 {
			p.Detail = humanize.Duration(o.Waiting) + " behind"
			if o.SkipsFills {
				p.Detail += "; some missed scrapes were not filled"
			}
		}
		report(p)
	}
}
