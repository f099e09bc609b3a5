package admin

import (
	"fmt"
	"net/http"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
)

// serveSourceHistory responds with the switchovers of one group, which the status document has too.
func (h *adminHandler) serveSourceHistory(w http.ResponseWriter, r *http.Request) {
	tenant, name := r.URL.Query().Get("tenant"), r.URL.Query().Get("group")
	for _, g := range h.deps.Reporter.Status(r.Context()).Groups {
		if g.Tenant == tenant && g.Name == name {
			api.Respond(w, http.StatusOK, g.Switchovers)
			return
		}
	}
	respondError(w, fmt.Errorf("%w group %q", fsm.ErrUnknown, name))
}
