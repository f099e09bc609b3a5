package route

import (
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// CheckAccess returns an error if the client may not write to a group. If the group has no name, only its tenant is
// checked.
func (e *Envelope) CheckAccess(id fsm.GroupID) error {
	return e.checkPermission(&tracker.Request{Group: id, Source: id.Name}) // any source makes it check the group
}
