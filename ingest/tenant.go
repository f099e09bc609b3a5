package ingest

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// tenantState is what a State needs for other tenant headers than X-Scope-OrgID. *fsm.FSM has it.
type tenantState interface {
	FeatureLevel() uint64
	TenantHeaders(tenant string) []string
}

// keepsTenantHeaders says whether the state can tell the destinations in which header a tenant was named.
func (h *Handler) keepsTenantHeaders() bool {
	state, isAble := h.state.(tenantState)
	return isAble && state.FeatureLevel() >= fsm.Level4
}

// readTenant reads the tenant from the first tenant header that a request has. Such a header is ignored if it names
// another tenant, or if it could not go on to the destinations.
func (rq *request) readTenant(r *http.Request, keepsHeaders bool) error {
	for i, header := range rq.options.TenantHeaders {
		isUsable := keepsHeaders || header == headerTenant
		tenant, err := readParameterOrHeader(r, "", header)
		switch isFirst := rq.from.Group.Tenant == ""; {
		case err != nil && isUsable && isFirst:
			return err
		case err == nil && tenant == "":
		case isUsable && isFirst:
			rq.from.Group.Tenant, rq.tenantHeaders = tenant, rq.options.TenantHeaders[i:i+1:i+1]
		case isUsable && tenant == rq.from.Group.Tenant:
			rq.tenantHeaders = append(rq.tenantHeaders, header)
		case isUsable:
			rq.ignored = append(rq.ignored, Ignored{Name: header, Reason: IgnoredOtherTenant})
		default:
			rq.ignored = append(rq.ignored, Ignored{Name: header, Reason: IgnoredBelowLevel})
		}
	}
	return nil
}

// commitTenantHeaders makes sure that the state has the request's tenant headers, before any of its samples is taken.
func (l *leadership) commitTenantHeaders(ctx context.Context, rq *request) error {
	if len(rq.tenantHeaders) == 0 || !l.keepsTenantHeaders() {
		return nil
	}
	state, _ := l.state.(tenantState)
	tenant := rq.from.Group.Tenant
	isMissing := func(header string) bool { return !slices.Contains(state.TenantHeaders(tenant), header) }
	for range rq.tenantHeaders { // the first command for a new tenant takes its usual header away, which may be needed too
		i := slices.IndexFunc(rq.tenantHeaders, isMissing)
		if i < 0 {
			break
		}
		err := l.commitCommand(ctx, &fsm.TenantOp{Tenant: tenant, Header: rq.tenantHeaders[i], Time: l.now().UnixMilli()})
		if err != nil {
			return fmt.Errorf("the header of the tenant is not committed, try again: %w", err)
		}
	}
	return nil
}
