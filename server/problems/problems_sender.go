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

// findSenderOptionIgnored finds headers and URL parameters of senders that highlander ignores, but a storage would have
// honored. The advice depends on why the option is ignored.
func findSenderOptionIgnored(l *Observation, report func(api.Problem)) {
	for _, item := range l.Ignored {
		name := strings.Map(replaceUnprintable, item.Name)
		what, advice := "header", "Set it under headers of the destination, and remove it from the sender."
		if item.IsParameter {
			what, advice = "URL parameter", "Add it to the url of the destination, and remove it from the sender."
		}
		switch {
		case item.Reason == ingest.IgnoredUnknown:
			advice = "Check its spelling: highlander knows highlander_group, highlander_source, highlander_path and highlander_weight, " +
				"and the headers X-Highlander-Group, X-Highlander-Source and X-Highlander-Weight."
		case item.Reason == ingest.IgnoredNotListed:
			advice = "Tenants that differ only in this header are merged. Add it to sources.tenant_headers."
		case item.Reason == ingest.IgnoredOtherTenant:
			advice = "The request names two tenants, and the header listed first in sources.tenant_headers wins. Remove one of the headers."
		case strings.HasPrefix(name, "extra_label"):
			advice = "Put the label into external_labels of the sender. If it is the same for all senders, add it to the url of the destination."
		}
		report(api.Problem{
			Subject: name,
			Text:    fmt.Sprintf("The %s %s of a sender is ignored, and does not reach the storage", what, humanize.Name(name)),
			Detail:  fmt.Sprintf("last from %s, for %s", item.Host, GroupText(item.Group)), Action: advice + queueWarning,
		})
	}
}

// explainByLabel extends a group's problem if some label differs between the group's servers. That label is the likely
// cause, so the action is replaced too. It needs no ownLabelAdvice, because the label already separates their series.
func (l *Observation) explainByLabel(p api.Problem, group fsm.GroupID) api.Problem {
	label, isFound := l.DifferingLabels[group]
	if !isFound {
		return p
	}
	name := humanize.Name(strings.Map(replaceUnprintable, label.Name))
	values := slices.Clone(label.Values)
	for i := range values {
		values[i] = humanize.Name(strings.Map(replaceUnprintable, values[i]))
	}
	p.Text += fmt.Sprintf(". Its servers differ in the label %s (%s)", name, strings.Join(values, ", "))
	ofSites := "give each its own group: ?highlander_group=NAME in its remote_write url"
	if strings.Contains(group.Name, "/") { // the Prometheus Operator's NAMESPACE/NAME
		ofSites += fmt.Sprintf(", or {group: [%s, prometheus], replica: prometheus_replica} in sources.labels", name)
	}
	p.Action = fmt.Sprintf("If %s tells sites or shards apart, %s. If it tells the servers of a pair apart, configure it as replica in "+
		"sources.labels: [{group: %s, replica: %s}].", name, ofSites, groupLabelOtherThan(label.Name), name) + queueWarning
	return p
}

// groupLabelOtherThan returns a group label to suggest that differs from the given replica label.
func groupLabelOtherThan(replica string) string {
	if replica == "cluster" {
		return "group"
	}
	return "cluster"
}
