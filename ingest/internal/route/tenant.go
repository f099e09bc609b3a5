package route

import (
	"context"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/commit"
)

// HeaderPair represents VictoriaMetrics' two tenant headers in the replicated state. Such tenants are named
// ACCOUNT:PROJECT. It needs fsm.Level5.
const HeaderPair = "Accountid:Projectid"

// TenantState is what a State must implement to support tenant headers other than X-Scope-OrgID. *fsm.FSM implements
// it.
type TenantState interface {
	FeatureLevel() uint64
	TenantHeaders(tenant string) []string
}

// TenantStateOf returns s as a TenantState, or nil if s does not implement it or is below fsm.Level4. Tenant headers
// cannot be recorded for the destinations then.
func TenantStateOf(s State) TenantState {
	if state, isAble := s.(TenantState); isAble && state.FeatureLevel() >= fsm.Level4 {
		return state
	}
	return nil
}

// commitTenantHeaders records the request's tenant headers in the state if they are new. It must run before any of the
// request's samples is accepted. The destinations send the tenant to the storage in the same headers. A tenant that is
// named by HeaderPair gets an error until the cluster's feature level can record that.
func (r *Router) commitTenantHeaders(ctx context.Context, rq *Request) error {
	state, tenant := TenantStateOf(r.deps.State), rq.From.Group.Tenant
	if len(rq.TenantHeaders) == 0 || state == nil {
		return nil
	}
	if slices.Contains(rq.TenantHeaders, HeaderPair) && state.FeatureLevel() < fsm.Level5 {
		rq.Ignored = []Ignored{{Name: HeaderPair, Reason: IgnoredBelowLevel}}
		r.ignored.note(rq, r.deps.Now())
		return fmt.Errorf("the tenant %s needs feature level 5: upgrade all nodes, and remove cluster.max_feature_level", tenant)
	}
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
