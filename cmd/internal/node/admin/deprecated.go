package admin

import (
	"fmt"
	"net/http"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/node/deprecated"
	"github.com/highlander-io/highlander/fsm"
)

// serveSourceHistory serves a route of release 0.1.0: the switchovers of one group, which the status document has too.
func (h *adminHandler) serveSourceHistory(w http.ResponseWriter, r *http.Request) {
	tenant, name := r.URL.Query().Get("tenant"), r.URL.Query().Get("group")
	for _, g := range h.deps.Reporter.Status(r.Context()).Groups {
		if g.Tenant == tenant && g.Name == name {
			deprecated.AddToSwitchovers(g.Switchovers)
			api.Respond(w, http.StatusOK, g.Switchovers)
			return
		}
	}
	respondError(w, fmt.Errorf("%w group %q", fsm.ErrUnknown, name))
}

// withDeprecatedFields returns a dead letter with the fields of release 0.1.0, if the configuration wants them.
func (h *adminHandler) withDeprecatedFields(letter api.DeadLetter) api.DeadLetter {
	if h.deps.Config().Web.DeprecatedNames {
		deprecated.AddToDeadLetter(&letter)
	}
	return letter
}
