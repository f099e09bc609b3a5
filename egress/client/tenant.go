package client

import (
	"cmp"
	"net/http"
)

// tenantHeader returns the header in which the options themselves may name the tenant of all requests.
func (o *Options) tenantHeader() string {
	return http.CanonicalHeaderKey(cmp.Or(o.TenantHeader, headerTenant))
}

// setTenant names the tenant of a request. A header of the options keeps its value.
func (c *Client) setTenant(header http.Header, tenant string) {
	switch {
	case tenant == "" || c.tenanted:
	case c.options.TenantHeader != "" || c.options.SendersHeaders == nil:
		header.Set(c.options.tenantHeader(), tenant)
	default:
		for _, name := range c.options.SendersHeaders(tenant) {
			if !c.secrets.headers[name] {
				header.Set(name, tenant)
			}
		}
	}
}
