package problems

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/admission"
)

// failingAfter is how long a destination must fail to be a problem.
const failingAfter = 3 * time.Second

// UnconfiguredMax is how long a destination without a backlog is remembered after all nodes have removed it from their
// configuration.
const UnconfiguredMax = 24 * time.Hour

// findFailingDestinations returns a function that finds configured destinations that are in state, and have been failing
// for at least failingAfter. sentence is a format string that takes the destination's name and error. advise
// returns the action for an error.
func findFailingDestinations(state, sentence string, advise func(err string) string) func(*Observation, func(api.Problem)) {
	return func(l *Observation, report func(api.Problem)) {
		for _, d := range l.Destinations {
			hasFault := func(f config.CertificateFault) bool { return f.Usage == "destination/"+d.Name }
			if slices.ContainsFunc(l.CertificateFaults, hasFault) {
				continue // certificate_unusable names the cause, which is not at the storage
			}
			failing := l.Now.Sub(cmp.Or(d.FailingSince, d.Since))
			if _, known := l.Registered[d.Name]; !known || !d.Configured || d.State != state || failing < failingAfter {
				continue
			}
			login := l.loginAdvice(d.Name)
			p := withMovedSeries(&d, api.Problem{
				Subject: d.Name, Since: d.Since, Reason: egress.RefusalStatus(d.Error),
				Cause: causeOf("error", l.commonPart(d.Error, d.Name), fmt.Sprint(login != "")),
				Text:  fmt.Sprintf(sentence, d.Name, d.Error), Detail: l.backlogText(d.Name), Action: advise(d.Error) + login,
			})
			if failing-l.Now.Sub(d.Since) >= failingAfter {
				p.Detail = fmt.Sprintf("Delivery has been failing for %s in total. %s", humanize.Duration(failing), p.Detail)
			}
			report(p)
		}
	}
}

// withMovedSeries adds to the problem of a destination that its backlog has series which its present rules drop. They
// may be what exceeds a limit of the storage.
func withMovedSeries(d *egress.Status, p api.Problem) api.Problem {
	if len(d.MovedTo) > 0 {
		p.Cause = causeOf("moved", d.Name)
		p.ActionPerSubject = true
		p.Detail += fmt.Sprintf(" They include earlier samples of the series that have moved to %s.", humanize.Names(d.MovedTo))
		p.Action += fmt.Sprintf(" If the moved series hold up the others, drop them: `highlander destination skip --moved %s`",
			humanize.Arguments(d.Name))
	}
	return p
}

// loginAdvice returns a further sentence for a destination that fetches its credentials from another server.
func (l *Observation) loginAdvice(destination string) string {
	for i := range l.Config.RemoteWrite {
		if r := &l.Config.RemoteWrite[i]; r.Name == destination && (r.HTTP.OAuth2 != nil || r.AzureAD != nil) {
			return " If the error is about a token, check the server that issues it, and whether the destination's secret has expired."
		}
	}
	return ""
}

// findDestinationDown finds destinations that are not responding, or that temporarily refuse all writes.
var findDestinationDown = findFailingDestinations(egress.Retrying, "%s is unreachable or failing: %s",
	func(string) string {
		return "Check that the storage is running and that the nodes can reach it. Delivery resumes automatically."
	})

// findDestinationBlocked finds destinations that refuse all writes until an operator changes something.
var findDestinationBlocked = findFailingDestinations(egress.Blocked, "%s refuses all writes: %s", adviseOnRefusal)

func adviseOnRefusal(err string) string {
	action := map[string]string{
		"401": "Correct the destination's credentials under remote_write.",
		"403": "Check the destination's credentials under remote_write, and their permissions and quota at the storage.",
		"404": "Correct the destination's url under remote_write.",
		"415": "Check the destination's protobuf_message and compression under remote_write.",
	}[egress.RefusalStatus(err)]
	const otherwise = "Fix the cause that the response shows. Check the destination's url and credentials, and the storage's limits."
	return cmp.Or(action, otherwise) + " Delivery resumes automatically."
}

// backlogText describes the size of a destination's backlog, and when the log will be full. The limit and the forecast
// are the nearest of the destination's own limit and the nodes' disks. If known, it adds how long sending the backlog
// would take, when it becomes too old, and the state of a link that cuts requests off.
func (l *Observation) backlogText(name string) string {
	d := l.Registered[name]
	sentence := fmt.Sprintf("%s waiting: %s of %s",
		humanize.CountIs(d.Backlog.Samples, "sample"), humanize.Size(d.Backlog.Bytes), l.backlogLimitText(name))
	full := api.FiniteOrNil(l.Disk.TimeToFull)
	if seconds, hasLimit := l.Disk.TimeToLimit[name]; hasLimit {
		full = api.FiniteOrNil(min(l.Disk.TimeToFull, seconds))
	}
	var fullFirst string // the node whose forecast that is
	for node, report := range l.Reports {
		if report.FullIn != nil && (full == nil || *report.FullIn < *full) {
			full, fullFirst = report.FullIn, node
		}
	}
	switch {
	case full == nil || *full <= 0:
	case l.isWitness(fullFirst): // the limit in the sentence is that of the full nodes
		sentence += fmt.Sprintf(", but the witness %s will be full in %s", fullFirst, humanize.Seconds(*full))
	default:
		sentence += ", full in " + humanize.Seconds(*full)
	}
	sentence += "."
	delivery := l.Deliveries[name]
	if speed := delivery.SamplesPerSecond; speed > 0 { // not bytes: a regrouped backlog has far fewer on the link
		sentence += fmt.Sprintf(" At the last measured speed, sending them takes about %s.", humanize.Seconds(max(1, float64(d.Backlog.Samples)/float64(speed))))
	}
	if tooOld := delivery.TooOldText(*cmp.Or(full, new(math.Inf(1)))); tooOld != "" && d.Backlog.Samples > 0 {
		sentence += " " + tooOld
	}
	if delivery.RequestsCut > 0 {
		sentence += " Link: " + delivery.LinkText() + "."
	}
	return sentence
}

// backlogLimitText returns the lowest limit on a destination's backlog. It names the node whose log has that limit,
// unless the leader's configuration gives the same figure.
func (l *Observation) backlogLimitText(name string) string {
	configured := int64(l.Config.Storage.MaxBytes)
	for i := range l.Config.RemoteWrite {
		if c := &l.Config.RemoteWrite[i]; c.Name == name && c.MaxBacklogBytes > 0 {
			configured = min(configured, int64(c.MaxBacklogBytes))
		}
	}
	lowest, node := configured, ""
	for _, m := range admission.Limiting(l.Members) {
		if limit := l.Reports[m.Name].LogLimit; limit != nil && *limit < lowest && !m.IsWitness() {
			lowest, node = *limit, m.Name
		}
	}
	if humanize.Size(lowest) == humanize.Size(configured) {
		return humanize.Size(lowest)
	}
	return fmt.Sprintf("%s (the limit on %s)", humanize.Size(lowest), node)
}

// describeSlowDelivery returns the problem of a destination that is up, and whose backlog does not shrink. It blames
// the link instead of the storage if requests have waited for the link, or their connections broke (Cuts). If the
// storage refuses repeated requests, it also advises an out-of-order window.
func (l *Observation) describeSlowDelivery(d egress.Status) api.Problem {
	p := api.Problem{
		Subject: d.Name, Detail: l.backlogText(d.Name),
		Text:   fmt.Sprintf("%s accepts samples more slowly than they arrive: it is %s behind", d.Name, humanize.Duration(d.Oldest)),
		Action: "Make the storage faster, or raise queue_config.max_shards and reload.",
	}
	situation := "slow_storage"
	if d.IsLinkFull || d.Cuts > 0 {
		situation = "slow_link"
		p.Text = fmt.Sprintf("The link to %s is too slow for the incoming samples (%s): it is %s behind",
			d.Name, cmp.Or(l.Deliveries[d.Name].LinkText(), "speed unknown"), humanize.Duration(d.Oldest))
		p.Action = "Check the link and queue_config.max_bytes_per_second. If the link can carry more, the storage is slow to respond. " +
			"To send less, find the largest jobs and metrics with `highlander top`, and drop series in write_relabel_configs."
	}
	// After an outage of 13 minutes, even a fast storage has a larger backlog than five minutes ago for a while.
	isJustBack := l.Now.Sub(d.Since) < behindAfter
	if isJustBack && !l.Past.backlogHasGrownSince(d.Name, l.Registered[d.Name].Backlog.Samples, d.Since) {
		situation, p.ActionPerSubject = "resumed", true
		p.Text = fmt.Sprintf("Delivery to %s has resumed, but it is still %s behind", d.Name, humanize.Duration(d.Oldest))
		p.Action = fmt.Sprintf("Wait while it catches up. If delivery keeps failing, "+
			"`highlander destination history %s` lists the outages.", humanize.Arguments(d.Name))
	}
	needsWindow, ageAdvice := d.Repeats == egress.RepeatsRefused, unrecognizedAgeAdvice(&d)
	if needsWindow {
		p.Action += " " + api.RegroupAdvice(d.URL)
	}
	if d.NeedsZstd {
		p.Action = api.ZstdAdvice + " " + p.Action
	}
	p.Action, p.Cause = ageAdvice+p.Action, causeOf(situation, fmt.Sprint(needsWindow, d.NeedsZstd, ageAdvice != ""))
	if d.IsBacklogTooOld {
		p.Cause, p.ActionPerSubject = causeOf("too_old", fmt.Sprint(windowHours(d.Oldest))), false
		p.Text = fmt.Sprintf("New samples for %s are waiting behind samples that it refuses as too old: it is %s behind",
			d.Name, humanize.Duration(d.Oldest))
		p.Action = windowAdvice(l.Now, l.Now.Add(-d.Oldest)) + " To drop the old samples instead, set sample_age_limit."
	}
	return p
}

// findDestinationBehind finds destinations that are paused, or accept samples more slowly than they arrive. It also
// finds backlogs that have reached their max_backlog_bytes and so cause all writes to be rejected. A destination counts
// as behind once its oldest batch has waited behindAfter longer than batch_send_deadline (Deadline) intends.
func findDestinationBehind(l *Observation, report func(api.Problem)) {
	full := map[string]bool{}
	for _, over := range l.OversizedBacklogs {
		full[over.Destination] = true
		if l.Config.DropsOldest(over.Destination) {
			continue
		}
		report(api.Problem{
			Effect: api.WritesRejected, Subject: over.Destination, Detail: l.backlogText(over.Destination),
			Text: "Writes are rejected: " + over.String(), Cause: causeOf("backlog_limit"),
			Action: "Fix the destination, or raise its max_backlog_bytes and reload. " +
				"If losing its samples is acceptable, set `when_full: drop_oldest` for it instead.",
		})
	}
	for _, d := range l.Destinations {
		switch {
		case full[d.Name] || d.Oldest-d.Deadline < behindAfter:
		case d.State == egress.Paused:
			report(api.Problem{
				Subject: d.Name, Detail: l.backlogText(d.Name), Cause: causeOf("paused"), ActionPerSubject: true,
				Since: d.Since, Reason: egress.Paused,
				Text:   fmt.Sprintf("%s is paused: it is %s behind", d.Name, humanize.Duration(d.Oldest)),
				Action: fmt.Sprintf("When the storage is ready: `highlander destination resume %s`", humanize.Arguments(d.Name)),
			})
		case d.State == egress.Up && !l.Past.backlogHasShrunk(d.Name, l.Registered[d.Name].Backlog.Samples, l.Now):
			report(withMovedSeries(&d, l.describeSlowDelivery(d)))
		}
	}
}

// findDestinationUnconfigured compares the destinations of the configuration files with those that are registered in
// the log. It reports a configured destination that could not be registered, and a registered one that the leader's
// file no longer has. Neither receives samples. It also reports if there is no destination at all.
func findDestinationUnconfigured(l *Observation, report func(api.Problem)) {
	if len(l.Destinations) == 0 {
		report(api.Problem{
			Effect: api.WritesRejected, Text: "Writes are rejected: there is no destination",
			Action: "Add one under remote_write in the configuration of every node, and reload.",
		})
	}
	for _, d := range l.Destinations {
		switch registered, known := l.Registered[d.Name]; {
		case !known && l.Registering:
		case !known:
			report(api.Problem{
				Effect: api.DataLost, Subject: d.Name, Text: fmt.Sprintf("%s receives no samples: %s", d.Name, d.Error),
				Action: "Remove it or another destination from remote_write, and reload. `highlander destination forget` frees a slot.",
			})
		case !d.Configured:
			report(l.describeUnconfigured(registered))
		}
	}
}

// describeUnconfigured returns the problem of a registered destination that the leader's file does not name. Another
// destination with the same URL is no sign that its samples arrive anyway: tenant and relabelling may differ.
func (l *Observation) describeUnconfigured(d fsm.Destination) api.Problem {
	forget := fmt.Sprintf("`highlander destination forget %s`", humanize.Arguments(d.Name))
	p := api.Problem{
		Subject: d.Name, Detail: l.backlogText(d.Name),
		Text: fmt.Sprintf("%s receives no samples: it is not in any node's configuration", d.Name),
		Action: "Put it back into the configuration of every node under this name, and reload. " +
			"If you have renamed it, never keep both names. If you need neither it nor its backlog: " + forget,
	}
	if d.Backlog.Entries == 0 && d.DeadLetter == 0 {
		p.Detail = fmt.Sprintf("It has no backlog, and will be forgotten after %s.", humanize.Duration(UnconfiguredMax))
	} else if !l.Config.DropsOldest(d.Name) {
		p.Detail += fmt.Sprintf(" After %s, they are discarded if they nearly fill the log.", humanize.Duration(UnconfiguredMax))
	}
	if nodes := ConfiguredOn(d.Name, l.Reports); len(nodes) > 0 {
		p.Text = fmt.Sprintf("%s receives no samples: it is configured on %s, but not on the leader, %s", d.Name, humanize.List(nodes), l.Self)
		p.Detail = l.backlogText(d.Name)
	}
	return p
}

// ConfiguredOn returns the sorted names of the nodes whose configuration has a destination. A node's report has a hash
// for each of its destinations, under the key "remote_write NAME".
func ConfiguredOn(destination string, reports map[string]NodeReport) (nodes []string) {
	for name, report := range reports {
		if report.Hashes["remote_write "+destination] != "" {
			nodes = append(nodes, name)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// findSeriesRefused reports one problem for each destination that refuses series. The text has the most frequent reason.
func findSeriesRefused(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		if len(d.Refused) == 0 {
			continue
		}
		sentence := fmt.Sprintf("%s %s", d.Name, d.Refused[0])
		if others := len(d.Refused) - 1; others > 0 {
			sentence += fmt.Sprintf("; and series of %s", humanize.Count(others, "more job"))
		}
		report(api.Problem{
			Subject: d.Name, Text: sentence, Detail: "All other series are delivered. Refused samples are kept as dead letters: `highlander dead-letter list`",
			Action: unrecognizedAgeAdvice(&d) +
				"Fix the series at their origin, drop them in the destination's write_relabel_configs, " +
				"or raise the storage's limit. " +
				"Then send the refused samples again. Most storages accept them only with an out-of-order window: " +
				fmt.Sprintf("`highlander dead-letter retry --destination %s`", humanize.ShellWord(d.Name)),
		})
	}
}

// findTenantRefused finds tenants whose samples are waiting while the destination accepts the samples of other tenants.
// An entry with a Group means that only that group of the tenant is refused.
func findTenantRefused(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		for _, refused := range d.Tenants {
			p := api.Problem{
				Subject: d.Name + "/" + refused.Tenant, Text: fmt.Sprintf("%s %s", d.Name, refused),
				Detail: "Its samples wait in the log, and may be dropped when the log is nearly full. Other tenants are not affected.",
				Action: "Create the tenant in the storage, or raise its limits.",
			}
			if refused.Group != "" {
				p.Subject = path.Join(p.Subject, refused.Group)
				p.Detail = "Its samples wait in the log, which also keeps everything after them. Other groups are still delivered."
				p.Action = "Check the storage's log for the series that fail. Fix the storage, or drop them in the destination's " +
					"write_relabel_configs."
			}
			report(p)
		}
	}
}

// findRegroupingLimited finds destinations whose samples are not regrouped by series, because the series do not fit in
// memory. Regrouping saves bytes on the link, so it reports only destinations that need this: those with a
// batch_send_deadline, or with a backlog of a minute or more.
func findRegroupingLimited(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		needsFewBytes := d.Deadline > 0 || d.Oldest >= time.Minute // a link that has caught up can do without
		if d.RegroupLimit == 0 || !needsFewBytes {
			continue
		}
		report(api.Problem{
			Subject: d.Name, Cause: causeOf("memory"),
			Text: fmt.Sprintf("Samples for %s are not regrouped by series: the leader has memory for only %s series",
				d.Name, humanize.Number(d.RegroupLimit)),
			Detail: "Sending them takes several times as many bytes, even with batch_send_deadline. No sample is lost.",
			Action: "Raise the memory limit of every node, or GOMEMLIMIT outside a container, by 1 GiB for each million series " +
				"and destination. Beyond three million series, divide the groups among several clusters.",
		})
	}
}

// findWindowDiffers finds destinations whose storage has refused a sample as too old, although the
// out_of_order_time_window in highlander's configuration says that it accepts that age. newest_first, which sends new
// samples ahead of the backlog, relies on that window, and so is suspended.
func findWindowDiffers(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		if d.WindowRefusal == "" {
			continue
		}
		report(api.Problem{
			Subject: d.Name, Cause: causeOf("refusal", l.commonPart(d.WindowRefusal, d.Name)),
			Text:   fmt.Sprintf("The configuration and %s disagree about out_of_order_time_window: %s", d.Name, d.WindowRefusal),
			Detail: "Samples are delivered in order, so newest_first has no effect.",
			Action: "Set that window in the storage; highlander notices within five minutes. " +
				"Or copy the storage's value to remote_write, and reload. `highlander doctor` shows what the storage accepts.",
		})
	}
}

// findStreamDeduplication finds VictoriaMetrics and vmagent destinations that deduplicate by time of arrival.
func findStreamDeduplication(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		if d.StreamDedupFlag != "" {
			problem, action := humanize.StreamDedup(d.Name, d.StreamDedupFlag)
			report(api.Problem{Subject: d.Name, Cause: causeOf("flag", l.commonPart(d.StreamDedupFlag, d.Name)), Text: problem, Action: action})
		}
	}
}

// findTenantOverridden finds destinations that are sent one VictoriaMetrics tenant in a header and another in the URL.
func findTenantOverridden(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		if d.OverriddenTenant == "" {
			continue
		}
		report(api.Problem{
			Subject: d.Name, Cause: causeOf("account"),
			Text:   fmt.Sprintf("The account in the URL of %s overrides the tenant of its samples", d.Name),
			Detail: fmt.Sprintf("VictoriaMetrics ignores the header %q, and stores all samples under the URL's account.", d.OverriddenTenant),
			Action: "With VictoriaMetrics 1.150 or later, use the path /insert/prometheus/api/v1/write, and reload. " +
				"If you want one tenant, set AccountID and ProjectID in the destination's headers to the URL's values.",
		})
	}
}
