package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/replicas"
)

// kindTexts has the text for each kind: the name of a fault, or a description of the samples in a harmless difference.
var kindTexts = map[compare.Kind]string{
	compare.Missing:    "missing",
	compare.Waiting:    "in the backlog",
	compare.Absent:     "never stored",
	compare.Twice:      "stored twice",
	compare.FalseReset: "false reset",
	compare.Skipped:    "skipped",
	compare.Pushed:     "pushed to a standby",
	compare.Merged:     "merged",

	compare.MissingUnderOtherLabels: "missing, old labels",

	compare.StandbyRules:  "of a standby's alerts and recording rules",
	compare.StandbySeries: "of series that only a standby had",
	compare.Renamed:       "of targets that a standby labels differently",
	compare.Buckets:       "of buckets that the servers name differently",
	compare.FailedScrape:  "from scrapes that failed for only one server",
	compare.TargetEdge:    "from just when a target began, ended or failed",
	compare.OtherValues:   "of targets whose counters differ between the servers",
	compare.OtherLabels:   "that are stored under their earlier labels",
	compare.Deduplicated:  "that the storage's deduplication has thinned out",
	compare.LeftOut:       "in and around a gap, of series that are also missing next to it (--rules-unchanged sends them)",
	compare.DroppedByMode: "of series that a server's stateless mode seems to drop (--rules-unchanged sends them)",
	compare.JustScraped:   "with old timestamps that were scraped just now",
	compare.Unrelated:     "from before the requested period, which verify may report as missing",
	compare.Repeated:      "that the storage returns more than once, with the same timestamp and value",
}

// bufferTexts replace the text of the kind Waiting for samples that are already delivered.
var bufferTexts = map[verify.Buffer]string{verify.Central: "in central backlog", verify.UnknownBuffer: "not visible yet"}

// say prints a wrapped paragraph. It escapes unprintable characters, because the text may contain names from the
// network.
func (c *invocation) say(format string, args ...any) {
	c.out.printWrapped("", "", humanize.EscapeUnprintable(fmt.Sprintf(format, args...)))
}

// printReport prints what was compared, the harmless differences, and the findings, which are the faults in the storage.
func (r *comparison) printReport(report *verify.Report) {
	r.printUnread(report.Unread)
	period := fmt.Sprintf("from %s to %s UTC", timeText(report.From), timeText(report.To))
	if hasSeveralGroups(report) {
		r.say("Compared %s with the servers, %s.", report.Storage, period)
		r.printGroups(report)
	} else {
		r.say("Compared %s with %s, %s.", report.Storage, describeServers(report.Groups[0]), period)
		r.say("%s", r.describeChecked(report, report.Groups[0]))
	}
	r.printNotes(report)
	r.printDifferences(report)
	if _, hasFindings := report.Span(compare.Faults...); hasFindings {
		fmt.Fprintln(r.out)
		r.printFindings(report)
	}
	fmt.Fprintln(r.out)
}

func hasSeveralGroups(report *verify.Report) bool {
	return len(report.Groups)+len(report.NotCompared) > 1
}

// printNotes prints what limits or affects the comparison. A note that applies to every group is printed once.
func (r *comparison) printNotes(report *verify.Report) {
	if len(report.Ignored) > 0 {
		r.say("Series that match %s were neither checked nor sent.", strings.Join(report.Ignored, " or "))
	}
	for i, g := range report.Groups {
		for _, note := range notesOn(g) {
			lacksNote := func(other *verify.GroupReport) bool { return !slices.Contains(notesOn(other), note) }
			if slices.ContainsFunc(report.Groups, lacksNote) {
				r.say("Group %s: %s", groupCell(g.ID()), note)
			} else if i == 0 {
				r.say("%s", note)
			}
		}
	}
	if r.areRulesUnknown {
		r.say("The web port does not show the node's relabelling and replica labels. To apply them, run this on a node.")
	}
}

func (r *comparison) printDifferences(report *verify.Report) {
	if slices.ContainsFunc(report.Groups, func(g *verify.GroupReport) bool { return len(g.Differences) > 0 }) {
		fmt.Fprintln(r.out, "\nDifferences that are not errors, and are not refilled:")
	}
	for _, g := range report.Groups {
		for _, d := range g.Differences {
			line := fmt.Sprintf("%s %s, such as %s", humanize.Count(d.Samples, "sample"), kindTexts[d.Kind], shortSeries(d))
			if hasSeveralGroups(report) {
				line = groupCell(g.ID()) + ": " + line
			}
			if d.Kind == compare.StandbyRules && g.IsPartlyRead {
				line += " (a skipped server may have been current)"
			}
			r.out.printWrapped("", "- ", humanize.EscapeUnprintable(line))
			r.printReasons("  ", d.Reasons)
		}
	}
}

// printGroups prints a row for each group, and then says why groups were not compared.
func (r *comparison) printGroups(report *verify.Report) {
	servers := func(names []string) string {
		if r.out.wide {
			return strings.Join(names, " ")
		}
		return humanize.Number(len(names))
	}
	t := newTable("GROUP", "RESULT", "SERVERS", "CHECKED", "SAMPLES", "SCRAPES (UTC)")
	for _, g := range report.Groups {
		result, checked, scrapes := g.Result, "every metric", "whole period"
		if result == verify.Failed {
			result = "partial"
		}
		if r.IsSet("match") {
			checked = "matching series"
		} else if g.Checked.IsEverySeries {
			checked = "every series"
		}
		if g.Checked.From.IsZero() {
			scrapes = ""
		} else if isPartlyScraped(report, g) {
			scrapes = g.Checked.From.Format("Jan 02 15:04") + " to " + g.Checked.To.Format("Jan 02 15:04")
		}
		samples := humanize.Number(g.Checked.UpSamples + g.Checked.OtherSamples)
		t.addRow(groupCell(g.ID()), result, servers(g.Servers), checked, samples, scrapes)
	}
	for _, g := range report.NotCompared {
		t.addRow(groupCell(g.ID()), "not compared", servers(g.Servers), "", "", "")
	}
	fmt.Fprintln(r.out)
	r.out.printTable(t)
	if len(report.NotCompared) > 0 {
		fmt.Fprintln(r.out)
	}
	for _, g := range report.NotCompared {
		r.say("Group %s was not compared: %s.", groupCell(g.ID()), g.Reason)
	}
}

// groupCell names a group as --group takes it.
func groupCell(id fsm.GroupID) string {
	return humanize.Name(strings.TrimPrefix(id.Tenant+"/"+id.Name, "/"))
}

// printUnread names the servers and sources that a partial run has not read, and the groups that it has not compared
// at all.
func (r *comparison) printUnread(unread replicas.Unread) {
	for _, server := range unread.Suspects() {
		reason := server.Reason
		if server.Err != nil {
			reason = strings.Join(strings.Fields(server.Err.Error()), " ")
		}
		r.say("Skipped a server: %s.", reason)
	}
	for _, source := range unread.Sources {
		advice := "It is sending, so its server must be reachable, and be named by verify.prometheus or --prometheus."
		if source.IsSilent {
			command := "highlander source forget "
			if source.Group.Tenant != "" {
				command += "--tenant " + humanize.ShellWord(source.Group.Tenant) + " "
			}
			command += humanize.Arguments(source.Group.Name, source.Name)
			advice = r.withOwnFile("If it is a former source, remove it with `" + command + "`.")
		}
		r.say("No server was read for source %s of group %s. %s", humanize.Name(source.Name), groupCell(source.Group), advice)
	}
	for _, id := range unread.Groups {
		r.say("Group %s was not compared, because none of its servers was read.", groupCell(id))
	}
}

// describeServers lists the servers of a group, followed by the group's name and tenant unless these are the defaults.
func describeServers(g *verify.GroupReport) string {
	var names []string
	if g.Name != config.Default().Sources.DefaultGroup {
		names = append(names, "group "+humanize.Name(g.Name))
	}
	if g.Tenant != "" {
		names = append(names, "tenant "+humanize.Name(g.Tenant))
	}
	if len(names) == 0 {
		return humanize.List(g.Servers)
	}
	return fmt.Sprintf("%s (%s)", humanize.List(g.Servers), strings.Join(names, ", "))
}

// describeChecked says which series of a group were compared. If the servers' scrapes cover noticeably less than the
// requested period, it says so too.
func (r *comparison) describeChecked(report *verify.Report, g *verify.GroupReport) (sentences string) {
	checked := g.Checked
	others := fmt.Sprintf("%s of %s", humanize.Count(checked.OtherSamples, "sample"), humanize.Count(checked.Instances, "instance"))
	ups := fmt.Sprintf("Checked every up series of %s (%s)", humanize.Count(checked.Targets, "target"), humanize.Count(checked.UpSamples, "sample"))
	if checked.Targets == 0 {
		ups = "Checked no up series, because none is sent"
	}
	switch {
	case r.IsSet("match"):
		sentences = fmt.Sprintf("Checked all series that match: %s.", others)
	case checked.IsEverySeries:
		sentences = fmt.Sprintf("%s, and all other series: %s.", ups, others)
	default:
		sentences = fmt.Sprintf("%s, and at least one series of each metric of each job: %s, %s.", ups,
			humanize.Count(checked.Metrics, "metric"), others)
	}
	if isPartlyScraped(report, g) {
		sentences += fmt.Sprintf(" The servers have scrapes only from %s to %s.", timeText(checked.From), timeText(checked.To))
	}
	return sentences
}

// isPartlyScraped reports whether the servers' scrapes cover noticeably less than the requested period.
func isPartlyScraped(report *verify.Report, g *verify.GroupReport) bool {
	const unremarkable = 5 * time.Minute
	from, to := g.Checked.From, g.Checked.To
	return !from.IsZero() && (from.Sub(report.From) > unremarkable || report.To.Sub(to) > unremarkable)
}

// notesOn returns sentences about the circumstances that limit or affect the comparison of a group.
func notesOn(g *verify.GroupReport) (notes []string) {
	add := func(names []string, format string) {
		if len(names) > 0 {
			notes = append(notes, fmt.Sprintf(format, humanize.Names(names)))
		}
	}
	add(g.EmptyServers, "Found no scrapes of this period on %s.")
	add(g.AddedLabels, "The storage adds labels of its own, which were ignored: %s.")
	add(g.DifferingLabels, "The servers differ in external labels that are not removed: %s. If one of them identifies "+
		"the replica, name it with --replica-label.")
	add(g.ReadingServers, "remote_read is configured on %s. Samples that it reads from this storage cannot be verified.")
	add(g.ConvertedHistograms, "These histograms are neither checked nor refilled, because a server sends them with "+
		"convert_nhcb_to_classic: %s.")
	if g.StoredInstead != "" {
		notes = append(notes, fmt.Sprintf("Labels have changed. The storage has earlier samples in series such as %s.", g.StoredInstead))
	}
	return notes
}

// printFindings prints a table of the faults that verify has found, and the reasons why refill would not send some of
// these samples. Without --wide, it shortens the jobs and the example series.
func (r *comparison) printFindings(report *verify.Report) {
	var findings []verify.Finding
	var names []string // of each finding's group
	var reasons verify.Reasons
	for _, g := range report.Groups {
		for _, f := range g.Findings {
			findings = append(findings, f)
			names = append(names, groupCell(g.ID()))
			reasons.Merge(f.Reasons...)
		}
	}
	first := 1
	if hasSeveralGroups(report) {
		first = 0
	}
	columns := []string{"GROUP", "FINDING", "BEGINS (UTC)", "LASTS", "SAMPLES", "INSTANCES", "JOBS", "SERIES"}
	if len(reasons) > 0 {
		columns = append(columns, "REASON")
	}
	t := newTable(columns[first:]...)
	for n, f := range findings {
		jobs := make([]string, len(f.Jobs))
		for i, job := range f.Jobs {
			jobs[i] = cmp.Or(job, "(none)")
		}
		const jobsWidth = 22
		shown := len(jobs)
		for !r.out.wide && shown > 1 && len(strings.Join(jobs[:shown], " ")) > jobsWidth {
			shown--
		}
		jobsText := strings.Join(jobs[:shown], " ")
		if shown < len(jobs) {
			jobsText += fmt.Sprintf(" +%d", len(jobs)-shown)
		}
		series := metricOf(f.Example)
		if r.out.wide {
			series = f.Example
		}
		row := []string{
			names[n], cmp.Or(bufferTexts[f.Buffer], kindTexts[f.Kind]),
			f.From.Format("Jan 02 15:04:05"), humanize.Duration(max(f.To.Sub(f.From), time.Second)),
			humanize.Number(f.Samples), humanize.Number(f.Instances), jobsText, series, mainReason(f.Reasons),
		}
		t.addRow(row[first:len(columns)]...)
	}
	r.out.printTable(t)
	if len(reasons) > 0 {
		fmt.Fprintln(r.out, "\nWhy refill does not send them:")
		r.printReasons("", reasons)
	}
}

// mainReason returns the table cell that says why refill would not send a finding's samples: the first reason, and the
// number of others.
func mainReason(reasons verify.Reasons) string {
	switch len(reasons) {
	case 0:
		return ""
	case 1:
		return string(reasons[0].Reason)
	}
	return fmt.Sprintf("%s +%d", reasons[0].Reason, len(reasons)-1)
}

// printReasons prints a line for each reason why refill does not send some samples, with their number and an example.
func (r *comparison) printReasons(indent string, reasons verify.Reasons) {
	for _, c := range reasons {
		line := fmt.Sprintf("%s: %s (%s, such as %s)", c.Reason, c.Reason.Explain(), humanize.Count(c.Samples, "sample"), metricOf(c.Example))
		r.out.printWrapped("", indent+"- ", humanize.EscapeUnprintable(line))
	}
}

// metricOf returns the metric name of a series that is written like {__name__="up", job="a"}.
func metricOf(series string) string {
	_, rest, _ := strings.Cut(series, `__name__="`)
	name, _, _ := strings.Cut(rest, `"`)
	return name
}

// shortSeries names the example series of a finding by its metric, and by its job if the finding has only one.
func shortSeries(f verify.Finding) string {
	if len(f.Jobs) != 1 || f.Jobs[0] == "" {
		return metricOf(f.Example)
	}
	return fmt.Sprintf("%s{job=%q}", metricOf(f.Example), f.Jobs[0])
}

// printAdvice ends the output of verify or refill. It says that the storage is complete, or else explains each kind of
// difference that was found, and what to do about it. refill is the command to suggest for sending the missing samples,
// or empty.
func (r *comparison) printAdvice(report *verify.Report, refill string) {
	if report.Result == verify.Complete {
		r.printComplete(report)
		return
	}
	has := func(kind compare.Kind) bool {
		_, found := report.Span(kind)
		return found
	}
	if report.WaitsIn(verify.Central) {
		r.say("The destination %s is a highlander, and may still hold these samples, so refill does not send them. "+
			"Either one of its destinations has not received them, or it is not responding: run `highlander status` there. "+
			"If they will never reach this storage, run refill with --assume-lost.", r.destination)
	}
	if report.WaitsIn(verify.UnknownBuffer) {
		r.say("The storage does not show the latest scrapes that %s has acknowledged. A buffer such as vmagent may still hold "+
			"them, so refill does not send them. If they are certainly lost, run refill with --assume-lost.", r.destination)
	}
	if report.WaitsIn("") {
		r.say("The samples in the backlog will still arrive; `highlander status` shows the progress.")
	}
	if has(compare.Twice) {
		r.say("Samples are stored twice where two servers, or two routes, wrote the same series. Sums over time count them twice.")
	}
	if has(compare.FalseReset) {
		r.say("At a false reset, rate() shows a spike. Usually two servers wrote the series in turn, or their clocks differ.")
	}
	if has(compare.Absent) {
		r.say("%s", r.explainAbsent())
	}
	if has(compare.MissingUnderOtherLabels) {
		r.say("%s", underOtherLabels)
	}
	if has(compare.Skipped) {
		r.say("An operator has skipped or acknowledged a gap. refill sends its samples only if --gap names it; `highlander gap list` " +
			"shows its ID.")
	}
	if has(compare.Pushed) {
		r.say("A standby has samples that come from neither a target nor a rule, so an application probably pushes them. Let it " +
			"push to every server. To send them, run refill --rules-unchanged, unless they come from a rule that has been removed.")
	}
	for _, g := range report.Groups {
		r.explainMerged(g)
	}
	if unstored := report.Unstored(); len(unstored) > 0 {
		r.say("The storage has no series of %s, so no time counts as verified. If it drops them on purpose, add a selector "+
			"to verify.ignore, or to --ignore.", humanize.Names(unstored))
	}
	if !report.Unread.IsZero() {
		r.say("This run is partial, because %s. Samples that only a skipped server has may be missing, so no time counts as "+
			"verified. Run the command again when all servers can be read.", report.Unread.Summary())
	}
	if refill != "" {
		r.say("The storage is not complete. To send what is missing, run this on a node:")
		fmt.Fprintf(r.out, "    %s\n", refill)
	}
}

// printComplete says that the storage is complete, and ends with the groups for which that is not known.
func (r *comparison) printComplete(report *verify.Report) {
	coverage := r.describeCoverage(report)
	if len(report.NotCompared)+len(report.WithoutServers) > 0 {
		coverage = strings.Replace(coverage, "That", "In the compared groups, that", 1)
	}
	fmt.Fprintln(r.out, r.out.colorize(green, "The storage is complete.")+" "+coverage)
	if r.IsSet("group") {
		r.say("It covers only the groups that --group names.")
	}
	if ids := report.WithoutServers; len(ids) > 0 {
		others := ""
		if len(ids) > 1 {
			others = " and " + humanize.Count(len(ids)-1, "other group")
		}
		r.say("It does not cover group %s%s, whose servers are not named by verify.prometheus or --prometheus.",
			groupCell(ids[0]), others)
	}
	var names []string
	for _, g := range report.NotCompared {
		names = append(names, groupCell(g.ID()))
	}
	if len(names) > 0 { // not wrapped, because scripts and mails often show only the last line
		fmt.Fprintf(r.out, "It does not cover %s with nothing to compare: %s.\n",
			humanize.Count(len(names), "group"), humanize.List(names))
	}
}

// explainMerged prints the cause of a group's merged series and the remedy, if it has any.
func (r *comparison) explainMerged(g *verify.GroupReport) {
	i := slices.IndexFunc(g.Findings, func(f verify.Finding) bool { return f.Kind == compare.Merged })
	if i < 0 {
		return
	}
	r.say("Some series of one server differ only in the replica label %s, such as %s. Removing that label merges them, "+
		"so samples are lost, and refill does not send these series. Rename the label with metric_relabel_configs in the "+
		"scrape job, or use a replica label that no target has, such as __replica__.",
		humanize.Names(g.MergingLabels), g.Findings[i].Example)
}

// describeCoverage returns a sentence that says which series a "complete" result covers.
func (r *comparison) describeCoverage(report *verify.Report) string {
	if r.IsSet("match") {
		return "That covers the series that match."
	}
	if !report.IsOfEverySeries() {
		return "That covers every up series and every metric of every job, but not every series."
	}
	if report.LeavesOut() {
		return "That covers every series but those left out."
	}
	if report.HasDifference(compare.DroppedByMode) {
		return "That covers every series but those that a stateless mode drops."
	}
	if report.SkipsHistograms() {
		return "That covers every series but the converted histograms."
	}
	if len(report.Ignored) > 0 {
		return "That covers every series that is not ignored."
	}
	return "That covers every series."
}

const underOtherLabels = "Samples are missing in or next to a period that is stored under other labels. The servers no longer " +
	"show those labels, so refill cannot restore these samples."

// explainAbsent returns advice for series that the servers have, but that the storage has never stored.
func (r *comparison) explainAbsent() string {
	sentences := "A relabelling rule may have dropped the series that are never stored, so refill does not send them. If the " +
		"storage has refused or lost them instead, run refill with --rules-unchanged. If the storage drops them on purpose, " +
		"name them with --ignore."
	if r.destination == "" {
		sentences += " If a node drops them, name its data directory with --storage.path."
	}
	return sentences
}

// refillCommandFor returns the `refill` command line that sends the samples that a verify report lists as missing, or
// an empty string if there are none. It repeats this run's flags, with credentials masked, and narrows --since and
// --until to the missing period plus a margin.
func (c *invocation) refillCommandFor(report *verify.Report) string {
	span, isMissing := report.Span(compare.Missing)
	if !isMissing {
		return ""
	}
	words := []string{"highlander", "refill"}
	add := func(flag, value string) { words = append(words, "--"+flag, humanize.ShellWord(value)) }
	for _, server := range c.StringSlice("prometheus") {
		add("prometheus", withoutSecrets(server))
	}
	if c.IsSet("query-url") {
		add("query-url", withoutSecrets(c.String("query-url")))
	}
	span = span.Widen(verify.RefillMargin)
	add("since", time.UnixMilli(max(span.From, report.From.UnixMilli())).UTC().Format(time.RFC3339))
	add("until", time.UnixMilli(min(span.To, report.To.UnixMilli()+999)).UTC().Format(time.RFC3339))
	for _, flag := range []string{"group", "match", "ignore", "replica-label"} {
		for _, value := range c.StringSlice(flag) {
			add(flag, value)
		}
	}
	for _, flag := range []string{
		"remote-write", "tenant", "destination", "prometheus.http-config", "query.http-config", "config.file", "storage.path", "admin.socket",
	} {
		if c.IsSet(flag) {
			add(flag, c.String(flag))
		}
	}
	if c.Bool(config.ExpandEnvFlag) {
		words = append(words, "--"+config.ExpandEnvFlag)
	}
	return strings.Join(words, " ")
}

// withoutSecrets returns address with its credentials masked, for a command that is printed. It adds http:// if the
// address has no scheme.
func withoutSecrets(address string) string {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	return config.RedactURL(address)
}
