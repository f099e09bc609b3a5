package client

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/highlander-io/highlander/internal/compact"
	"github.com/highlander-io/highlander/internal/wire"
)

// messages holds buffers for decompressed requests, which take about a megabyte each.
var messages = sync.Pool{New: func() any { return new([]byte) }}

// sendPreferringCompact sends a remote write 1.0 request in the compact encoding if the destination supports it.
func (c *Client) sendPreferringCompact(ctx context.Context, r Request) Answer {
	buffer := messages.Get().(*[]byte)
	defer messages.Put(buffer)
	message, err := wire.Decompress(*buffer, r.Body, compact.MessageBytesMax)
	if err != nil {
		return c.sendPlain(ctx, r)
	}
	*buffer = message
	wasOn := c.compact.isOn()
	if c.compact.takeCheck() {
		if a := c.checkCompact(ctx, r); a.Status == 0 && wasOn == c.compact.isOn() {
			return a // the destination cannot be reached
		}
	}
	switch {
	case c.compact.isOn():
		return c.sendCompact(ctx, r, message)
	case wasOn:
		return fallback
	}
	// A highlander recognizes a retry by its Snappy block, so send the block that it makes of a compact body.
	r.Body = wire.Compress(nil, message)
	a := c.sendPlain(ctx, r)
	c.compact.recordPlain(a)
	return a
}

// fallback ends the attempt that finds the compact encoding unusable. With Snappy, the request may be 25 times as
// large, so the caller must be able to divide it before it is sent again.
var fallback = Answer{Outcome: Retry, Text: "falling back to Snappy", IsWithheld: true, EndsCompact: true}

// checkCompact tests the encoding with empty requests, and returns the last answer. If an empty request passes with
// Snappy but fails in the compact encoding, neither the link nor the size can be the cause.
func (c *Client) checkCompact(ctx context.Context, like Request) (a Answer) {
	empty := Request{Tenant: like.Tenant, Protocol: wire.V1, Compact: true, Patience: like.Patience}
	empty.OnSilence = like.OnSilence
	encoded, err := compact.NewSession(0).Encode(nil)
	if err != nil {
		return Answer{Outcome: Retry, Text: errorText(err)}
	}
	for range 2 { // a bad link may break one attempt by chance
		a = c.sendOnce(ctx, empty, wire.Compress(nil, nil), "snappy")
		c.compact.recordPlain(a)
		if a.Outcome != Delivered || !supportsCompact(a) {
			return a
		}
		a = c.sendOnce(ctx, empty, encoded.Body, compact.ContentEncoding)
		if isDecoded(a) {
			c.compact.turnOn()
			return a
		}
		if rejectsCompact(a) {
			break
		}
		if !mayRejectCompact(a) {
			return a
		}
	}
	c.compact.recordRejected(a)
	return a
}

// sendCompact makes one attempt, and a second one with all labels if the destination has lost its dictionary.
func (c *Client) sendCompact(ctx context.Context, r Request, message []byte) (a Answer) {
	session := c.compact.sessionOf(r.Tenant)
	for _, encode := range []func([]byte) (*compact.Encoded, error){session.Encode, session.EncodeWithLabels} {
		encoded, err := encode(message)
		if err != nil {
			return c.sendPlain(ctx, r)
		}
		a = c.sendOnce(ctx, r, encoded.Body, compact.ContentEncoding)
		if a.compactResult == compact.Decoded {
			session.Acknowledge(encoded)
		}
		if isDecoded(a) {
			c.compact.recordDecoded(a.compactResult == compact.DecodedFull, encoded.IsOverLimit)
			a.EndsCompact = !c.compact.isOn() // a concurrent request has ended it
			return a
		}
		if a.Status != http.StatusPreconditionFailed {
			break
		}
		session.Restart(encoded)
	}
	if rejectsCompact(a) {
		c.compact.recordRejected(a)
		return fallback
	}
	if mayRejectCompact(a) {
		c.compact.recordDoubt()
	}
	return a
}

func supportsCompact(a Answer) bool { return a.Highlander.Has(compact.Capability) }

// isDecoded reports whether a highlander has restored the message. Only then is the answer about its samples.
func isDecoded(a Answer) bool {
	return a.compactResult == compact.Decoded || a.compactResult == compact.DecodedFull
}

// rejectsCompact reports whether the answer to a compact body that was not decoded rules out the encoding. That
// includes a 2xx, which must not count as a delivery.
func rejectsCompact(a Answer) bool {
	switch a.Status {
	case http.StatusBadRequest, http.StatusPreconditionFailed, http.StatusUnsupportedMediaType:
		return true
	}
	return a.Outcome == Delivered || a.Outcome == Refused
}

// mayRejectCompact reports whether a failure could come from a proxy that objects to the encoding, for example with
// 403 or a reset. More often it is an outage, after which Snappy would only slow down the recovery.
func mayRejectCompact(a Answer) bool {
	return !supportsCompact(a) && !a.IsWithheld && a.Outcome != Cancelled
}

// CompactState reports whether requests with Request.Compact are sent in the compact encoding. The note says why they
// are not, or which limit reduces the saving. Before the first response, isOn is false and the note is empty.
func (c *Client) CompactState() (isOn bool, note string) { return c.compact.describe() }

// ResetCompact frees the sessions of the compact encoding, and forgets whether the destination supports it.
func (c *Client) ResetCompact() { c.compact.reset() }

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
