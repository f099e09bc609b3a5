package problems

import (
	"fmt"

	"github.com/highlander-io/highlander/api"
)

// findWindowDiffers finds destinations whose storage has refused a sample as too old, although the
// out_of_order_time_window in highlander's configuration says that it accepts that age. newest_first, which sends new
// samples ahead of the backlog, relies on that window, and so is suspended.
func findWindowDiffers(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		if d.WindowRefusal == "" {
			continue
		}
		report(api.Problem{
			Subject: d.Name, Cause: causeOf("refusal", l.commonPart(d.WindowRefusal, d.Name)),
			Text:   fmt.Sprintf("The configuration and %s disagree about out_of_order_time_window: %s", d.Name, d.WindowRefusal),
			Detail: "Samples are delivered in order, so newest_first has no effect.",
			Action: "Set that window in the storage; highlander notices within five minutes. " +
				"Or copy the storage's value to remote_write, and reload. `highlander doctor` shows what the storage accepts.",
		})
	}
}
