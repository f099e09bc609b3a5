package route

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// Ignored is a header or URL parameter that a storage would act on, but highlander ignores.
type Ignored struct {
	Name        string
	IsParameter bool
	Reason      string      // package ingest lists them
	Group       fsm.GroupID // of the last request that had it
	Host        string      // that has sent this request
	Last        time.Time
}

// IgnoredMax is how many names are remembered.
const IgnoredMax = 32

// ignoredMemory is how long an ignored name is reported after the last request that had it.
const ignoredMemory = 10 * time.Minute

// recentlyIgnored is what the leader has ignored within ignoredMemory.
type recentlyIgnored struct {
	mu     sync.Mutex
	byName map[string]Ignored
}

// note remembers the headers and parameters that were ignored in a request, for the status. Clients choose the names,
// so their length and number are limited.
func (m *recentlyIgnored) note(rq *Request, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expire(now)
	for _, item := range rq.Ignored {
		item.Name = strings.Clone(item.Name[:min(len(item.Name), 64)])
		item.Group, item.Host, item.Last = rq.From.Group, rq.Host, now
		if _, isKnown := m.byName[item.Name]; isKnown || len(m.byName) < IgnoredMax {
			m.byName[item.Name] = item
		}
	}
}

// expire forgets the ignored headers and URL parameters that no request has had for ignoredMemory. The caller holds mu.
func (m *recentlyIgnored) expire(now time.Time) {
	maps.DeleteFunc(m.byName, func(_ string, item Ignored) bool { return now.Sub(item.Last) > ignoredMemory })
}

// RecentlyIgnored returns the headers and URL parameters that this leader has ignored within ignoredMemory, sorted by
// name.
func (r *Router) RecentlyIgnored() []Ignored {
	r.ignored.mu.Lock()
	defer r.ignored.mu.Unlock()
	r.ignored.expire(r.deps.Now())
	return slices.SortedFunc(maps.Values(r.ignored.byName), func(a, b Ignored) int { return cmp.Compare(a.Name, b.Name) })
}
