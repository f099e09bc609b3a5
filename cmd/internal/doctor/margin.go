package doctor

import (
	"fmt"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

// marginReserve is added to an interval for the time that a scrape needs to arrive.
const marginReserve = time.Minute

// defaultMarginCovers is the longest scrape interval for which the default margin leaves no longer step.
const defaultMarginCovers = 2 * time.Minute

// checkMargin compares standby.margin with the longest scrape interval that the leader has measured. The margin is how
// far back a standby's samples are kept for a switchover. If a job is scraped much less often than that, a switchover
// can leave a longer step between two of its scrapes.
func (d *doctor) checkMargin() {
	var slowest api.SlowestJob
	var group string
	for i := range d.in.Status.Groups {
		if g := &d.in.Status.Groups[i]; g.SlowestJob.IntervalSeconds > slowest.IntervalSeconds {
			slowest = g.SlowestJob
			group = g.Name
		}
	}
	interval, margin := time.Duration(slowest.IntervalSeconds)*time.Second, time.Duration(d.config.Standby.Margin)
	if interval == 0 {
		return
	}
	if margin > interval || interval <= defaultMarginCovers && d.config.Standby.Margin >= config.Default().Standby.Margin {
		d.addFinding(Fine, fmt.Sprintf("standby.margin (%s) is enough for the longest scrape interval (%s)", exactly(margin), exactly(interval)), "")
		return
	}
	limit := time.Duration(config.StandbyMarginMax)
	action := fmt.Sprintf("Set standby.margin: %s on every node.", exactly(min(interval+marginReserve, limit)))
	if interval >= limit {
		action = fmt.Sprintf("standby.margin can be at most %s. Scrape this job more often if that matters.", exactly(limit))
	}
	d.addFinding(api.Warning, fmt.Sprintf("job %s of group %s is scraped every %s, but standby.margin is %s: "+
		"a switchover can leave a longer step between two scrapes",
		humanize.Name(slowest.Name), humanize.Name(group), exactly(interval), exactly(margin)), action)
}
