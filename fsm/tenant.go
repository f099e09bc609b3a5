package fsm

import (
	"fmt"
	"maps"
	"slices"
)

// UsualTenantHeader is X-Scope-OrgID in net/http's canonical form. It is the default for tenants that have no headers
// in the state.
const UsualTenantHeader = "X-Scope-Orgid"

// tenantHeadersMax is the most headers that are kept per tenant. Adding another drops the oldest.
const tenantHeadersMax = 8

// TenantOp records the header in which a sender names its tenant, so that destinations receive the tenant in that
// header too. It precedes the sender's first batch. It needs Level4.
type TenantOp struct {
	Tenant string `json:"tenant"`
	Header string `json:"header"`
	Time   int64  `json:"time"`
}

func (o *TenantOp) encodeOrDecode(c *codec) {
	c.names(&o.Tenant, &o.Header)
	c.require(o.Tenant != "" && o.Header != "", "no tenant or no header")
	c.ints(&o.Time)
}

// applyTo records an HTTP header in which a sender has named its tenant. Destinations receive the tenant in every
// recorded header, up to the last tenantHeadersMax. If too many tenants are known, it first forgets those that have no
// group any more.
func (o *TenantOp) applyTo(s *state, _ uint64) error {
	if s.featureLevel < Level4 {
		return needsLevel("the header of a tenant", Level4)
	}
	headers, isKnown := s.tenantHeaders[o.Tenant]
	if !isKnown {
		inUse := s.tenantsWithGroups()
		if len(s.tenantHeaders) >= GroupsMax {
			maps.DeleteFunc(s.tenantHeaders, func(tenant string, _ []string) bool { return !inUse[tenant] })
		}
		if len(s.tenantHeaders) >= GroupsMax {
			return fmt.Errorf("header of tenant %q: %w: %d tenants", o.Tenant, ErrLimit, GroupsMax)
		}
		if inUse[o.Tenant] { // its batches so far came with the usual header
			headers = []string{UsualTenantHeader}
		}
	}
	if !slices.Contains(headers, o.Header) { // readers keep the old list, so it must not change
		headers = slices.Concat(headers[max(0, len(headers)+1-tenantHeadersMax):], []string{o.Header})
	}
	if s.tenantHeaders == nil {
		s.tenantHeaders = map[string][]string{}
	}
	s.tenantHeaders[o.Tenant] = headers
	return nil
}

func (s *state) tenantsWithGroups() map[string]bool {
	tenants := map[string]bool{}
	for id := range s.groups.byID {
		tenants[id.Tenant] = true
	}
	return tenants
}

func encodeOrDecodeNames(names *[]string, c *codec) {
	codeList(c, names, func(name *string, c *codec) { c.names(name) })
}

var usualTenantHeaders = []string{UsualTenantHeader}

// TenantHeaders returns the headers in which senders have named a tenant. The caller must not change the list.
func (f *FSM) TenantHeaders(tenant string) []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if headers, isKnown := f.state.tenantHeaders[tenant]; isKnown {
		return headers
	}
	return usualTenantHeaders
}
