package admin

import (
	"context"
	"net/http"
	"time"

	"github.com/highlander-io/highlander/api"
)

// centralTimeout allows for a slow link, and for the central highlander's search of its log.
const centralTimeout = 15 * time.Second

// serveCentralBacklog asks a destination on behalf of verify and refill, which do not have its credentials.
func (h *adminHandler) serveCentralBacklog(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	d, err := h.findDestination(query.Get("destination"))
	if err == nil && !h.deps.Ingest.Leads() {
		err = api.ErrNoLeader
	}
	if err != nil {
		respondError(w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), centralTimeout)
	defer cancel()
	periods := h.deps.Egress.CentralBacklog(ctx, d.Name, query.Get("tenant"))
	api.Respond(w, http.StatusOK, api.CentralBacklog{Periods: periods})
}
