package problems

import (
	"fmt"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// findLeaderOverloaded finds groups whose samples wait on the leader, or are written without their fills. If no request
// is waiting, the leader has kept up only by skipping fills. Otherwise the text says whose requests wait: the new
// current source's after a switchover (IsBackfill), or a standby's.
func findLeaderOverloaded(l *Observation, report func(api.Problem)) {
	for _, o := range l.Overloads {
		p := api.Problem{
			Subject: SubjectOf(o.Group, ""),
			Action:  fmt.Sprintf("Check the CPU and the disk of node %s, and whether many scrapes fail on the sources.", l.Self),
		}
		switch {
		case o.Waiting == 0:
			p.Text = fmt.Sprintf("The leader was too slow to fill all missed scrapes of %s", GroupText(o.Group))
		case o.IsBackfill:
			p.Text = fmt.Sprintf("Samples of %s wait on the leader after a switchover and reach the storage late", GroupText(o.Group))
		default:
			p.Text = fmt.Sprintf("Samples of a standby of %s wait on the leader, so fills are late or missing", GroupText(o.Group))
		}
		if o.Waiting > 0 {
			p.Detail = humanize.Duration(o.Waiting) + " behind"
			if o.SkipsFills {
				p.Detail += "; some missed scrapes were not filled"
			}
		}
		report(p)
	}
}
