package client

import (
	"context"
	"net/http"
	"sync"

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
