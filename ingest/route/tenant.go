package route

import (
	"context"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
)

// HeaderPair represents VictoriaMetrics' two tenant headers in the replicated state. Such tenants are named
// ACCOUNT:PROJECT.
const HeaderPair = "Accountid:Projectid"

// TenantState knows the headers in which the destinations get a tenant.
type TenantState interface {
	TenantHeaders(tenant string) []string
}

// commitTenantHeaders records the request's tenant headers in the state if they are new. It must run before any of the
// request's samples is accepted. The destinations send the tenant to the storage in the same headers.
func (r *Router) commitTenantHeaders(ctx context.Context, rq *Request) error {
	state, tenant := r.deps.State, rq.From.Group.Tenant
	isMissing := func(header string) bool { return !slices.Contains(state.TenantHeaders(tenant), header) }
	for range rq.TenantHeaders { // check again after each command: the first one for a new tenant removes its default header
		i := slices.IndexFunc(rq.TenantHeaders, isMissing)
		if i < 0 {
			break
		}
		err := commit.Command(ctx, r.deps.Log, &fsm.TenantOp{Tenant: tenant, Header: rq.TenantHeaders[i], Time: r.deps.Now().UnixMilli()})
		if err != nil {
			return fmt.Errorf("the header of the tenant is not committed, try again: %w", err)
		}
	}
	return nil
}
