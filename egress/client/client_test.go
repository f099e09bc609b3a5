package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func open(t *testing.T, o client.Options) *client.Client {
	t.Helper()
	c, err := client.New(o)
	expect.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

func serve(t *testing.T, h http.HandlerFunc) string {
	t.Helper()
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return srv.URL
}

var message = []byte(strings.Repeat("a message of remote write, as far as a client knows. ", 100))

func request() client.Request {
	return client.Request{Protocol: wire.V1, Body: wire.Compress(nil, message), Samples: 1}
}

func TestRequestHasBodyAndHeaders(t *testing.T) {
	var got http.Header
	var body []byte
	url := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		got = r.Header
		body, _ = io.ReadAll(r.Body)
	})
	c := open(t, client.Options{URL: url, UserAgent: "highlander/1", Headers: map[string]string{"x-scope-orgid": "default", "X-Key": "k"}})
	for _, tt := range []struct {
		tenant string
		p      wire.Protocol
		want   map[string]string
	}{
		{"", wire.V1, map[string]string{
			"X-Scope-Orgid": "default", "X-Key": "k", "User-Agent": "highlander/1", "Content-Encoding": "snappy",
			"Content-Type": "application/x-protobuf", "X-Prometheus-Remote-Write-Version": "0.1.0",
		}},
		{"a", wire.V2, map[string]string{
			"X-Scope-Orgid": "default", "Content-Encoding": "snappy", "X-Prometheus-Remote-Write-Version": "2.0.0",
			"Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request",
		}},
		{"", wire.V1, map[string]string{"X-Scope-Orgid": "default"}}, // nothing is left of the request before
	} {
		r := request()
		r.Tenant, r.Protocol, r.Samples = tt.tenant, tt.p, 0
		if a := c.Send(t.Context(), r); a.Outcome != client.Delivered || a.Bytes != len(r.Body) {
			t.Fatalf("%+v", a)
		}
		if !slices.Equal(body, r.Body) {
			t.Error("another body arrived")
		}
		for name, want := range tt.want {
			if got.Get(name) != want {
				t.Errorf("protocol %d: %s is %q, want %q", tt.p, name, got.Get(name), want)
			}
		}
	}
}

// If the operator has configured a tenant for a destination, requests have this one. Otherwise they have the sender's tenant.
func TestOperatorsTenantReplacesTheSenders(t *testing.T) {
	var got []string
	url := serve(t, func(_ http.ResponseWriter, r *http.Request) { got = r.Header["X-Scope-Orgid"] })
	set := config.HTTPClientConfig{HTTPHeaders: &config.Headers{Headers: map[string]config.Header{"x-scope-orgid": {Values: []string{"ours"}}}}}
	for _, tt := range []struct {
		name    string
		options client.Options
		want    string
	}{
		{"nothing", client.Options{}, "finance"},
		{"headers", client.Options{Headers: map[string]string{"X-Scope-OrgID": "ours"}}, "ours"},
		{"http_headers", client.Options{Login: withHTTP(set)}, "ours"},
	} {
		tt.options.URL = url
		r := request()
		r.Tenant = "finance"
		if a := open(t, tt.options).Send(t.Context(), r); a.Outcome != client.Delivered || !slices.Equal(got, []string{tt.want}) {
			t.Errorf("%s sets the tenant: %q arrives, want %q (%+v)", tt.name, got, tt.want, a)
		}
	}
}

func TestMissingAnswerIsExplained(t *testing.T) {
	silent := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.ReadAll(r.Body)
		<-r.Context().Done()
	})
	deaf, err := net.Listen("tcp", "127.0.0.1:0") // takes connections, and never shakes hands
	expect.NoError(t, err)
	defer deaf.Close()
	gone := serve(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	expect.NoError(t, err)
	closed.Close()
	for _, tt := range []struct {
		url  string
		want client.Outcome
		text string
	}{
		{silent, client.TimedOut, "no response within 50ms"},
		{"https://" + deaf.Addr().String(), client.Retry, "no connection within 50ms"},
		{gone, client.Retry, "EOF"},
		{"http://u:password@" + closed.Addr().String(), client.Retry, "connection refused"},
	} {
		c := open(t, client.Options{URL: tt.url, Timeout: 50 * time.Millisecond})
		var a client.Answer
		expect.EventuallyTrue(t, "an attempt that gets far enough", func() bool { // a busy machine may need more than 50 ms for that
			a = c.Send(t.Context(), request())
			return a.Text == tt.text || !strings.HasSuffix(a.Text, "within 50ms")
		})
		if a.Outcome != tt.want || !strings.Contains(a.String(), tt.text) || strings.Contains(a.Text, "password") {
			t.Errorf("want %s, %q; got %s, %+v", tt.want, tt.text, a.Outcome, a)
		}
	}
}

func TestCancelledRequestEndsAtOnce(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	url := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.ReadAll(r.Body)
		cancel()
		<-r.Context().Done()
	})
	c := open(t, client.Options{URL: url, Timeout: time.Hour})
	if a := c.Send(ctx, request()); a.Outcome != client.Cancelled {
		t.Errorf("%+v", a)
	}
	if a := c.Send(ctx, request()); a.Outcome != client.Cancelled {
		t.Errorf("cancelled before: %+v", a)
	}
}

// A 2.0 storage names each refused sample, so its answer may be very long. The part that is read ends with a whole line, so that it is
// understood.
func TestLongAnswerIsReadToLineEnd(t *testing.T) {
	url := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, strings.Repeat("out of bounds for series {__name__=\"node\"}\n", 10_000), 400)
	})
	if a := open(t, client.Options{URL: url}).Send(t.Context(), request()); a.Reason != client.TooOld {
		t.Errorf("%s", a)
	}
}

// MaySend is asked before each attempt. Here a request is sent twice, compressed with zstd and then with snappy.
func TestMaySendIsAskedBeforeEachAttempt(t *testing.T) {
	asked, came := 0, 0
	url := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		came++
		w.WriteHeader(400)
	})
	c := open(t, client.Options{URL: url, MaySend: func() error {
		if asked++; asked > 1 {
			return errors.New("no longer the leader")
		}
		return nil
	}})
	r := request()
	r.Zstd = true
	if a := c.Send(t.Context(), r); a.Outcome != client.Retry || a.Text != "no longer the leader" || asked != 2 || came != 1 {
		t.Errorf("asked %d times, %d requests: %+v", asked, came, a)
	}
}

// storage reads the encodings that it is told to, and answers everything else with a status.
type storage struct {
	encodings []string
	unread    int
	refuse    bool
	came      []string
}

func (s *storage) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	encoding := r.Header.Get("Content-Encoding")
	s.came = append(s.came, encoding)
	body, err := io.ReadAll(r.Body)
	if err == nil && encoding == "zstd" && r.Header.Get("X-VictoriaMetrics-Remote-Write-Version") == "1" {
		var d *zstd.Decoder
		if d, err = zstd.NewReader(nil); err == nil {
			body, err = d.DecodeAll(body, nil)
			d.Close()
		}
	} else if err == nil {
		body, err = wire.Decompress(nil, body, 1<<20)
	}
	switch {
	case !slices.Contains(s.encodings, encoding):
		http.Error(w, "snappy: corrupt input", s.unread)
	case err != nil || !slices.Equal(body, message):
		http.Error(w, "another body arrived", 404)
	case s.refuse:
		http.Error(w, "out of bounds", 400)
	}
}

func TestZstdIsUsedWhereAccepted(t *testing.T) {
	for _, tt := range []struct {
		name string
		storage
		outcome client.Outcome
		want    string // of three requests
	}{
		{"VictoriaMetrics", storage{encodings: []string{"snappy", "zstd"}}, client.Delivered, "[zstd zstd zstd]"},
		{"Prometheus", storage{encodings: []string{"snappy"}, unread: 400}, client.Delivered, "[zstd snappy snappy snappy]"},
		{"by the letter", storage{encodings: []string{"snappy"}, unread: 415}, client.Delivered, "[zstd snappy snappy snappy]"},
		{"clumsy", storage{encodings: []string{"snappy"}, unread: 500}, client.Delivered, "[zstd snappy snappy snappy]"},
		{"refuses the samples", storage{encodings: []string{"snappy"}, unread: 400, refuse: true}, client.Refused, "[zstd snappy snappy snappy]"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := &tt.storage
			c := open(t, client.Options{URL: serve(t, s.ServeHTTP)})
			r := request()
			r.Zstd = true
			for range 3 {
				a := c.Send(t.Context(), r)
				if a.Outcome != tt.outcome || a.Outcome == client.Refused && a.Reason != client.TooOld {
					t.Errorf("%s, %+v", a.Outcome, a)
				}
			}
			if got := fmt.Sprint(s.came); got != tt.want {
				t.Errorf("came %s, want %s", got, tt.want)
			}
			came := len(s.came)
			r.Protocol, r.Samples = wire.V2, 0 // VictoriaMetrics does not speak 2.0
			c.Send(t.Context(), r)
			if got := fmt.Sprint(s.came[came:]); got != "[snappy]" {
				t.Errorf("2.0 came as %s", got)
			}
		})
	}
}

func TestOneServerErrorDoesNotEndZstd(t *testing.T) {
	s := &storage{unread: 500}
	c, r := open(t, client.Options{URL: serve(t, s.ServeHTTP)}), request()
	r.Zstd = true
	for _, s.encodings = range [][]string{{"zstd"}, {"snappy"}, {"zstd"}} {
		expect.Equal(t, "outcome", c.Send(t.Context(), r).Outcome, client.Delivered)
	}
}

// The server of OAuth 2.0 tokens never answers. The attempt ends all the same.
func TestHangingTokenServerEndsTheAttempt(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-t.Context().Done() }))
	t.Cleanup(server.Close)
	login := config.HTTPClientConfig{OAuth2: &config.OAuth2{ClientID: "a", ClientSecret: "b", TokenURL: server.URL}}
	c := expect.Value(client.New(client.Options{URL: server.URL, Timeout: 50 * time.Millisecond, Login: withHTTP(login)}))
	answers := make(chan client.Answer, 1)
	go func() { answers <- c.Send(t.Context(), request()) }()
	expect.EventuallyTrue(t, "the end of the attempt", func() bool { return len(answers) > 0 })
	expect.Equal(t, "outcome", (<-answers).Outcome, client.Retry)
}
