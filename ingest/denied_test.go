package ingest_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// deny is what the web port does with a request that it rejects, as for a wrong password.
func (n *node) deny(body []byte, change ...func(*http.Request)) {
	n.ObserveDenied(httptest.NewRecorder(), newPost(body, change...))
}

func (c *cluster) labelledBy(p wire.Protocol, group string, sources ...string) []byte {
	var all [][]string
	for _, source := range sources {
		all = append(all, []string{"__name__", "m", "__replica__", source, "cluster", group})
	}
	return labelled(c, p, c.now(), all...)
}

func (c *cluster) gapCauses() string {
	var causes []string
	records, _ := c.Gaps()
	for _, r := range records {
		causes = append(causes, r.Cause)
	}
	return strings.Join(causes, " ")
}

func TestCauseOfAGapWithDeniedRequests(t *testing.T) {
	t.Parallel()
	guest := sentBy(ingest.Client{User: "guest"})
	badSeries := []string{"__name__", "m", "twice", "1", "twice", "2"}
	withoutGuests := func(o *ingest.Options) {
		all := []string{"*"}
		o.Permissions = []ingest.Permission{{Users: []string{"guest"}}, {Users: all, Tenants: all, Groups: all}}
	}
	for name, tt := range map[string]struct {
		send func(c *cluster, n *node)
		want string
	}{
		"401, named by the URL": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			n.deny(c.sample("__name__", "m"), by("g", "a"))
		}},
		"401 for the standby, named by labels": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			n.deny(c.labelledBy(wire.V1, "g", "b"))
		}},
		"401 for a relay with remote write 2.0": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			n.deny(c.labelledBy(wire.V2, "g", "x", "a"), asV2)
		}},
		"403, named by the URL": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			n.expect(403, c.sample("__name__", "m"), by("g", "a"), guest)
		}},
		"403 for a relay": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			n.expect(403, c.labelledBy(wire.V1, "g", "x", "a"), guest)
		}},
		"415 for an encoding": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			n.deny([]byte("gzip"), by("g", "a"), set("Content-Encoding", "gzip"))
		}},
		"415 for a mode, named by labels": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			const unknownMode = "application/x-protobuf;proto=io.prometheus.write.v2.Request;mode=new"
			n.deny(c.labelledBy(wire.V2, "g", "a"), set("Content-Type", unknownMode))
		}},
		"400 for a header": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			n.expect(400, c.labelledBy(wire.V1, "g", "a"), set("X-Highlander-Weight", "heavy"))
		}},
		"400 for a body": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			n.expect(400, []byte("no Snappy"), by("g", "a"))
		}},
		"400 for all series": {want: fsm.CauseRejected, send: func(c *cluster, n *node) {
			n.expect(400, labelled(c, wire.V1, c.now(), badSeries), by("g", "a"))
		}},
		"400 for some series": {want: fsm.CauseSilent, send: func(c *cluster, n *node) {
			n.expect(400, labelled(c, wire.V1, c.now().Add(-10*time.Minute), badSeries, []string{"__name__", "m"}), by("g", "a"))
		}},
		"unknown sources, groups and tenants": {want: fsm.CauseSilent, send: func(c *cluster, n *node) {
			n.deny(c.sample("__name__", "m"), by("g", "x"))
			n.deny(c.labelledBy(wire.V1, "other", "a"))
			n.deny(c.sample("__name__", "m"), by("g", "a"), set("X-Scope-OrgID", "other"))
			n.deny([]byte("no Snappy"), query("highlander_group=g"))
			n.expect(403, c.sample("__name__", "m"), by("g", "x"), guest)
		}},
		"a test of the login": {want: fsm.CauseSilent, send: func(c *cluster, n *node) {
			n.deny(bodyV1(c), by("g", "a"), set("User-Agent", "highlander-doctor/1"))
		}},
	} {
		for via, role := range []string{"leader", "follower"} {
			runCase(t, name+"/"+role, 2, func(c *cluster) {
				a, b := newPair()
				sendFor := func(d time.Duration, servers ...*server) {
					for range d / a.interval {
						c.run(a.interval, servers...)
						tt.send(c, c.nodes[via])
					}
				}
				sendFor(time.Minute, a, b)
				expect.Equal(c, "gaps of a group that writes", c.gapCauses(), "")
				c.run(10*time.Second, a, b)
				sendFor(80 * time.Second)
				c.run(time.Minute, a, b)
				expect.Equal(c, "gaps", c.gapCauses(), tt.want)
				expect.Equal(c, "groups", len(c.Groups()), 1)
				expect.Equal(c, "sources", len(c.leading().Sources(groupG)), 2)
			}, withoutGuests)
		}
	}
}

func TestFloodOfDeniedRequestsIsHardlyRead(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		value   string
		readMax int
	}{
		"small":              {"x", 400},
		"large when decoded": {strings.Repeat("x", 4<<20), 12},
		"large":              {noise(2 << 20), 0},
	} {
		runCase(t, name, 1, func(c *cluster) {
			body, read := c.sample("__name__", "m", "l", tt.value), 0
			for range 10_000 {
				time.Sleep(time.Millisecond)
				reader := bytes.NewReader(body)
				c.leading().deny(body, func(r *http.Request) { r.Body = io.NopCloser(reader) })
				if reader.Len() < len(body) {
					read++
				}
			}
			if read > tt.readMax {
				c.Errorf("%d bodies were read in 10 s, want at most %d", read, tt.readMax)
			}
			c.leading().idle()
		})
	}
}

func TestDeniedBodyThatStallsClosesItsConnection(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		w, r := httptest.NewRecorder(), newPost(c.sample("__name__", "m"))
		r.Body = io.NopCloser(iotest.ErrReader(os.ErrDeadlineExceeded))
		c.leading().ObserveDenied(w, r)
		expect.Equal(c, "Connection", w.Header().Get("Connection"), "close")
	})
}
