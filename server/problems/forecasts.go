package problems

import (
	"fmt"
	"maps"
	"slices"

	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/disk"
)

// listForecasts returns a sentence for each size limit that a growing backlog will reach within disk.FullSoon: that of
// this node's log, and the max_backlog_bytes of each destination that reaches it even earlier. action is the advice for
// such a destination. It is empty if the log itself will be full, so that the caller's general advice applies. Nothing
// is returned until the forecast has held for disk.GrowthWindow, so that a short burst is not reported.
func (l *Observation) listForecasts() (sentences []string, action string) {
	if l.Disk.FillsSince.IsZero() || l.Now.Sub(l.Disk.FillsSince) < disk.GrowthWindow {
		return nil, ""
	}
	for _, name := range slices.Sorted(maps.Keys(l.Disk.TimeToLimit)) {
		seconds := l.Disk.TimeToLimit[name]
		isReached := seconds == 0 // a limit that is already reached has its own problem
		if !isReached && seconds < min(disk.FullSoon.Seconds(), l.Disk.TimeToFull) {
			sentences = append(sentences, fmt.Sprintf("The backlog of %s will reach its max_backlog_bytes in %s.", name, humanize.Seconds(seconds)))
			action = fmt.Sprintf("Fix the destination %s, or raise its max_backlog_bytes and reload.", name)
		}
	}
	if l.Disk.TimeToFull < disk.FullSoon.Seconds() {
		return slices.Insert(sentences, 0, fmt.Sprintf("It will be full in %s.", humanize.Seconds(l.Disk.TimeToFull))), ""
	}
	return sentences, action
}
