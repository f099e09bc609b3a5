package problems

import (
	"fmt"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// findRegroupingLimited finds destinations whose samples are not regrouped by series, because the series do not fit in
// memory. Regrouping saves bytes on the link, so it reports only destinations that need this: those with a
// batch_send_deadline, or with a backlog of a minute or more.
func findRegroupingLimited(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		needsFewBytes := d.Deadline > 0 || d.Oldest >= time.Minute // a link that has caught up can do without
		if d.RegroupLimit == 0 || !needsFewBytes {
			continue
		}
		report(api.Problem{
			Subject: d.Name, Cause: causeOf("memory"),
			Text: fmt.Sprintf("Samples for %s are not regrouped by series: the leader has memory for only %s series",
				d.Name, humanize.Number(d.RegroupLimit)),
			Detail: "Sending them takes several times as many bytes, even with batch_send_deadline. No sample is lost.",
			Action: "Raise the memory limit of every node, or GOMEMLIMIT outside a container, by 1 GiB for each million series " +
				"and destination. Beyond three million series, divide the groups among several clusters.",
		})
	}
}
