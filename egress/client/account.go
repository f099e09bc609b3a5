package client

import (
	"cmp"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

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
