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

// findSeriesMerged finds groups in which the replica label also tells series of one server apart.
func findSeriesMerged(l *Observation, report func(api.Problem)) {
	for group, merged := range l.MergedSeries {
		report(api.Problem{
			Subject: SubjectOf(group, ""), Effect: api.DataLost,
			Text: fmt.Sprintf("Source %s of %s sends several values of the replica label for one series: "+
				"highlander removes that label, so these series are merged and lose samples", humanize.Name(merged.Source), GroupText(group)),
			Detail: "The values include " + humanize.Names(merged.Values) + ".",
			Action: "If this server federates both servers of another pair, federate from only one of them. Otherwise an " +
				"exporter or a target probably has a label of that name. Use __replica__ as the replica label then, in " +
				"the servers' external_labels and in sources.labels, and remove the old name from both." + queueWarning,
		})
	}
}

// findSourcesLimited finds the limits on the number of sources at which all writes of further sources get 503.
func findSourcesLimited(l *Observation, report func(api.Problem)) {
	reportLimit := func(subject, owner string, limit int, action string) {
		report(api.Problem{
			Subject: subject, Effect: api.WritesRejected, Action: action,
			Text: fmt.Sprintf("Writes of new sources are rejected: %s has reached the limit of %d sources", owner, limit),
		})
	}
	for group, limit := range l.SourceLimits.Groups {
		reportLimit(SubjectOf(group, ""), GroupText(group), limit,
			"Only replicas belong in one group. Give each agent that scrapes its own targets a separate group, "+
				"for example one per machine."+queueWarning)
	}
	const action = "Look for senders that keep changing their group or source name: `highlander source list`. " +
		"If all sources are real, move some of them to another highlander cluster."
	for tenant, limit := range l.SourceLimits.Tenants {
		reportLimit(tenant+"/", fmt.Sprintf("tenant %q", tenant), limit, action)
	}
	if l.SourceLimits.Total > 0 {
		reportLimit("", "the cluster", l.SourceLimits.Total, action)
	}
}
