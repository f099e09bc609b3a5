package problems

import (
	"fmt"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// ElectionsWindow is the time over which elections are counted.
const ElectionsWindow = 15 * time.Minute

// frequentElections is the number of elections that counts as a problem. A cluster start and a failed machine together
// cause fewer, even with a split vote each.
const frequentElections = 6

// findElectionsFrequent reports a cluster with at least frequentElections unplanned elections within ElectionsWindow.
func findElectionsFrequent(l *Observation, report func(api.Problem)) {
	if l.Elections < frequentElections {
		return
	}
	action := fmt.Sprintf("Check the nodes for CPU shortage and network problems. On busy machines, raise "+
		"cluster.election_timeout (now %s) to four times their longest pause, and restart one node at a time.", l.Config.Cluster.ElectionTimeout)
	report(api.Problem{
		Subject: "cluster", Action: l.restartFirst("cluster.election_timeout", action),
		Text:   "Leader elections are frequent, and each one delays writes",
		Detail: fmt.Sprintf("%d elections in the last %s", l.Elections, humanize.Seconds(ElectionsWindow.Seconds())),
	})
}
