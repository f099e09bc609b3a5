package server

import (
	"context"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/autoverify"
)

// child returns what the node needs to start verify or refill as a child process that talks to its admin socket.
func (o *Options) child() autoverify.Child {
	return autoverify.Child{Binary: o.Binary, Socket: api.AdminSocket(o.Config.Storage.Path)}
}

// runner returns the part that runs two commands automatically while this node leads: verify, which compares a storage
// with the Prometheus servers, and refill, which restores missing samples from them. The Commit functions store the
// progress of refills in the replicated state, so that the next leader can continue.
func (s *Server) runner() *autoverify.Runner {
	return &autoverify.Runner{
		Facts: s.reporter.Unattended, Command: s.options.child().Run, Config: s.Config, Proofs: s.proofs(), Logger: s.logger,
		CommitDestinationAttempts: func(ctx context.Context, a *fsm.DestinationAttempts) error {
			return s.proposer().commit(ctx, a)
		},
	}
}

// proofs returns the keeper that stores the results of verify in the replicated state.
func (s *Server) proofs() proof.Keeper {
	return proof.Keeper{
		State:           s.state,
		TenantChangedAt: s.reporter.TenantChangedAt,
		Commit:          func(ctx context.Context, p *fsm.Proof) error { return s.commitAtBaseLevel(ctx, p) },
	}
}
