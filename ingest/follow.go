package ingest

import (
	"context"

	"github.com/highlander-io/highlander/ingest/internal/warm"
)

func (h *Handler) newKeeper() *warm.Keeper {
	state, _ := h.state.(warm.State)
	return warm.New(warm.Deps{State: state, Log: h.entries, Now: h.now, Options: func() *warm.Options { return &h.options.Load().warming }})
}

// Follow keeps the tables of large pairs up to date until ctx ends, so that their writes go on soon after this node is
// elected. It rests while Lead runs. Without it, a new leader builds all tables from the log.
func (h *Handler) Follow(ctx context.Context) error {
	h.warm.Run(ctx)
	return nil
}

// IsWarm says whether Follow has tables, and they are up to date.
func (h *Handler) IsWarm() bool { return h.warm.IsWarm() }
