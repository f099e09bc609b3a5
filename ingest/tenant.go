package ingest

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/fsm"
)

// tenantState is what a State needs for other tenant headers than X-Scope-OrgID. *fsm.FSM has it.
type tenantState interface {
	FeatureLevel() uint64
	TenantHeaders(tenant string) []string
}

// VictoriaMetrics names a tenant with two headers together. A missing one means 0.
const (
	headerAccount = "Accountid"
	headerProject = "Projectid"
	// headerPair stands for both in the state. Its tenants are named ACCOUNT:PROJECT. It needs fsm.Level5.
	headerPair = headerAccount + ":" + headerProject
)

// tenantState returns nil unless the state can tell the destinations in which header a tenant was named.
func (h *Handler) tenantState() tenantState {
	if state, isAble := h.state.(tenantState); isAble && state.FeatureLevel() >= fsm.Level4 {
		return state
	}
	return nil
}

func isHalfOfPair(header string) bool { return header == headerAccount || header == headerProject }

// namesTenant says whether a header is read for the tenant. Either half of the pair brings the other one along.
func (o *Options) namesTenant(header string) bool {
	if isHalfOfPair(header) {
		return slices.ContainsFunc(o.TenantHeaders, isHalfOfPair)
	}
	return slices.Contains(o.TenantHeaders, header)
}

// readTenant reads the tenant from the first tenant header that a request has. Such a header is ignored if it names
// another tenant, or if it could not go on to the destinations, which is so while state is nil.
func (rq *request) readTenant(r *http.Request, state tenantState) error {
	for _, listed := range rq.options.TenantHeaders {
		isUsable := state != nil || listed == headerTenant
		if isUsable && listed == headerProject && slices.Contains(rq.options.TenantHeaders, headerAccount) {
			continue // it is read with the account
		}
		tenant, header, err := readTenantHeader(r, listed, state)
		switch first := rq.from.Group.Tenant; {
		case err != nil && isUsable && first == "":
			return err
		case err == nil && tenant == "":
		case !isUsable:
			rq.ignored = append(rq.ignored, Ignored{Name: listed, Reason: IgnoredBelowLevel})
		case first == "" || tenant == first:
			rq.from.Group.Tenant = tenant
			rq.tenantHeaders = append(rq.tenantHeaders, header)
		case state != nil && slices.Contains(state.TenantHeaders(first), listed):
			return fmt.Errorf("%s: expected %q as in %s, because the storage gets that tenant in both headers; got %q",
				listed, first, rq.tenantHeaders[0], tenant)
		default:
			rq.ignored = append(rq.ignored, Ignored{Name: listed, Reason: IgnoredOtherTenant})
		}
	}
	return nil
}

// readTenantHeader returns the tenant that a listed header names, if any, and the header in which it goes on.
func readTenantHeader(r *http.Request, listed string, state tenantState) (tenant, header string, err error) {
	if state != nil && isHalfOfPair(listed) {
		return readPair(r, listed, state)
	}
	tenant, err = readParameterOrHeader(r, "", listed)
	return tenant, listed, err
}

// readPair is readTenantHeader for one half of the pair. That half alone names the tenant if the storage then gets what
// the sender has said. So tenants keep the names that they had before headerPair.
func readPair(r *http.Request, listed string, state tenantState) (tenant, header string, err error) {
	account, accountErr := readParameterOrHeader(r, "", headerAccount)
	project, projectErr := readParameterOrHeader(r, "", headerProject)
	if err = cmp.Or(accountErr, projectErr); err != nil || account == "" && project == "" {
		return "", "", err
	}
	account = cmp.Or(account, "0")
	project = cmp.Or(project, "0")
	own, other, otherHeader := account, project, headerProject
	if listed == headerProject {
		own, other, otherHeader = project, account, headerAccount
	}
	known := state.TenantHeaders(own)
	isAlone := !slices.Contains(known, otherHeader)
	if isAlone && other == "0" {
		return own, listed, nil
	}
	if !isAlone && slices.Contains(known, listed) && other == own { // release 1.3.0 noted both halves for such a tenant
		return own, listed, nil
	}
	if strings.Contains(account, ":") {
		return "", "", fmt.Errorf("%s: expected an account without a colon, got %q", headerAccount, account)
	}
	tenant = account + ":" + project
	if err = checkName(tenant); err != nil {
		return "", "", fmt.Errorf("%s: %w", headerPair, err)
	}
	return tenant, headerPair, nil
}

// commitTenantHeaders makes sure that the state has the request's tenant headers, before any of its samples is taken.
func (l *leadership) commitTenantHeaders(ctx context.Context, rq *request) error {
	state, tenant := l.tenantState(), rq.from.Group.Tenant
	if len(rq.tenantHeaders) == 0 || state == nil {
		return nil
	}
	if slices.Contains(rq.tenantHeaders, headerPair) && state.FeatureLevel() < fsm.Level5 {
		rq.ignored = []Ignored{{Name: headerPair, Reason: IgnoredBelowLevel}}
		l.ignored.note(rq, l.now())
		return fmt.Errorf("the tenant %s needs feature level 5: upgrade all nodes, and remove cluster.max_feature_level", tenant)
	}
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
