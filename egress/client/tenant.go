package client

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
)

// tenantHeader returns the header in which the options themselves may name the tenant of all requests.
func (o *Options) tenantHeader() string {
	return http.CanonicalHeaderKey(cmp.Or(o.TenantHeader, headerTenant))
}

// setTenant names the tenant of a request. A header of the options keeps its value.
func (c *Client) setTenant(header http.Header, tenant string) {
	if tenant == "" || c.tenanted {
		return
	}
	for _, joined := range c.options.headersOfTenant(tenant) {
		names := strings.Split(joined, ":")
		for i, value := range strings.SplitN(tenant, ":", len(names)) {
			if !c.secrets.headers[names[i]] {
				header.Set(names[i], value)
			}
		}
	}
}

// headersOfTenant returns the headers for a tenant. Headers that name it only together are joined by a colon, and so
// are their values in the tenant's name. If TenantHeader is one of those, the others come along.
func (o *Options) headersOfTenant(tenant string) []string {
	if o.SendersHeaders == nil {
		return []string{o.tenantHeader()}
	}
	senders := o.SendersHeaders(tenant)
	if o.TenantHeader == "" {
		return senders
	}
	for _, joined := range senders {
		if slices.Contains(strings.Split(joined, ":"), o.tenantHeader()) {
			return []string{joined}
		}
	}
	return []string{o.tenantHeader()}
}
