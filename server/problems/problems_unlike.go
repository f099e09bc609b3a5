package problems

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/humanize"
)

// This file reports groups whose sources differ from each other. A group gets one such problem, for the first cause
// that applies.

// findSourcesDiffer finds groups whose sources are not replicas of each other, or have different configurations.
// Strangers are normally stored in full. In a pinned group, or with fill: false, they are discarded, which the second
// loop reports. If the senders have no names, source_unnamed reports the strangers instead.
func findSourcesDiffer(l *Observation, report func(api.Problem)) {
	for i := range l.Fills {
		switch f := &l.Fills[i]; {
		case (len(f.Strangers) > 0 || f.SharesFewSeries) && l.hasUnnamedSenders(f.Group): // reported as source_unnamed
		case f.Differ:
			report(l.explainByLabel(l.describeUnrelatedSources(f), f.Group))
		case len(f.Configurations) > 0:
			report(describeConfigurations(f))
		}
	}
	for group, names := range l.DiscardedStrangers {
		if l.hasUnnamedSenders(group) {
			continue
		}
		report(l.explainByLabel(api.Problem{
			Subject: SubjectOf(group, ""),
			Text: fmt.Sprintf("The sources of %s are not replicas of each other, and the samples of %s are discarded, because the "+
				"group is pinned or has fill: false", GroupText(group), abbreviatedList(names)),
			Action: unrelatedSourcesAdvice,
		}, group))
	}
}

const unrelatedSourcesAdvice = "Give each server, shard or site its own group, with highlander_group in the URL. If they are a pair, " +
	"configure the label that tells them apart as replica in sources.labels." + ownLabelAdvice + queueWarning

// ownLabelAdvice follows any advice to split a group. A group name in the URL is not stored, so two shards with the
// same external labels would write their partial rule results to the same series.
const ownLabelAdvice = " Separate groups also need different external labels, or the storage mixes their rule results."

// hasUnnamedSenders reports whether several senders without names write to a group. A conflict without a Source means
// that they send from different addresses, each of which counts as a source.
func (l *Observation) hasUnnamedSenders(group fsm.GroupID) bool {
	return slices.ContainsFunc(l.NameConflicts, func(c ingest.NameConflict) bool { return c.Group == group && c.Source == "" })
}

// fillsOf returns what the leader has found by comparing the sources of a group, or an empty status if it has nothing.
func (l *Observation) fillsOf(group fsm.GroupID) *ingest.FillStatus {
	if i := slices.IndexFunc(l.Fills, func(f ingest.FillStatus) bool { return f.Group == group }); i >= 0 {
		return &l.Fills[i]
	}
	return &ingest.FillStatus{}
}

// abbreviatedList lists the first names in order, and counts the others.
func abbreviatedList(names []string) string {
	const named = 5
	names = slices.Sorted(slices.Values(names))
	if len(names) > named {
		names = append(names[:named-1:named-1], humanize.Number(len(names)-named+1)+" more")
	}
	return humanize.Names(names)
}

// hasUnexamined reports whether samples of a group's standbys were ever discarded without being compared with the log.
// If so, a problem must not claim that all samples are stored.
func (l *Observation) hasUnexamined(group fsm.GroupID) bool {
	return l.CutOff[group].Samples > 0 || slices.ContainsFunc(l.Groups, func(g api.GroupStatus) bool {
		return g.ID() == group && len(g.StandbySamples.Unexamined) > 0
	})
}

const unexaminedText = "Some samples were discarded unexamined"

// describeUnrelatedSources returns the problem for a group whose sources do not look like replicas. The text says what
// happens to their samples, which depends on how they differ: a standby shares no target with the current source
// (Strangers), they share almost no series, or each is missing targets of the other.
func (l *Observation) describeUnrelatedSources(f *ingest.FillStatus) api.Problem {
	p := api.Problem{Subject: SubjectOf(f.Group, "")}
	switch {
	case len(f.Strangers) > 0 && l.hasUnexamined(f.Group):
		p.Text = fmt.Sprintf("The sources of %s are not replicas of each other. %s. If they are a pair, the rest is stored twice, "+
			"and sums are doubled", GroupText(f.Group), unexaminedText)
		p.Action = unrelatedSourcesAdvice
	case len(f.Strangers) > 0:
		p.Text = fmt.Sprintf("The sources of %s are not replicas of each other, so all samples of %s are stored too, with a delay. "+
			"If they are a pair, samples are stored twice, and sums are doubled", GroupText(f.Group), abbreviatedList(f.Strangers))
		p.Action = unrelatedSourcesAdvice
	case f.SharesFewSeries:
		p.Text = fmt.Sprintf("The sources of %s have almost no series in common, and only the current source's series are stored",
			GroupText(f.Group))
		p.Action = "If a label tells the servers of a pair apart, configure it as replica in sources.labels. If they are not a pair, " +
			"for example because a target's own cluster label puts two sites into one group, give each its own group, with " +
			"highlander_group in the URL." + ownLabelAdvice + queueWarning
	default:
		p.Text = fmt.Sprintf("The sources of %s scrape different targets", GroupText(f.Group))
		p.Action = "If they are shards or sites, give each its own group, with highlander_group in the URL. Do the same if " +
			"a target's own cluster label puts them into one group. If they are a pair, compare their Targets pages." +
			ownLabelAdvice + queueWarning
	}
	var details []string
	for _, lack := range f.Lacks[:min(len(f.Lacks), 4)] {
		details = append(details, fmt.Sprintf("%s is missing %s%s", humanize.Name(lack.Source),
			humanize.Count(lack.Targets, "target"), jobsText(lack.Jobs)))
	}
	p.Detail = strings.Join(slices.Compact(details), "; ")
	return p
}

// describeConfigurations returns the problem for standbys whose configuration differs from the current source's. It
// lists the differences of the first such standby.
func describeConfigurations(f *ingest.FillStatus) api.Problem {
	var standbys, differences []string
	for i := range f.Configurations {
		standbys = append(standbys, f.Configurations[i].Standby)
	}
	c := &f.Configurations[0]
	add := func(count int, format, detail string) {
		if count > 0 {
			differences = append(differences, fmt.Sprintf(format, detail))
		}
	}
	targets := func(count int, jobs []string) string { return humanize.Count(count, "target") + jobsText(jobs) }
	add(c.Renamed.Count, "has different labels on %s", targets(c.Renamed.Count, c.Renamed.Names))
	add(c.LackedRules.Count, "is missing the %s", namedText("rule", c.LackedRules.Count, c.LackedRules.Names))
	add(c.StoppedMetrics.Count, "sends the extra %s", namedText("metric", c.StoppedMetrics.Count, c.StoppedMetrics.Names))
	add(c.CurrentLacks.Count, "additionally scrapes %s", targets(c.CurrentLacks.Count, c.CurrentLacks.Names))
	add(c.StandbyLacks.Count, "is missing %s", targets(c.StandbyLacks.Count, c.StandbyLacks.Names))
	return api.Problem{
		Subject: SubjectOf(f.Group, ""),
		Text: fmt.Sprintf("The configuration of %s differs from the current source's in %s: %s %s",
			abbreviatedList(standbys), GroupText(f.Group), humanize.Name(c.Standby), strings.Join(differences, "; ")),
		Action: fmt.Sprintf("Reload the Prometheus that has missed a change. Until then the current source's labels, metrics and rules "+
			"are stored. If %s has the right configuration: %s", humanize.Name(c.Standby), sourceCommand("promote", f.Group, c.Standby)),
	}
}

// namedText returns "rules a and b", or "rules a, b and 3 more".
func namedText(thing string, count int, names []string) string {
	names = printableNames(names)
	if count > len(names) {
		names = append(names, humanize.Number(count-len(names))+" more")
	}
	return humanize.VerbForm(count, thing, thing+"s") + " " + humanize.Names(names)
}

// withheldAdvice explains each reason to withhold samples.
var withheldAdvice = map[string]string{
	"renamed_target":  "The current source scrapes these targets with different labels. Compare the configurations of the servers.",
	"only_on_standby": "The current source scrapes these targets without these series. Compare the relabelling rules and versions of the servers.",
	"rule_or_alert":   "The current source does not have these rule results or alerts. Compare the rules of the servers.",
	"failed_scrape":   "A standby cannot scrape targets that the current source does not have. Look at its Targets page and its service discovery.",
	"unsafe_fill":     "The current source has holes that cannot be filled safely. Look at its remote-write queue, and at the clocks of both servers.",
	"old_backlog":     "A standby is sending a backlog. Nothing is lost if it is a replica of the current source.",
	"too_late":        "The current source has holes, and the standby's samples arrive too late. Look at the standby's remote-write queue.",
}

// findStandbyWithheld finds groups whose standbys' samples have been withheld for minutes, if no other problem explains
// why. It also finds groups in which old samples were discarded although their sender may not be a replica.
func findStandbyWithheld(l *Observation, report func(api.Problem)) {
	for group, cut := range l.CutOff {
		report(api.Problem{
			Subject: SubjectOf(group, ""),
			Text: fmt.Sprintf("Old samples of %s in %s were not stored. They are lost unless that source is a replica of "+
				"another one, which highlander could not determine", humanize.Name(cut.Source), GroupText(group)),
			Detail: humanize.Count(cut.Samples, "sample"),
			Action: "If the sources are not a pair, give each its own group, with highlander_group in the URL." +
				ownLabelAdvice + " Then send that period again." + queueWarning,
		})
	}
	for i := range l.Fills {
		f := &l.Fills[i]
		isExplained := f.Differ || len(f.Configurations) > 0 || len(f.Lacks) > 0 || f.DisorderedTargets > 0 || f.LacksUp
		if !f.IsWithholding || isExplained || l.CutOff[f.Group].Samples > 0 {
			continue
		}
		what := jobsText([]string{f.Withheld.Job})
		if f.Withheld.Metric != "" {
			what = " of " + namedText("metric", 1, []string{f.Withheld.Metric}) + what
		}
		reason := f.Withheld.Reason.String()
		report(api.Problem{
			Subject: SubjectOf(f.Group, ""),
			Text:    fmt.Sprintf("Samples%s that only a standby of %s has are not stored (%s)", what, GroupText(f.Group), reason),
			Detail:  fmt.Sprintf("%.0f %% of what the standbys sent in the last minute", 100*f.Withheld.Share),
			Action:  withheldAdvice[reason],
		})
	}
}

// describeUnnamedSenders returns the effect of treating unnamed senders as the sources of a group, and what to do about
// it. The cases are, in order: the group has no room for more sources (Crowded); the senders share no targets, and are
// stored or discarded; they are one server behind several addresses; or they look like a pair.
func (l *Observation) describeUnnamedSenders(group fsm.GroupID, current string) (effect, action string) {
	const ownGroups = "Give each server its own group: add ?highlander_group=NAME&highlander_source=a to its remote_write url." +
		ownLabelAdvice + queueWarning
	const pairStoredTwice = "If two of them are a pair, their samples are stored twice"
	current = humanize.Name(current)
	treated := "they are treated as sources of " + GroupText(group)
	switch f := l.fillsOf(group); {
	case slices.Contains(l.Crowded, group):
		return treated + ", which is full. The samples of servers that do not fit are stored without deduplication",
			ownGroups + " If none of them is part of a pair, set sources.unidentified: pass."
	case len(f.Strangers) > 0 && l.hasUnexamined(group):
		return treated + ", though they are not replicas. " + unexaminedText + ". " + pairStoredTwice, ownGroups
	case len(f.Strangers) > 0:
		return treated + ", though they are not replicas. All samples are stored, some with a delay. " + pairStoredTwice, ownGroups
	case len(l.DiscardedStrangers[group]) > 0:
		return treated + ", though they are not replicas. Only " + current + " is stored, because the group is pinned or has fill: false", ownGroups
	case len(f.Addresses) > 0:
		return "they are one server behind several addresses. All its samples are stored, some with a delay",
			"Add ?highlander_group=NAME&highlander_source=a to its remote_write url." +
				queueWarning
	}
	return treated + ", and only " + current + " is forwarded", namingAdvice
}
