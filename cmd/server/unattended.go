package server

import (
	"context"

	"github.com/highlander-io/highlander/cmd/internal/node/unattended"
	"github.com/highlander-io/highlander/cmd/internal/proof"
	"github.com/highlander-io/highlander/fsm"
)

func (o *Options) child() unattended.Child {
	return unattended.Child{Binary: o.Binary, Socket: AdminSocket(o.Config.Storage.Path)}
}

// runner returns the part that runs verify and refill while this node leads.
func (s *Server) runner() *unattended.Runner {
	return &unattended.Runner{
		Facts: s.reporter.Unattended, Command: s.options.child().Run, Logger: s.logger,
		Config: s.Config, Proofs: proof.Keeper{State: s.state, Commit: s.proposer().commit},
		CommitAttempts: func(ctx context.Context, a *fsm.GapAttempts) error { return s.proposer().commit(ctx, a) },
	}
}
