package client

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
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

// accountInPath matches the account and the optional project in the write URL of a VictoriaMetrics cluster.
var accountInPath = regexp.MustCompile(`/insert/(\d+)(?::(\d+))?/`)

// overriddenMemory is how long an overridden header is reported after the last request that had it.
const overriddenMemory = 10 * time.Minute

// urlAccount detects tenant headers that a VictoriaMetrics cluster ignores, because the URL names another tenant.
type urlAccount struct {
	account, project string // empty if the URL has no account
	last             atomic.Pointer[overriddenHeader]
}

type overriddenHeader struct {
	line string
	at   time.Time
}

func (u *urlAccount) readPath(path string) {
	if m := accountInPath.FindStringSubmatch(path); m != nil {
		u.account, u.project = m[1], cmp.Or(m[2], "0")
	}
}

func (u *urlAccount) compare(header http.Header) {
	if u.account == "" {
		return
	}
	for _, part := range [...]struct{ name, inURL string }{{"AccountID", u.account}, {"ProjectID", u.project}} {
		if sent := header.Get(part.name); sent != "" && strings.TrimLeft(sent, "0") != strings.TrimLeft(part.inURL, "0") {
			u.last.Store(&overriddenHeader{part.name + ": " + sent, time.Now()})
			return
		}
	}
}

// OverriddenTenant returns a recently sent header, such as "AccountID: 7", that differs from the account in the
// destination's URL. It is empty if there was none.
func (c *Client) OverriddenTenant() string {
	if last := c.account.last.Load(); last != nil && time.Since(last.at) < overriddenMemory {
		return last.line
	}
	return ""
}
