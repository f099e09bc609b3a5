package ingest_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/golang/snappy"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// FuzzServeHTTP sends arbitrary bodies. The status is one of the documented ones and never 5xx, since the node is healthy. All series that
// are answered 2xx are in the log.
func FuzzServeHTTP(f *testing.F) {
	at := began
	v1 := bodyV1(f, series(at, "__name__", "up", "cluster", "g", "__replica__", "a"), series(at, "__name__", "down"))
	f.Add(v1, false, "", false)
	f.Add(v1, false, "highlander_source=a", false)
	f.Add(v1, true, "highlander_source=a", false)
	f.Add(bodyV1(f, series(at, "x", "y"), series(at, "__name__", "up")), false, "highlander_group=g", false)
	f.Add(metadataV1(f, "m", "n"), false, "", false)
	f.Add(encode(f, requestV2(at, 3, "cluster", "g", "__replica__", "b")), true, "", false)
	raw, err := requestV2(at, 2).Marshal()
	expect.NoError(f, err)
	f.Add(raw, true, "", true)
	f.Add(raw, false, "highlander_source=b", true)
	f.Add([]byte{}, false, "", false)
	f.Fuzz(func(t *testing.T, body []byte, v2 bool, rawQuery string, compress bool) {
		if compress { // so that mutations get past snappy
			body = snappy.Encode(nil, body)
		}
		p := wire.V1
		if v2 {
			p = wire.V2
		}
		change := []func(*http.Request){query(rawQuery), as(p)}
		run(t, 1, func(c *cluster) {
			w := c.leading().post(body, change...)
			switch w.Code {
			case 204, 202:
				c.checkTaken(w, body, p)
			case 400, 413:
			default:
				t.Errorf("status %d: %s", w.Code, w.Body)
			}
			for range 2 {
				expect.Equal(t, "status of another copy", c.leading().post(body, change...).Code, w.Code)
			}
			_ = c.leading().AddSourceToState(c.Context(), fsm.GroupID{}, "") // which commits the counters
			for _, g := range c.Groups() {
				if !g.Samples.Balanced() {
					t.Errorf("counters of %q: %+v", g.ID.Name, g.Samples)
				}
			}
			c.leading().idle()
		}, func(o *ingest.Options) { o.MaxDecodedBytes = 1 << 20 })
	})
}

// isContested says whether a body has named several sources of one group. Then only one becomes current, and the others are buffered.
func (c *cluster) isContested() bool {
	for _, g := range c.Groups() {
		if len(c.leading().Sources(g.ID)) > 1 {
			return true
		}
	}
	return false
}

// checkTaken compares the sent series with those in the log.
func (c *cluster) checkTaken(w *httptest.ResponseRecorder, body []byte, p wire.Protocol) {
	raw, err := wire.Decompress(nil, body, 1<<30)
	var sent wire.Request
	if err == nil {
		err = sent.Scan(raw, p, wire.Labels{})
	}
	if err != nil {
		c.Fatalf("taken, but not a request: %v", err)
	}
	stored := c.storedCounts()
	for _, b := range c.batches() {
		if b.Flags&fsm.FlagWithoutSource != 0 && b.Counts.Samples() > 0 {
			c.Error("samples passed without election")
		}
	}
	if w.Code == 204 && !c.isContested() && (stored.Floats != sent.Counts.Floats || stored.Histograms != sent.Counts.Histograms || stored.Exemplars != sent.Counts.Exemplars) {
		c.Errorf("ING-1: %+v was sent, %+v is in the log", sent.Counts, stored)
	}
	if got := w.Header().Get("X-Prometheus-Remote-Write-Samples-Written"); p == wire.V2 && got != fmt.Sprint(sent.Counts.Floats) {
		c.Errorf("%s samples written, want %d", got, sent.Counts.Floats)
	}
}

// FuzzHeaders puts arbitrary text into URL parameters and headers that name a source. Either the request is accepted with a valid name, or
// it is rejected with a reason.
func FuzzHeaders(f *testing.F) {
	for _, q := range []string{"", "a=b&highlander_source=x", "highlander_source=%41&b", "highlander%5fsource=1+2", "&&=&%zz=1&highlander_source=%zz"} {
		f.Add(q, mediaType, "snappy", "10.0.0.1:1234", "7")
	}
	f.Add("", `Application/X-Protobuf ; Proto="io.prometheus.write.v2.Request"`, " Snappy , ,", "[::ffff:10.0.0.1]:80", "1767366245000")
	f.Add("", ";", "snappy,snappy", "[fe80::1%eth0]:80", "-9223372036854775808")
	f.Add("", "text/plain", "gzip", "a\nb", "9223372036854775807")
	f.Fuzz(func(t *testing.T, q, contentType, encoding, address, number string) {
		change := []func(*http.Request){
			query(q), from(address), set("Content-Type", contentType), set("Content-Encoding", encoding), set("X-Highlander-Weight", number),
		}
		run(t, 1, func(c *cluster) {
			w := c.leading().post(c.sample("__name__", "up"), change...)
			if w.Code != 204 && w.Code != 400 && w.Code != 415 {
				t.Fatalf("status %d: %s", w.Code, w.Body)
			}
			if w.Code == 204 {
				b := c.batches()[0]
				if b.Source == "" || !utf8.ValidString(b.Source) || strings.ContainsAny(b.Source, "\n\x00") {
					t.Errorf("the source is %q", b.Source)
				}
				values, _ := url.ParseQuery(q) // goes on after errors, as ingest does
				if all := values["highlander_source"]; !strings.Contains(q, ";") && len(all) > 0 && all[0] != "" && all[0] != b.Source {
					t.Errorf("%q: source %q; net/url says %q", q, b.Source, all)
				}
			}
			forwarded := httptest.NewRecorder()
			c.leading().ForwardHandler().ServeHTTP(forwarded, newPost(c.sample("__name__", "up"), set("X-Highlander-Client", number)))
			if forwarded.Code != 204 && forwarded.Code != 202 {
				t.Errorf("client %q: status %d", number, forwarded.Code)
			}
		})
	})
}
