package ingest

import (
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
)

// DropOldest drops the oldest buffered request of a source.
func DropOldest(h *Handler, group fsm.GroupID, name string) {
	source := standby.Source{Group: group, Name: name}
	oldest, _ := h.standbys.OldestArrival(source)
	h.standbys.TakeBefore(source, oldest+1)
}
