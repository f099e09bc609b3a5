package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"github.com/highlander-io/highlander/api"
)

// catchUpTimeout bounds how long the response to a command waits for a follower that is behind.
const catchUpTimeout = 2 * time.Second

// catchUpWith waits until this follower has applied everything that is now in the leader's log. A follower lists gaps
// and dead letters from its own state, so it would otherwise show the state from before the command. The command has
// already succeeded, so a failure here only ends the wait.
func (h *adminHandler) catchUpWith(ctx context.Context, leader string, transport http.RoundTripper) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	address := url.URL{Scheme: "http", Host: leader, Path: "/v1/status"}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address.String(), http.NoBody)
	if err != nil {
		return
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return
	}
	defer response.Body.Close()
	var document api.Document
	if json.NewDecoder(response.Body).Decode(&document) != nil {
		return
	}
	for {
		changed := h.deps.State.Changed()
		if h.deps.State.Applied() >= document.Storage.LastIndex {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
