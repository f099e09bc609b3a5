package problems

import (
	"fmt"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// findRepairLostSamples reports undelivered entries that the last repair of this node's log could not read. The problem
// lasts for a day, or until the operator acknowledges the loss or its gap is closed.
func findRepairLostSamples(l *Observation, report func(api.Problem)) {
	if !l.Loss.IsShown(l.Now) || l.isRepairGapResolved() {
		return
	}
	entries := humanize.Number(l.Loss.Entries) + humanize.VerbForm(int(l.Loss.Entries), " entry", " entries")
	report(api.Problem{
		Effect: api.DataLost, Subject: l.Self, Since: l.Loss.Repaired,
		Text:   fmt.Sprintf("The repair of %s could not save all of its backlog: samples are missing %s", l.Self, l.Loss.Period()),
		Detail: fmt.Sprintf("It could not read %s that had not been delivered yet. Nearly every entry holds samples.", entries),
		Action: fmt.Sprintf("The Prometheus servers may still have that period in their own databases. This problem clears "+
			"a day after the repair, or when you run on %s: `highlander wal acknowledge --storage.path %s`",
			l.Self, humanize.ShellWord(l.Config.Storage.Path)),
	})
}
