package doctor

import (
	"time"

	"github.com/highlander-io/highlander/api"
)

// sourcesKeep is how long a silent source may still have samples that it has not sent.
const sourcesKeep = 3 * time.Hour

// ageOfPendingSamples returns the age of the oldest samples that are still to be delivered, by their timestamps. They
// are in a destination's backlog, or still with a group's servers, which have yet to send everything after the group's
// newest sample. A silent group stops counting once that sample is sourcesKeep old. isKnown is false if the status is
// stale, or has a backlog without a timestamp.
func ageOfPendingSamples(doc *api.Document, now time.Time) (age time.Duration, isKnown bool) {
	isKnown = !doc.Stale
	for i := range doc.Destinations {
		backlog := &doc.Destinations[i].Backlog
		age = max(age, time.Duration(backlog.OldestSeconds*float64(time.Second)))
		if !backlog.OldestSampleAt.IsZero() {
			age = max(age, now.Sub(backlog.OldestSampleAt))
		} else if backlog.Samples > 0 {
			isKnown = false
		}
	}
	for i := range doc.Groups {
		g := &doc.Groups[i]
		behind := now.Sub(g.NewestSampleAt)
		isSending := len(g.SendingSources(now)) > 0
		if !g.NewestSampleAt.IsZero() && (isSending || behind < sourcesKeep) {
			age = max(age, behind)
		}
	}
	return age, isKnown
}
