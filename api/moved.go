package api

import (
	"fmt"

	"github.com/highlander-io/highlander/internal/humanize"
)

// MovedSeries says that a destination's backlog has series that it drops now, and that other destinations have begun
// to keep.
type MovedSeries struct {
	Destination string   `json:"destination"`
	To          []string `json:"moved_to"`
}

// Text says where the waiting samples go, and how to prevent that. It is empty if no series has moved.
func (m MovedSeries) Text() string {
	if len(m.To) == 0 {
		return ""
	}
	return fmt.Sprintf("%s still delivers any waiting samples of series that have moved to %s. "+
		"To drop them instead, run `highlander destination skip --moved %s`.",
		humanize.Name(m.Destination), humanize.Names(m.To), humanize.Arguments(m.Destination))
}

// MovedText is MovedSeries.Text for this destination.
func (d DestinationStatus) MovedText() string { return MovedSeries{d.Name, d.MovedTo}.Text() }
