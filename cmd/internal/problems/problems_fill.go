package problems

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
)

// reportLackingSources reports each source that lacks targets of another one. It returns the groups for which that, or
// sources_differ, says what is wrong.
func reportLackingSources(l *Observation, report func(api.Problem)) (explained map[fsm.GroupID]bool) {
	explained = map[fsm.GroupID]bool{}
	for _, f := range l.Fills {
		explained[f.Group] = f.Differ || len(f.Lacks) > 0
		for i, lack := range f.Lacks {
			isReported := slices.ContainsFunc(f.Lacks[:i], func(o ingest.LackingSource) bool { return o.Source == lack.Source })
			if f.Differ || isReported {
				continue
			}
			effect := fmt.Sprintf("If %s fails, nobody scrapes them.", lack.Other)
			if lack.IsCurrent {
				effect = fmt.Sprintf("The samples of %s fill the holes, but recording rules and alerts are those of %s "+
					"while it is current.", lack.Other, lack.Source)
			}
			report(l.explainByLabel(api.Problem{
				Subject: SubjectOf(f.Group, lack.Source),
				Text: fmt.Sprintf("Source %s of %s lacks targets%s that %s scrapes",
					lack.Source, GroupText(f.Group), jobsText(lack.Jobs), lack.Other),
				Detail: text.Count(lack.Targets, "target"),
				Action: fmt.Sprintf("Look at the Targets page of Prometheus %s. %s", lack.Source, effect),
			}, f.Group))
		}
	}
	return explained
}

func jobsText(jobs []string) string {
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(job string) bool { return job == "" })
	if len(jobs) == 0 {
		return ""
	}
	for i := range jobs {
		jobs[i] = strings.Map(replaceUnprintable, jobs[i])
	}
	return fmt.Sprintf(" of %s %s", text.VerbForm(len(jobs), "job", "jobs"), text.List(jobs))
}

// replaceUnprintable keeps a label value from breaking a line or a terminal.
func replaceUnprintable(r rune) rune {
	if !unicode.IsPrint(r) {
		return unicode.ReplacementChar
	}
	return r
}

// findSourcesDiffer finds groups whose sources are no replicas of each other.
func findSourcesDiffer(l *Observation, report func(api.Problem)) {
	for _, f := range l.Fills {
		if !f.Differ {
			continue
		}
		p := api.Problem{
			Subject: SubjectOf(f.Group, ""),
			Text:    fmt.Sprintf("The sources of %s scrape different targets", GroupText(f.Group)),
			Action: "If they are shards or sites, give each shard and each site a group of its own: highlander_group in " +
				"the URL. Do so too if a target's own label cluster joins them. If they are a pair, compare their Targets pages.",
		}
		if len(f.Strangers) > 0 {
			p.Text = fmt.Sprintf("The sources of %s are no replicas of each other, so all that %s %s is stored too, but later",
				GroupText(f.Group), text.List(slices.Sorted(slices.Values(f.Strangers))), text.VerbForm(len(f.Strangers), "sends", "send"))
			p.Action = "Give each server, each shard and each site a group of its own: highlander_group in the URL. If they are a pair, name " +
				"the label that tells them apart as replica in sources.labels."
		} else if len(f.Lacks) == 0 {
			p.Text = fmt.Sprintf("The sources of %s hardly share a series, and only those of the current one are stored",
				GroupText(f.Group))
			p.Action = "If a label tells the servers of a pair apart, name it as replica label in sources.labels. If they are " +
				"not a pair, as when a target's own label cluster joins two sites, give each a group: highlander_group in the URL."
		}
		var details []string
		for _, lack := range f.Lacks[:min(len(f.Lacks), 4)] {
			details = append(details, fmt.Sprintf("%s lacks %s%s", lack.Source, text.Count(lack.Targets, "target"), jobsText(lack.Jobs)))
		}
		p.Detail = strings.Join(slices.Compact(details), "; ")
		report(l.explainByLabel(p, f.Group))
	}
}

// findGroupLacksUp finds groups with a standby whose sources do not send the metric `up`.
func findGroupLacksUp(l *Observation, report func(api.Problem)) {
	for _, f := range l.Fills {
		if f.LacksUp {
			report(api.Problem{
				Subject: SubjectOf(f.Group, ""),
				Text: fmt.Sprintf("The sources of %s do not send the metric up: missed scrapes are not filled, and a source "+
					"that loses targets is not replaced", GroupText(f.Group)),
				Action: "Keep up and scrape_* in the write_relabel_configs of the sources; if they cost money, drop them in those of " +
					"highlander. If a target's own label cluster has made this group, name the group in the URL. To do without: " +
					"fill: false in sources.overrides.",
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
		groups = append(groups[:2], text.Count(len(groups)-2, "more group"))
	}
	report(api.Problem{
		Text: fmt.Sprintf("Some series of %s get no fills: the leader's memory for fills is used up", text.List(groups)),
		Action: fmt.Sprintf("Raise sources.fill_max_bytes (%s), or set fill: false for some groups in sources.overrides.",
			l.Config.Sources.FillMaxBytes),
	})
}
