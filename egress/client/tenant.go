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

// setTenant sets the tenant headers of a request, unless the options already give the tenant header a fixed value
// (c.tenanted). It never overwrites a header that the options set (c.secrets.headers). A tenant such as "1:2" may be
// spread over two headers, such as VictoriaMetrics' AccountID and ProjectID, whose names headersOfTenant joins with a
// colon.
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

// headersOfTenant returns the names of the headers in which a tenant is sent: TenantHeader if it is set, or else the
// headers that the tenant's senders use (SendersHeaders), or else X-Scope-OrgID. Headers that identify a tenant
// together are one element, with their names joined by a colon. If TenantHeader belongs to such a set, the whole set is
// returned.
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
