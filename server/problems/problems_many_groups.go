package problems

import (
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// separateGroupsMax is the most groups that each get their own problem for the same symptom. If more groups are affected,
// they usually share one cause.
const separateGroupsMax = 3

// Subjects of the problems that cover many groups.
const (
	subjectSilent         = "silent groups"
	subjectWithoutStandby = "groups without a standby"
)

// StandsFor reports whether g is one of the groups of p, if p combines many groups that are silent or have no standby.
// Such a problem names only a few of its groups, so the answer comes from how many of g's sources are sending: none, or
// one of several.
func StandsFor(p *api.Problem, g *api.GroupStatus, now time.Time) bool {
	if p.Kind != api.KindWithoutStandby {
		return false
	}
	heard := len(g.SendingSources(now))
	return p.Subject == subjectSilent && heard == 0 || p.Subject == subjectWithoutStandby && heard == 1 && len(g.Sources) > 1
}

// reportTogether reports up to separateGroupsMax problems individually. It combines more than that into one problem.
// found has one problem for each group, and subject says what they have in common: all their sources are silent
// (subjectSilent), or only one still sends.
func reportTogether(found []api.Problem, subject string, report func(api.Problem)) {
	if len(found) <= separateGroupsMax {
		for _, p := range found {
			report(p)
		}
		return
	}
	const forgetAdvice = "`highlander source list` shows the silent sources. " +
		"For each one that is permanently gone: `highlander source forget GROUP SOURCE`"
	all := api.Problem{
		Subject: subject, Text: fmt.Sprintf("%s have no standby: each has only one source that is sending", humanize.Count(len(found), "group")),
		Action: "Look for a common cause, such as the network or a load balancer. " + forgetAdvice,
	}
	if subject == subjectSilent {
		all.Action = connectionAdvice + forgetAdvice
		all.Text = fmt.Sprintf("%s have stopped sending: all their sources are silent", humanize.Count(len(found), "group"))
	}
	var names []string
	for _, p := range found {
		names = append(names, p.Subject)
		if all.Since.IsZero() || !p.Since.IsZero() && p.Since.Before(all.Since) {
			all.Since = p.Since
		}
	}
	slices.Sort(names)
	all.Detail = humanize.Names(append(names[:separateGroupsMax], humanize.Number(len(found)-separateGroupsMax)+" more")) + "."
	report(all)
}
