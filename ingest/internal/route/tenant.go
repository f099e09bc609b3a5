package route

import (
	"context"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/commit"
)

// HeaderPair stands for VictoriaMetrics' two tenant headers in the state. Its tenants are named ACCOUNT:PROJECT. It needs
// fsm.Level5.
const HeaderPair = "Accountid:Projectid"

// TenantState is what a State needs for other tenant headers than X-Scope-OrgID. *fsm.FSM has it.
type TenantState interface {
	FeatureLevel() uint64
	TenantHeaders(tenant string) []string
}

// TenantStateOf returns nil unless the state can tell the destinations in which header a tenant was named.
func TenantStateOf(s State) TenantState {
	if state, isAble := s.(TenantState); isAble && state.FeatureLevel() >= fsm.Level4 {
		return state
	}
	return nil
}

// commitTenantHeaders makes sure that the state has the request's tenant headers, before any of its samples is taken.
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
	for range rq.TenantHeaders { // the first command for a new tenant takes its usual header away, which may be needed too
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
