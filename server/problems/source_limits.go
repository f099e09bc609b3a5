package problems

import (
	"fmt"

	"github.com/highlander-io/highlander/api"
)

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
