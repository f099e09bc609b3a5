package client

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
)

// tenantHeader returns the name of the configured tenant header, or the default name.
func (o *Options) tenantHeader() string {
	return http.CanonicalHeaderKey(cmp.Or(o.TenantHeader, headerTenant))
}

// setTenant sets the tenant headers of a request. It does not overwrite a header that is set in the options. If the
// options set the tenant header itself (c.tenanted), it sets none. A tenant such as "1:2" may be spread over several
// headers; see headersOfTenant.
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

// headersOfTenant returns the names of the headers that carry a tenant. If several headers identify the tenant
// together, their names are joined by a colon, as their values are in the tenant's name. If TenantHeader is one of such
// a set, the whole set is returned.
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
