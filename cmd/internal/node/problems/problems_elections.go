package problems

import (
	"fmt"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/text"
)

// ElectionsWindow is the time over which elections are counted.
const ElectionsWindow = 15 * time.Minute

// frequentElections is the number of elections that counts as a problem. A cluster start and a failed machine together
// cause fewer, even with a split vote each.
const frequentElections = 6

func findElectionsFrequent(l *Observation, report func(api.Problem)) {
	if l.Elections < frequentElections {
		return
	}
	report(api.Problem{
		Subject: "cluster",
		Text:    "The cluster elects a leader again and again, and writes wait each time",
		Detail:  fmt.Sprintf("%d elections in the last %s", l.Elections, text.Seconds(ElectionsWindow.Seconds())),
		Action: fmt.Sprintf("Look for a lack of CPU, and for a bad network between the nodes. On busy machines, raise "+
			"cluster.election_timeout (now %s) to four times their longest pause, and restart one node at a time.", l.Config.Cluster.ElectionTimeout),
	})
}
