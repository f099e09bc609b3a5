package ingest

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// A sender that has changed only the host in its URL may still say things that its storage obeyed. highlander does not
// pass them on, so it reports them.

// Ignored is a header or URL parameter that means something to a storage, and that highlander does not obey.
type Ignored struct {
	Name        string
	IsParameter bool
	Reason      string      // one of the constants below
	Group       fsm.GroupID // of the last request that had it
	Host        string      // that has sent this request
	Last        time.Time
}

// Values of Ignored.Reason.
const (
	IgnoredForStorage  = "for_storage"  // only a storage understands it
	IgnoredUnknown     = "unknown"      // it looks like one of highlander's own, but is none
	IgnoredNotListed   = "not_listed"   // it names a tenant, and is not among Options.TenantHeaders
	IgnoredOtherTenant = "other_tenant" // an earlier one of Options.TenantHeaders names another tenant
	IgnoredBelowLevel  = "below_level"  // it names a tenant, which needs a higher feature level
)

const (
	ignoredMemory = 10 * time.Minute // for how long after its last request something is reported
	ignoredMax    = 32
)

// whyHeaderIsIgnored returns an Ignored.Reason, or nothing for a header that is obeyed, or that changes nothing at a storage.
func (o *Options) whyHeaderIsIgnored(name string) string {
	switch name {
	case "Content-Type", "Content-Encoding", "Content-Length", "User-Agent", "X-Prometheus-Remote-Write-Version",
		headerGroup, headerSource, headerWeight, headerClient:
		return ""
	}
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	switch {
	case o.namesTenant(name):
		return ""
	case name == headerTenant, name == "Thanos-Tenant", isHalfOfPair(name):
		if o.IgnoreTenant {
			return ""
		}
		return IgnoredNotListed
	case hasPrefix("X-Highlander-"):
		return IgnoredUnknown
	case hasPrefix("Thanos-"), hasPrefix("X-Mimir-"), hasPrefix("X-Cortex-"), hasPrefix("X-Prometheus-Ha-"):
		return IgnoredForStorage
	}
	return ""
}

// whyParameterIsIgnored is whyHeaderIsIgnored for a URL parameter.
func whyParameterIsIgnored(name string) string {
	switch name {
	case paramGroup, paramSource, paramWeight:
		return ""
	case "extra_label", "extra_label[]", "db", "rp": // VictoriaMetrics and InfluxDB
		return IgnoredForStorage
	}
	if strings.HasPrefix(strings.ToLower(name), "highlander") {
		return IgnoredUnknown
	}
	return ""
}

// findIgnored lists what a request says in vain.
func (rq *request) findIgnored(r *http.Request) {
	for name := range r.Header {
		if reason := rq.options.whyHeaderIsIgnored(name); reason != "" && len(rq.ignored) < ignoredMax {
			rq.ignored = append(rq.ignored, Ignored{Name: name, Reason: reason})
		}
	}
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		name, _, _ := strings.Cut(pair, "=")
		if plain, err := url.QueryUnescape(name); err == nil {
			name = plain
		}
		if reason := whyParameterIsIgnored(name); reason != "" && len(rq.ignored) < ignoredMax {
			rq.ignored = append(rq.ignored, Ignored{Name: name, IsParameter: true, Reason: reason})
		}
	}
}

// recentlyIgnored is what the leader has ignored within ignoredMemory.
type recentlyIgnored struct {
	mu     sync.Mutex
	byName map[string]Ignored
}

func (m *recentlyIgnored) note(rq *request, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expire(now)
	for _, item := range rq.ignored {
		item.Name = strings.Clone(item.Name[:min(len(item.Name), 64)])
		item.Group, item.Host, item.Last = rq.from.Group, rq.client.host, now
		if _, isKnown := m.byName[item.Name]; isKnown || len(m.byName) < ignoredMax {
			m.byName[item.Name] = item
		}
	}
}

func (m *recentlyIgnored) expire(now time.Time) {
	maps.DeleteFunc(m.byName, func(_ string, item Ignored) bool { return now.Sub(item.Last) > ignoredMemory })
}

// RecentlyIgnored lists the headers and URL parameters that this node has lately ignored as the leader, by name.
func (h *Handler) RecentlyIgnored() []Ignored {
	l := h.leadership.Load()
	if l == nil {
		return nil
	}
	l.ignored.mu.Lock()
	defer l.ignored.mu.Unlock()
	l.ignored.expire(h.now())
	return slices.SortedFunc(maps.Values(l.ignored.byName), func(a, b Ignored) int { return cmp.Compare(a.Name, b.Name) })
}
