package problems

import (
	"fmt"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// findSeriesMerged finds groups in which the replica label also tells series of one server apart.
func findSeriesMerged(l *Observation, report func(api.Problem)) {
	for group, merged := range l.MergedSeries {
		report(api.Problem{
			Subject: SubjectOf(group, ""), Effect: api.DataLost,
			Text: fmt.Sprintf("Source %s of %s sends several values of the replica label for one series: "+
				"highlander removes that label, so these series are merged and lose samples", humanize.Name(merged.Source), GroupText(group)),
			Detail: "The values include " + humanize.Names(merged.Values) + ".",
			Action: "If this server federates both servers of another pair, federate from only one of them. Otherwise an " +
				"exporter or a target probably has a label of that name. Use __replica__ as the replica label then, in " +
				"the servers' external_labels and in sources.labels, and remove the old name from both." + queueWarning,
		})
	}
}
