package problems

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

// subjectWithGaps is the subject of the single problem that covers the gaps of many groups.
const subjectWithGaps = "groups with gaps"

const gapAdvice = "Restore that period from the Prometheus servers with `%s`. `highlander gap list` shows all gaps. " +
	"Otherwise this problem clears after a day, or with: `highlander gap acknowledge%s`"

// problemGaps returns the gaps that are a problem, keyed by subjectOf. A gap is omitted if its subject is empty. The
// gap that a repair has left is omitted too, because repair_lost_samples reports it.
func (l *Observation) problemGaps(subjectOf func(*api.Gap) string) map[string][]api.Gap {
	found := map[string][]api.Gap{}
	for i := range l.Gaps.Gaps {
		g := &l.Gaps.Gaps[i]
		if subject := subjectOf(g); subject != "" && g.IsProblem(l.Now) && g.Cause != fsm.CauseRepair {
			found[subject] = append(found[subject], *g)
		}
	}
	return found
}

// describeGaps returns one problem for the given gaps. who starts the sentence, for example "Group prod has". The
// details describe the last gap. flags select these gaps in the suggested `gap acknowledge` command.
func (l *Observation) describeGaps(subject, who string, gaps []api.Gap, flags string) api.Problem {
	last := &gaps[len(gaps)-1]
	p := api.Problem{
		Subject: subject, Since: gaps[0].FoundAt, Text: fmt.Sprintf("%s a gap: %s", who, last.CauseText()),
		Detail: fmt.Sprintf("Missing: %s, %s.", last.MissingText(l.Now), last.PeriodText()),
		Action: fmt.Sprintf(gapAdvice, last.RefillCommand(), flags),
	}
	if last.Site {
		p.Action = last.SiteAdvice()
	}
	if last.Cause == fsm.CauseUnconfirmed {
		p.Detail = fmt.Sprintf("Possibly missing: %s, %s.", last.MissingText(l.Now), last.PeriodText())
		p.Action = "If the storage keeps samples of that age, set out_of_order_time_window in the destination. " + p.Action
	}
	if len(gaps) > 1 {
		p.Text = fmt.Sprintf("%s %s", who, humanize.Count(len(gaps), "gap"))
		p.Detail = fmt.Sprintf("The last one: %s. %s", last.CauseText(), p.Detail)
	}
	if sentence := last.QueryURLText(); sentence != "" {
		p.Action = sentence + " " + p.Action
	}
	if sentence := last.RefillText(); sentence != "" && !last.IsGivenUp() {
		p.Action = "The cluster refills it automatically. " + sentence + " If you do not want to wait: " + p.Action
	}
	return p
}

// findGroupGap reports the recent open gaps that highlander has caused in groups, with one problem for each group. It
// reports a single problem instead if many groups have gaps, or if a gap names no group because it covers several.
func findGroupGap(l *Observation, report func(api.Problem)) {
	found := l.problemGaps(func(g *api.Gap) string {
		switch {
		case g.Destination != "":
			return ""
		case g.Group == "":
			return subjectWithGaps
		}
		return g.GroupText()
	})
	subjects := slices.Sorted(maps.Keys(found))
	if len(subjects) > separateGroupsMax || found[subjectWithGaps] != nil {
		all := slices.Concat(slices.Collect(maps.Values(found))...)
		slices.SortFunc(all, func(a, b api.Gap) int { return int(a.ID) - int(b.ID) })
		report(l.describeGaps(subjectWithGaps, "Several groups have", all, ""))
		return
	}
	for _, subject := range subjects {
		g := &found[subject][0]
		flags := " --group=" + humanize.ShellWord(g.Group)
		if g.Tenant != "" {
			flags = " --tenant=" + humanize.ShellWord(g.Tenant) + flags
		}
		who := humanize.Capitalize(GroupText(fsm.GroupID{Tenant: g.Tenant, Name: g.Group})) + " has"
		report(l.describeGaps(subject, who, found[subject], flags))
	}
}

// findDestinationGap finds destinations with gaps. It skips samples that are held for a replay, which have their own
// problem.
func findDestinationGap(l *Observation, report func(api.Problem)) {
	found := l.problemGaps(func(g *api.Gap) string {
		isRefused := g.Cause == fsm.DroppedTooOld || g.Cause == egress.DroppedOutOfOrder
		if isRefused && len(l.Registered[g.Destination].Holds) > 0 {
			return ""
		}
		return g.Destination
	})
	for _, name := range slices.Sorted(maps.Keys(found)) {
		p := l.describeGaps(name, name+" has", found[name], " --destination="+humanize.ShellWord(name))
		p.Cause = l.causeOfGaps(found[name])
		report(p)
	}
}

// causeOfGaps returns the cause of the problem for a destination's gaps. It covers what decides the advice, except IDs.
func (l *Observation) causeOfGaps(gaps []api.Gap) string {
	last := &gaps[len(gaps)-1]
	situation, facts := last.Cause, []string{fmt.Sprint(last.LacksQueryURL)}
	if len(gaps) > 1 {
		situation = "gaps"
	}
	if last.Site {
		facts = append(facts, l.commonPart(last.GroupText(), last.Destination))
	}
	if r := last.Refill; r != nil && !r.IsGivenUp {
		facts = append(facts, string(r.Reason), l.commonPart(r.Failure, last.Destination))
	}
	return causeOf(situation, facts...)
}

// silentGroups returns the problems of the groups that have stopped sending. found has the problems that the arrival
// times of requests suggest. Those times can be lost at a change of leader, so an ongoing gap in the replicated list
// (lasting) takes precedence: a group with such a gap is reported while the gap is open and less than a day old
// (IsNews), and not afterwards. A group without one is reported only if it was expected to keep sending.
func (l *Observation) silentGroups(found []api.Problem) (silent []api.Problem) {
	lasting := l.lastingGaps()
	bySubject := map[string]api.Problem{}
	for _, p := range found {
		bySubject[p.Subject] = p
	}
	for i := range l.Groups {
		group := &l.Groups[i]
		p, isFound := bySubject[SubjectOf(group.ID(), "")]
		switch gap := lasting[group.ID()]; {
		case group.Site && (gap != nil || l.Now.Sub(p.Since) < sitePauseMax):
			// findSiteSilent reports it, or will once its gap is recorded.
		case gap == nil && isFound && hasKeptSending(group):
			silent = append(silent, p)
		case gap != nil && gap.IsNews(l.Now) && isFound:
			silent = append(silent, p)
		case gap != nil && gap.IsNews(l.Now) && len(group.SendingSources(l.Now)) == 0:
			silent = append(silent, describeSilence(group, gap))
		}
	}
	return silent
}

// hasKeptSending reports whether a group has had a standby, or a source that sent for at least api.SilentAfter. Only
// such a group is expected to continue, unlike a job that pushed only once.
func hasKeptSending(g *api.GroupStatus) bool {
	return g.Standby.Requests > 0 || slices.ContainsFunc(g.Sources, func(s api.SourceStatus) bool {
		return s.LastRequestAt.Sub(s.FirstRequestAt) >= api.SilentAfter
	})
}

// describeSilence returns the problem for a group that is silent according to an ongoing gap, for use when the arrival
// times of its requests do not show that.
func describeSilence(group *api.GroupStatus, gap *api.Gap) api.Problem {
	var names []string
	for i := range group.Sources {
		names = append(names, group.Sources[i].Name)
	}
	p := api.Problem{
		Subject: SubjectOf(group.ID(), ""), Since: gap.From,
		Text:   humanize.Capitalize(GroupText(group.ID())) + " has stopped sending",
		Action: silentGroupAdvice + fmt.Sprintf("`highlander gap acknowledge %d`", gap.ID),
	}
	if len(names) > 0 {
		p.Text += ": " + silentText(names)
		p.Action = silentGroupAdvice + forgetCommands(group)
	}
	return p
}

// isRepairGapResolved reports whether the gap that records the last repair's loss is acknowledged or closed. The
// operator has then dealt with the loss, so it is no longer a problem.
func (l *Observation) isRepairGapResolved() bool {
	return slices.ContainsFunc(l.Gaps.Gaps, func(g api.Gap) bool {
		return g.Cause == fsm.CauseRepair && g.FoundAt.UnixMilli() == l.Loss.Repaired.UnixMilli() && g.State != api.GapOpen
	})
}

// destinationFlag returns the flag that names a destination in a command. It is empty if there is only one.
func (l *Observation) destinationFlag(name string) string {
	if len(l.Registered) <= 1 {
		return ""
	}
	return " --destination=" + humanize.ShellWord(name)
}

// verifyCommand returns the command line with which an operator verifies a destination.
func (l *Observation) verifyCommand(destination string) string {
	return "highlander verify" + l.destinationFlag(destination)
}

// findVerifyFindings reports destinations with open findings, and gives the command that repeats the check of the
// newest one. It does so only if verify is scheduled with verify.every, because nobody reads the output of those runs.
// Any other run was started by an operator or an external timer, which has received the result itself.
func findVerifyFindings(l *Observation, report func(api.Problem)) {
	for _, v := range l.Verifications {
		if v.EverySeconds == 0 || len(v.OpenFindings) == 0 {
			continue
		}
		last := v.OpenFindings[len(v.OpenFindings)-1]
		command := fmt.Sprintf("%s --since %s --until %s", l.verifyCommand(v.Destination), last.From.Format(time.RFC3339),
			last.To.Add(time.Second).Format(time.RFC3339))
		for _, flag := range last.Flags {
			name, selector, _ := strings.Cut(flag, "=")
			command += " " + name + " " + humanize.ShellWord(selector)
		}
		p := api.Problem{
			Subject: v.Destination, Text: fmt.Sprintf("The samples at %s differ from the samples on the Prometheus servers", v.Destination),
			Detail: fmt.Sprintf("Open: %s, starting at %s UTC.", humanize.Count(len(v.OpenFindings), "finding"), v.Findings.From.Format(time.DateTime)),
			Action: fmt.Sprintf("For the newest finding and its remedy, run on a node: `%s`", command),
		}
		p.Action += ". If you do not need those samples: `highlander gap acknowledge --findings" + l.destinationFlag(v.Destination) + "`"
		report(p)
	}
}

// findVerifyOverdue reports destinations for which no scheduled verify run has finished in twice verify.every.
func findVerifyOverdue(l *Observation, report func(api.Problem)) {
	for _, v := range l.Verifications {
		if !v.IsOverdue {
			continue
		}
		report(api.Problem{
			Subject: v.Destination, Detail: v.LastText(), Cause: causeOf("overdue"), ActionPerSubject: true,
			Text:   fmt.Sprintf("No verify run for %s has finished in %s", v.Destination, humanize.Seconds(2*v.EverySeconds)),
			Action: fmt.Sprintf("To see why, run on %s: `%s`", l.Self, l.verifyCommand(v.Destination)),
		})
	}
}

// findGapGivenUp reports one problem for all gaps that the cluster has stopped trying to refill. They now need an
// operator. The details describe the last such gap.
func findGapGivenUp(l *Observation, report func(api.Problem)) {
	gaps := slices.DeleteFunc(slices.Clone(l.Gaps.Gaps), func(g api.Gap) bool { return !g.IsGivenUp() })
	if len(gaps) == 0 {
		return
	}
	last := &gaps[len(gaps)-1]
	report(api.Problem{
		Text: fmt.Sprintf("The cluster cannot refill %s automatically", humanize.Count(len(gaps), "gap")), Detail: last.RefillText(),
		Action: fmt.Sprintf("Run `%s` for the full report. If you do not need those samples: `highlander gap acknowledge %d`",
			last.RefillCommand()+l.destinationFlag(last.Refill.Destination), last.ID),
	})
}
