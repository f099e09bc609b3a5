package client_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/internal/auth"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func withHTTP(c config.HTTPClientConfig) auth.Login { return auth.Login{HTTP: c} }

// A leader that steps down cancels its requests, and exits if they do not end.
func TestRequestsThatWaitForATokenCanBeCancelled(t *testing.T) {
	const requests = 20
	var fetches, cancelled atomic.Int32
	release := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		fetches.Add(1)
		<-release
	}))
	defer server.Close()
	defer close(release)
	login := &config.OAuth2{ClientID: "a", ClientSecret: "b", TokenURL: server.URL}
	c := open(t, client.Options{URL: server.URL, Login: withHTTP(config.HTTPClientConfig{OAuth2: login}), Timeout: time.Hour})
	ctx, cancel := context.WithCancel(t.Context())
	for range requests {
		go func() {
			if c.Send(ctx, client.Request{Protocol: wire.V1, Body: []byte{0}}).Outcome == client.Cancelled {
				cancelled.Add(1)
			}
		}()
	}
	expect.Eventually(t, "a token request", func() error { return expect.ErrorUnless(fetches.Load() > 0, "none") })
	cancel()
	expect.Eventually(t, "all requests to end", func() error {
		return expect.ErrorUnless(cancelled.Load() == requests, "%d have", cancelled.Load())
	})
	expect.Equal(t, "token requests", fetches.Load(), 1)
}

func TestDetachedClientsShareTheToken(t *testing.T) {
	var fetches atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/token" {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		fetches.Add(1)
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(`{"access_token": "t", "token_type": "Bearer", "expires_in": 3600}`))
	}))
	defer server.Close()
	login := &config.OAuth2{ClientID: "a", ClientSecret: "b", TokenURL: server.URL + "/token"}
	c := open(t, client.Options{URL: server.URL, Login: withHTTP(config.HTTPClientConfig{OAuth2: login}), Timeout: time.Hour})
	for range 5 {
		detached := expect.Value(c.Detached())
		answer := detached.Send(t.Context(), client.Request{Protocol: wire.V1, Body: []byte{0}})
		expect.Equal(t, "status", answer.Status, http.StatusServiceUnavailable)
		detached.Close()
	}
	expect.Equal(t, "token requests", fetches.Load(), 1)
}
