// Package deprecated serves the metrics and JSON fields of release 0.1.0 in addition to their successors, unless
// web.deprecated_names is false. It derives each from its successor, so no other package knows an old name.
package deprecated

import (
	"math"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
)

// AddToDocument fills the deprecated fields of a status document.
func AddToDocument(d *api.Document) {
	d.DeprecatedDocument = &api.DeprecatedDocument{}
	for _, p := range d.Problems {
		d.Warnings = append(d.Warnings, p.Text)
	}
	for i := range d.Groups {
		addToGroup(&d.Groups[i])
	}
	for i := range d.Destinations {
		s := &d.Destinations[i].Samples
		s.DeprecatedDestinationSamples = &api.DeprecatedDestinationSamples{RelabelDropped: s.Dropped["relabel"]}
	}
}

// addToGroup fills the deprecated fields of a group, and of its sources and switchovers, from their successors.
func addToGroup(g *api.GroupStatus) {
	g.DeprecatedGroup = &api.DeprecatedGroup{
		PinnedTo: g.Pinned, WatermarkMS: milliseconds(g.NewestSampleAt), History: g.Switchovers,
	}
	g.Samples.DeprecatedGroupSamples = &api.DeprecatedGroupSamples{Covered: g.Samples.Deduplicated}
	g.Standby.DeprecatedStandby = &api.DeprecatedStandby{
		Kept: g.Standby.Buffered, Used: g.Standby.Backfilled, KeptBytes: g.Standby.BufferedBytes,
	}
	for i := range g.Sources {
		s := &g.Sources[i]
		s.DeprecatedSource = &api.DeprecatedSource{NewestSampleMS: milliseconds(s.NewestSampleAt)}
		if !s.LastRequestAt.IsZero() {
			s.LastSeen = &s.LastRequestAt
		}
	}
	AddToSwitchovers(g.Switchovers)
}

// AddToSwitchovers fills the deprecated fields of switchovers.
func AddToSwitchovers(list []api.Switchover) {
	for i, s := range list {
		list[i].DeprecatedSwitchover = &api.DeprecatedSwitchover{
			BoundaryMS: milliseconds(s.BoundaryAt), KeptUsed: s.Backfilled, Fenced: s.Deduplicated,
			LargestGapMS: int64(math.Round(s.LargestGapSeconds * 1000)),
		}
	}
}

// AddToDeadLetter fills the deprecated fields of a dead letter.
func AddToDeadLetter(l *api.DeadLetter) {
	l.DeprecatedDeadLetter = &api.DeprecatedDeadLetter{Replaying: l.Retrying}
}

// milliseconds converts a time to Unix milliseconds, as 0.1.0 reported it. The zero time becomes 0.
func milliseconds(at time.Time) int64 {
	if at.IsZero() {
		return 0
	}
	return at.UnixMilli()
}
