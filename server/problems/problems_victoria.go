package problems

import (
	"fmt"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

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
