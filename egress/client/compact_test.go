package client_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/internal/compact"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/pipes"
)

// centre is a receiver of the compact encoding, with a client that sends to it.
type centre struct {
	*testing.T
	client *client.Client

	mu           sync.Mutex
	dictionaries *compact.Dictionaries
	isOld        bool
	isDown       bool
	proxy        proxy
	stored       int
	encodings    map[string]int // of the requests that were not empty
}

// proxy sees each compact body. It may change the body, or respond with a status.
type proxy func(body []byte) (status int)

func withCentre(t *testing.T, test func(*centre)) {
	synctest.Test(t, func(t *testing.T) {
		c := &centre{T: t, dictionaries: compact.NewDictionaries(1 << 20), encodings: map[string]int{}}
		dial := pipes.Serve(t, c)
		c.client = open(t, client.Options{
			URL: "http://centre.example/", Dial: func(context.Context, string, string) (net.Conn, error) { return dial() },
		})
		test(c)
	})
}

func (c *centre) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, encoding := expect.Value(io.ReadAll(r.Body)), r.Header.Get("Content-Encoding")
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(body) > 1 {
		c.encodings[encoding]++
	}
	if c.isDown {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	if c.proxy != nil && encoding != "snappy" {
		if status := c.proxy(body); status != 0 {
			w.WriteHeader(status)
			return
		}
	}
	if !c.isOld {
		w.Header().Set("X-Highlander", "buffer, "+compact.Capability)
	}
	var got []byte
	if encoding == "snappy" {
		got = expect.Value(wire.Decompress(nil, body, 1<<20))
	} else {
		got = c.decode(w, body)
	}
	if bytes.Equal(got, message) {
		c.stored++
	}
}

func (c *centre) decode(w http.ResponseWriter, body []byte) []byte {
	got, isFull, err := c.dictionaries.Decode(nil, expect.Value(compact.Parse(body)), compact.Owner{})
	switch {
	case err == compact.ErrUnknownSeries:
		w.WriteHeader(http.StatusPreconditionFailed)
	case err != nil:
		http.Error(w, err.Error(), http.StatusBadRequest)
	case isFull:
		w.Header().Set(compact.Header, compact.DecodedFull)
	default:
		w.Header().Set(compact.Header, compact.Decoded)
	}
	return got
}

func (c *centre) attempt() client.Answer {
	r := request()
	r.Compact = true
	defer synctest.Wait()
	return c.client.Send(c.Context(), r)
}

// deliver retries a request until it is delivered, and checks its encoding and the client's note.
func (c *centre) deliver(encoding, note string) (a client.Answer, hasFallenBack bool) {
	c.Helper()
	before := c.stored
	for range 6 {
		if a = c.attempt(); a.Outcome != client.Retry && a.Outcome != client.NotAllowed {
			break
		}
		hasFallenBack = hasFallenBack || a.EndsCompact
	}
	expect.Equal(c, "outcome", a.Outcome, client.Delivered)
	expect.Equal(c, "stored requests", c.stored-before, 1)
	expect.Equal(c, "encoding", a.Encoding, encoding)
	if _, got := c.client.CompactState(); !strings.Contains(got, note) || note == "" && got != "" {
		c.Errorf("the note is %q, want %q", got, note)
	}
	return a, hasFallenBack
}

func TestCompactSurvivesAnOutageAndALostDictionary(t *testing.T) {
	withCentre(t, func(c *centre) {
		first, _ := c.deliver(compact.ContentEncoding, "")
		second, _ := c.deliver(compact.ContentEncoding, "")
		expect.Equal(c, "the second body is smaller", second.Bytes < first.Bytes, true)
		c.isDown = true
		for range 10 {
			expect.Equal(c, "outcome", c.attempt().Outcome, client.Retry)
		}
		c.isDown = false
		c.dictionaries = compact.NewDictionaries(1 << 20)
		expect.Equal(c, "outcome with a new leader", c.attempt().Outcome, client.Delivered)
		expect.Equal(c, "requests with Snappy", c.encodings["snappy"], 0)

		c.dictionaries = compact.NewDictionaries(0)
		c.deliver(compact.ContentEncoding, "memory for dictionaries is full")
		full, _ := c.deliver(compact.ContentEncoding, "memory for dictionaries is full")
		expect.Equal(c, "size with all labels", full.Bytes, first.Bytes)
	})
}

func TestCompactIsUsedOnlyIfAllowedAndAdvertised(t *testing.T) {
	withCentre(t, func(c *centre) {
		expect.Equal(c, "encoding without the option", c.client.Send(c.Context(), request()).Encoding, "snappy")
		synctest.Wait()
		c.isOld = true
		for range 3 {
			c.deliver("snappy", "1.9.0 or later")
			time.Sleep(time.Hour)
		}
		expect.Equal(c, "compact requests", c.encodings[compact.ContentEncoding], 0)
		c.isOld = false
		c.attempt()
		c.deliver(compact.ContentEncoding, "")
	})
}

func TestCompactFallsBackBehindAProxyAndReturns(t *testing.T) {
	responding := func(status int) proxy { return func([]byte) int { return status } }
	for note, proxy := range map[string]proxy{
		"did not confirm": responding(204),
		"HTTP 400":        responding(400),
		"HTTP 403":        responding(403),
		"HTTP 412":        responding(412),
		"HTTP 415":        responding(415),
		"HTTP 502":        responding(502),
		"EOF":             func([]byte) int { panic(http.ErrAbortHandler) },
		"checksum":        func(body []byte) int { body[12]++; return 0 },
	} {
		t.Run(note, func(t *testing.T) {
			withCentre(t, func(c *centre) {
				c.deliver(compact.ContentEncoding, "")
				c.proxy = proxy
				_, hasFallenBack := c.deliver("snappy", note)
				expect.Equal(c, "the caller was told to send less", hasFallenBack, true)
				clear(c.encodings)
				for range 60 {
					time.Sleep(5 * time.Second)
					c.deliver("snappy", note)
				}
				expect.Equal(c, "the encoding is rarely tested", c.encodings[compact.ContentEncoding] <= 4, true)
				c.proxy = nil
				time.Sleep(6 * time.Minute)
				c.deliver(compact.ContentEncoding, "")
			})
		})
	}
}
