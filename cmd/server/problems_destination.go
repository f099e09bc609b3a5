package server

import (
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

// failingAfter is how long a destination must fail to be a problem.
const failingAfter = 3 * time.Second

// findFailingDestinations returns a function that finds configured destinations that have been in a state for failingAfter. text is a
// format for the name and the error of the destination.
func findFailingDestinations(state, text, action string) func(*observation, func(Problem)) {
	return func(l *observation, report func(Problem)) {
		for _, d := range l.destinations {
			if _, known := l.registered[d.Name]; known && d.Configured && d.State == state && l.now.Sub(d.Since) >= failingAfter {
				report(Problem{Subject: d.Name, Since: d.Since, Detail: l.backlogText(d.Name), Text: fmt.Sprintf(text, d.Name, d.Error), Action: action})
			}
		}
	}
}

// findDestinationDown finds destinations that do not answer, or say that they take nothing now.
var findDestinationDown = findFailingDestinations(egress.Retrying, "%s takes nothing: %s",
	"See that the storage runs and that the nodes reach it. Delivery then goes on by itself.")

// findDestinationBlocked finds destinations that take nothing until an operator changes something.
var findDestinationBlocked = findFailingDestinations(egress.Blocked, "%s refuses everything: %s",
	"Fix what the answer names: url and credentials are under remote_write, quotas and limits in the storage. Delivery then goes on by itself.")

// backlogText describes the size of a destination's backlog, and when the log will be full.
func (l *observation) backlogText(name string) string {
	d := l.registered[name]
	text := fmt.Sprintf("%s samples wait: %s of %s", NumberText(d.Backlog.Samples), SizeText(d.Backlog.Bytes), SizeText(int64(l.config.Storage.MaxBytes)))
	full := finiteOrNil(l.disk.timeToFull)
	for _, report := range l.reports {
		if report.FullIn != nil && (full == nil || *report.FullIn < *full) {
			full = report.FullIn
		}
	}
	if full != nil && *full > 0 {
		text += ", full in " + SecondsText(*full)
	}
	text += "."
	if speed := l.view.destinations[name].BytesPerSecond; speed > 0 {
		text += fmt.Sprintf(" At its last speed, it needs about %s for them.", SecondsText(max(1, float64(d.Backlog.Bytes)/float64(speed))))
	}
	return text
}

// findDestinationBehind finds destinations that are paused, or take samples more slowly than they arrive. It also finds backlogs that
// have reached their max_backlog_bytes, because of which all writes are rejected.
func findDestinationBehind(l *observation, report func(Problem)) {
	full := map[string]bool{}
	for _, over := range l.listOversizedBacklogs {
		full[over.destination] = true
		if l.config.Storage.WhenFull == config.DropOldest {
			continue
		}
		report(Problem{
			Effect: WritesRejected, Subject: over.destination, Detail: l.backlogText(over.destination),
			Text:   "Writes are rejected: " + over.String(),
			Action: "Fix the destination, or raise its max_backlog_bytes and reload.",
		})
	}
	for _, d := range l.destinations {
		switch {
		case full[d.Name] || d.Oldest < behindAfter:
		case d.State == egress.Paused:
			report(Problem{
				Subject: d.Name, Detail: l.backlogText(d.Name),
				Text:   fmt.Sprintf("%s is paused: it is %s behind", d.Name, DurationText(d.Oldest)),
				Action: fmt.Sprintf("When the storage is ready: `highlander destination resume %s`", shellWord(d.Name)),
			})
		case d.State == egress.Up && !l.past.backlogHasShrunk(d.Name, l.registered[d.Name].Backlog.Samples, l.now):
			report(Problem{
				Subject: d.Name, Detail: l.backlogText(d.Name),
				Text:   fmt.Sprintf("%s takes fewer samples than come in: it is %s behind", d.Name, DurationText(d.Oldest)),
				Action: "Make the storage faster, or raise queue_config.max_shards and reload.",
			})
		}
	}
}

// findDestinationUnconfigured compares the destinations of the configuration files with those that are registered in the log.
func findDestinationUnconfigured(l *observation, report func(Problem)) {
	if len(l.destinations) == 0 {
		report(Problem{
			Effect: WritesRejected, Text: "Writes are rejected: there is no destination",
			Action: "Add one under remote_write to the file of every node, and reload.",
		})
	}
	for _, d := range l.destinations {
		switch registered, known := l.registered[d.Name]; {
		case !known && l.registering:
		case !known:
			report(Problem{
				Effect: DataLost, Subject: d.Name, Text: fmt.Sprintf("%s gets nothing: %s", d.Name, d.Error),
				Action: "Remove it or another one from remote_write, and reload. `highlander destination forget` frees a place.",
			})
		case !d.Configured:
			report(l.describeUnconfigured(registered))
		}
	}
}

// describeUnconfigured returns the problem of a registered destination that the leader's file does not name.
func (l *observation) describeUnconfigured(d fsm.Destination) Problem {
	forget := fmt.Sprintf("`highlander destination forget %s`", shellWord(d.Name))
	p := Problem{
		Subject: d.Name, Detail: l.backlogText(d.Name),
		Text:   fmt.Sprintf("%s gets nothing: no node's configuration names it", d.Name),
		Action: "Put it back into the file of every node under this name, and reload. If it is not wanted any more: " + forget,
	}
	if d.Backlog.Entries == 0 && d.DeadLetter == 0 {
		p.Detail = fmt.Sprintf("It has all samples, and is forgotten after %s.", DurationText(unconfiguredMax))
	}
	hasSameURL := func(other egress.Status) bool { return other.Configured && l.registered[other.Name].URL == d.URL }
	if nodes := configuredOn(d.Name, l.reports); len(nodes) > 0 {
		p.Text = fmt.Sprintf("%s gets nothing: the configuration of %s, which leads, does not name it; the one of %s does", d.Name, l.self, listText(nodes))
		p.Detail = l.backlogText(d.Name)
	} else if i := slices.IndexFunc(l.destinations, hasSameURL); i >= 0 {
		// With both names in the file, the storage would get each sample twice.
		renamed := l.registered[l.destinations[i].Name]
		p.Text += fmt.Sprintf("; was it renamed to %s, which has the same URL?", renamed.Name)
		p.Action = fmt.Sprintf("If so, %s gets all samples of this backlog too, and you can drop it: %s", renamed.Name, forget)
		if d.Backlog.Samples > renamed.Accepted {
			missing := CountText(d.Backlog.Samples-renamed.Accepted, "sample")
			p.Action = fmt.Sprintf("If so, %s does not get %s from before that change. To deliver them, change the name back to %s "+
				"on every node, and reload. To give them up: %s", renamed.Name, missing, d.Name, forget)
		}
	}
	return p
}

// configuredOn lists the nodes whose files name a destination.
func configuredOn(destination string, reports map[string]nodeReport) (nodes []string) {
	for name, report := range reports {
		if report.Hashes["remote_write "+destination] != "" {
			nodes = append(nodes, name)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// findSeriesRefused reports one problem for each destination that refuses series. The text has the most frequent reason.
func findSeriesRefused(l *observation, report func(Problem)) {
	for _, d := range l.destinations {
		if len(d.Refused) == 0 {
			continue
		}
		text := fmt.Sprintf("%s %s", d.Name, d.Refused[0])
		if others := len(d.Refused) - 1; others > 0 {
			text += fmt.Sprintf("; and series of %s", CountText(others, "more job"))
		}
		report(Problem{
			Subject: d.Name, Text: text, Detail: "All other series are delivered. Refused samples are kept as dead letters: `highlander dead-letter list`",
			Action: "Fix the series where they are made, drop them with write_relabel_configs, or raise the storage's limit. " +
				"Then send the refused samples again. Most storages take them only with an out-of-order window: " +
				fmt.Sprintf("`highlander dead-letter retry --destination %s`", shellWord(d.Name)),
		})
	}
}

// findTenantRefused finds tenants whose samples wait while a destination takes the samples of others.
func findTenantRefused(l *observation, report func(Problem)) {
	for _, d := range l.destinations {
		for _, refused := range d.Tenants {
			report(Problem{
				Subject: d.Name + "/" + refused.Tenant, Text: fmt.Sprintf("%s %s", d.Name, refused),
				Detail: "Its samples wait in the log, and may be dropped when the log is nearly full. The other tenants go on.",
				Action: "Let the storage take the tenant, or raise its limits.",
			})
		}
	}
}
