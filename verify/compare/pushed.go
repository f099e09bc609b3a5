package compare

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// samePush is the largest difference between the timestamps of one reading that an application pushes to two servers.
//
// Behind a load balancer, server a may get the pushes of 10:00 and 10:02, and server b those of 10:01 and 10:03. Judged
// by its own interval, neither has a hole, so each push is checked individually.
const samePush = second / 2

// isPushed reports whether a series for which no target was found counts as pushed by an application, rather than as a
// rule result or an alert. Pushed samples have no regular interval, so each is checked individually.
func (s *Site) isPushed(series *Series) bool {
	if !series.MayBePushed || series.traits().Has(holes.Rule|holes.Alert) {
		return false
	}
	// cAdvisor sets timestamps, and may overwrite labels of its target, but it keeps the job and the instance.
	return !slices.ContainsFunc(s.byInstance[series.Instance()], func(g *target) bool { return g.Job == series.Job() })
}

// whyWithholdPushed returns why a standby's pushed sample is not sent, or "" if pushed samples are wanted. A server
// lists only its current rules, so the sample may really be the result of a rule that has since been removed.
func (c *comparison) whyWithholdPushed() Kind {
	if c.view.WantsPushed {
		return ""
	}
	return Pushed
}
