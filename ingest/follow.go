package ingest

import (
	"context"

	"github.com/highlander-io/highlander/ingest/internal/warm"
)

// newKeeper returns the Keeper that prepares the series tables for fills while this node is a follower. If the state
// lacks the methods of warm.State, the Keeper does nothing.
func (h *Handler) newKeeper() *warm.Keeper {
	state, _ := h.state.(warm.State)
	return warm.New(warm.Deps{State: state, Log: h.entries, Now: h.now, Options: func() *warm.Options { return &h.options.Load().warming }})
}

// Follow keeps the series tables of large pairs up to date until ctx is done, so that their writes resume quickly if
// this node is elected. It pauses while Lead runs. Without Follow, a new leader builds all tables from the log.
func (h *Handler) Follow(ctx context.Context) error {
	h.warm.Run(ctx)
	return nil
}

// IsWarm reports whether Follow has tables and all of them are up to date.
func (h *Handler) IsWarm() bool { return h.warm.IsWarm() }
