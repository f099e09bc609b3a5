package api

import (
	"fmt"
	"time"

	"github.com/highlander-io/highlander/internal/humanize"
)

// Overtaken is the part of a backlog that new samples have overtaken, with newest_first.
type Overtaken struct {
	Samples uint64 `json:"samples"`
	// From and To enclose the period that is entirely or partly missing from the storage.
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// FreshSeconds is how far the storage is behind with the samples that came after that period.
	FreshSeconds float64 `json:"fresh_seconds"`
	// DoneInSeconds is how long sending these samples will take at the measured speed. It is absent if that is unknown.
	DoneInSeconds float64 `json:"done_in_seconds,omitzero"`
}

// NewestFirstText describes the effect of newest_first, the setting that sends new samples before the backlog. It says
// how fresh the storage is and which period is still missing, and why the setting currently has no effect, if so. It is
// empty if there is nothing to report.
func (d DestinationStatus) NewestFirstText() (sentences string) {
	if o := d.Overtaken; o != nil {
		const layout = "Jan 2 15:04"
		sentences = fmt.Sprintf("New samples are sent first, and are %s behind. The storage is still missing %s from %s to %s UTC",
			humanize.Seconds(max(o.FreshSeconds, 1)), humanize.Count(o.Samples, "sample"), o.From.UTC().Format(layout), o.To.UTC().Format(layout))
		if o.DoneInSeconds > 0 {
			sentences += ", which will take about " + humanize.Seconds(o.DoneInSeconds) + " to send"
		}
		sentences += "."
	}
	if d.InOrderBecause == "" {
		return sentences
	}
	if sentences != "" {
		sentences += " "
	}
	return sentences + "Delivery stays in order despite newest_first: " + d.InOrderBecause + "."
}
