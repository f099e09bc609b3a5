package client

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/highlander-io/highlander/internal/compact"
)

// compactPauses are the waits before the encoding is tested again, after successive rejections. The last one keeps
// the tests from costing much on a metered link, if a proxy always rejects the encoding.
var compactPauses = [...]time.Duration{10 * time.Second, 20 * time.Second, 6 * time.Minute}

const (
	rejectionMemory  = 15 * time.Minute // without a rejection for this long, the pauses start over
	limitMemory      = 5 * time.Minute  // how long a limit that was reached is reported
	doubtsUntilCheck = 3
)

// compactSupport tracks whether the compact encoding works for a destination, and holds the session of each tenant.
//
//	untested ─ check ─▶ on ─ rejected, or a failed check after doubts ─▶ off ─ advertised, pause, check ─▶ on
type compactSupport struct {
	mu sync.Mutex
	compactFacts
}

type compactFacts struct {
	on           bool
	whyOff       string // empty while on or untested
	isAdvertised bool
	doubts       int // consecutive failures that the encoding may have caused
	rejections   int
	rejectedAt   time.Time
	checkAt      time.Time

	limit     string
	limitedAt time.Time

	sessions map[string]*tenantSession
	sweptAt  time.Time
}

type tenantSession struct {
	*compact.Session
	lastUsed time.Time
}

func (s *compactSupport) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.compactFacts = compactFacts{}
}

func (s *compactSupport) isOn() bool {
	isOn, _ := s.describe()
	return isOn
}

func (s *compactSupport) describe() (isOn bool, note string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.on && time.Since(s.limitedAt) < limitMemory {
		return true, s.limit
	}
	return s.on, s.whyOff
}

// takeCheck reports whether the caller should test the encoding now, and if so postpones the next test.
func (s *compactSupport) takeCheck() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.on && s.doubts < doubtsUntilCheck:
		return false
	case s.whyOff != "" && (!s.isAdvertised || time.Now().Before(s.checkAt)):
		return false
	}
	s.doubts = 0
	s.checkAt = time.Now().Add(compactPauses[0])
	return true
}

func (s *compactSupport) turnOn() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.on = true
	s.whyOff = ""
}

// recordPlain learns from the answer to a request that was not compact.
func (s *compactSupport) recordPlain(a Answer) {
	if a.Outcome != Delivered { // a proxy may have responded
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isAdvertised = supportsCompact(a)
	if !s.isAdvertised {
		s.on = false
		s.whyOff = "the destination is not highlander 1.9.0 or later, or a proxy removes its X-Highlander header"
	}
}

func (s *compactSupport) recordRejected(a Answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.on = false
	switch {
	case a.Status == http.StatusUnsupportedMediaType && supportsCompact(a):
		s.whyOff = "the destination's leader is not upgraded yet, or a proxy changes the Content-Encoding header"
		s.checkAt = time.Now().Add(compactPauses[0]) // an upgraded node does not report these rejections
		return
	case a.Outcome == Delivered:
		s.whyOff = "a response did not confirm the decoding; a proxy may remove the " + compact.Header + " header"
	default:
		s.whyOff = "a proxy or an older node rejects or changes compact requests: " + a.String()
	}
	switch since := time.Since(s.rejectedAt); {
	case since >= rejectionMemory:
		s.rejections = 0
	case since >= compactPauses[0]: // concurrent requests count once
		s.rejections = min(s.rejections+1, len(compactPauses)-1)
	}
	s.rejectedAt = time.Now()
	s.checkAt = s.rejectedAt.Add(compactPauses[s.rejections])
}

func (s *compactSupport) recordDoubt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.doubts++
}

func (s *compactSupport) recordDecoded(isFull, isOverLimit bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.doubts = 0
	switch {
	case isFull:
		s.limit = "the destination's memory for dictionaries is full; raise its web.max_body_bytes"
	case isOverLimit:
		s.limit = fmt.Sprintf("a tenant has more than %d series", compact.SeriesMax)
	default:
		return
	}
	s.limitedAt = time.Now()
}

// sessionOf returns a tenant's session. It also frees the sessions that the destination has forgotten by now.
func (s *compactSupport) sessionOf(tenant string) *compact.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Sub(s.sweptAt) >= time.Minute {
		maps.DeleteFunc(s.sessions, func(_ string, t *tenantSession) bool { return now.Sub(t.lastUsed) > compact.IdleMax })
		s.sweptAt = now
	}
	if s.sessions == nil {
		s.sessions = map[string]*tenantSession{}
	}
	if s.sessions[tenant] == nil {
		s.sessions[tenant] = &tenantSession{Session: compact.NewSession(rand.Uint64())}
	}
	s.sessions[tenant].lastUsed = now
	return s.sessions[tenant].Session
}
