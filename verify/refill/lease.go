package refill

import (
	"context"
	"sync"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/fetch"
)

// holdLease waits for the lease on the plans' groups, and renews it in the background until release is called. No other
// run can write old samples to these groups in the meantime.
func (c *cluster) holdLease(ctx context.Context, plans []*verify.Plan) (release func(), err error) {
	take := api.LeaseChange{Op: api.LeaseTake, Run: c.run}
	for _, plan := range plans {
		take.Groups = append(take.Groups, fsm.GroupID{Tenant: plan.Tenant, Name: plan.Group})
	}
	if err := post(ctx, c, api.LeasePath, take, &struct{}{}); err != nil {
		return nil, err
	}
	holding, stop := context.WithCancel(ctx)
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for fetch.Pause(holding, renewEvery) == nil {
			c.updateLease(holding, api.LeaseRenew)
		}
	})
	return func() {
		stop()
		renewals.Wait()
		c.updateLease(context.WithoutCancel(ctx), api.LeaseRelease)
	}, nil
}

const renewEvery = api.LeaseTerm / 5

// updateLease renews or releases the run's lease, as op says. It ignores errors: a lease that is not released expires,
// and without its lease a run's next batch is refused.
func (c *cluster) updateLease(ctx context.Context, op string) {
	ctx, cancel := context.WithTimeout(ctx, renewEvery)
	defer cancel()
	_ = post(ctx, c, api.LeasePath, api.LeaseChange{Op: op, Run: c.run}, &struct{}{})
}
