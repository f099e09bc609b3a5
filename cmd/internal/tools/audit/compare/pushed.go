package compare

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// samePush is how far apart the timestamps may be with which an application pushes one reading to two servers.
//
// Behind a balancer, a may get the pushes of 10:00 and 10:02, and b those of 10:01 and 10:03. Neither has a hole by its
// own interval, so each push counts by itself.
const samePush = second / 2

// isPushed says whether an application has pushed a series for which no target was found.
func (s *Site) isPushed(series *Series) bool {
	if !series.MayBePushed || series.traits().Has(holes.Rule|holes.Alert) {
		return false
	}
	// cAdvisor sets timestamps, and may overwrite labels of its target, but it keeps the job and the instance.
	return !slices.ContainsFunc(s.byInstance[series.Instance()], func(g *target) bool { return g.Job == series.Job() })
}

// whyWithholdPushed is for a standby's sample. A server lists only today's rules, so it may be the result of one that has
// been removed since.
func (c *comparison) whyWithholdPushed() Kind {
	if c.view.WantsPushed {
		return ""
	}
	return Pushed
}
