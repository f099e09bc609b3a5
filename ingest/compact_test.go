package ingest_test

import (
	"bytes"
	"net/http"
	"testing"
	"time"

	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/compact"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

var asCompact = set("Content-Encoding", compact.ContentEncoding)

func encodeCompact(s *compact.Session, block []byte) *compact.Encoded {
	return expect.Value(s.Encode(expect.Value(wire.Decompress(nil, block, 1<<30))))
}

func TestCompactRequestIsStoredOnceThroughAnyNode(t *testing.T) {
	t.Parallel()
	run(t, 3, func(c *cluster) {
		session, block := compact.NewSession(1), c.sample("__name__", "up")
		for _, n := range c.nodes { // only the first attempt has the labels
			encoded := encodeCompact(session, block)
			w := n.expect(204, encoded.Body, asCompact, by("g", "a"))
			expect.Equal(t, "confirmation", w.Header().Get(compact.Header), compact.Decoded)
			session.Acknowledge(encoded)
		}
		restored := wire.Compress(nil, expect.Value(wire.Decompress(nil, block, 1<<20)))
		c.nodes[0].expect(204, restored, by("g", "a"))
		expect.Equal(t, "batches", len(c.batches()), 1)
		expect.Equal(t, "the log has the Snappy block", bytes.Equal(c.batches()[0].Body, restored), true)

		c.elect(1)
		for _, n := range c.nodes {
			w := n.expect(412, encodeCompact(session, block).Body, asCompact, by("g", "a"))
			expect.Equal(t, "confirmation", w.Header().Get(compact.Header), "")
			n.idle()
		}
	})
}

func TestCompactSessionIsPrivateAndExpires(t *testing.T) {
	t.Parallel()
	run(t, 2, func(c *cluster) {
		user := func(name string) func(*http.Request) {
			return func(r *http.Request) { *r = *r.WithContext(ingest.WithClient(r.Context(), ingest.Client{User: name})) }
		}
		follower, session, block := c.nodes[1], compact.NewSession(1), c.sample("__name__", "up")
		first := encodeCompact(session, block)
		follower.expect(204, first.Body, asCompact, by("g", "a"), user("berlin"))
		session.Acknowledge(first)
		next := encodeCompact(session, block).Body
		follower.expect(412, next, asCompact, by("g", "a"), user("paris"))
		follower.expect(412, next, asCompact, by("g", "a"), user("berlin"), set("X-Scope-OrgID", "other"))
		follower.expect(204, next, asCompact, by("g", "a"), user("berlin"), from("10.0.0.5:77"))

		expect.Equal(t, "memory is used", c.leading().metric("highlander_ingest_dictionary_bytes") > 0, true)
		pass(compact.IdleMax + time.Minute)
		expect.Equal(t, "memory", c.leading().metric("highlander_ingest_dictionary_bytes"), 0)
	})
}

func TestBadCompactBodyIsRejected(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		n, session := c.leading(), compact.NewSession(1)
		body := encodeCompact(session, c.sample("__name__", "up")).Body
		n.expect(400, body[:len(body)-1], asCompact)
		n.expect(400, bytes.Replace(body, []byte("__name__"), []byte("__game__"), 1), asCompact)
		n.expect(400, c.sample("__name__", "up"), asCompact)
		n.expect(400, body)
		n.expect(413, expect.Value(session.Encode(make([]byte, 1<<20))).Body, asCompact)
		expect.Equal(t, "batches", len(c.batches()), 0)
		expect.Equal(t, "memory", n.metric("highlander_ingest_dictionary_bytes"), 0)
		n.idle()
	}, func(o *ingest.Options) { o.MaxBodyBytes = 64 << 10 })
}
