package client_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/pipes"
)

// dialTo returns a dialer that leads to a handler in memory, whatever the address.
func dialTo(t *testing.T, h http.HandlerFunc) config.DialContextFunc {
	dial := pipes.Serve(t, h)
	return func(context.Context, string, string) (net.Conn, error) { return dial() }
}

func TestOnly307And308AreFollowed(t *testing.T) {
	for _, follows := range []bool{true, false} {
		for _, status := range []int{301, 302, 303, 307, 308} {
			var arrived []byte
			url := serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/new" {
					http.Redirect(w, r, "/new?session=hidden", status)
					return
				}
				arrived, _ = io.ReadAll(r.Body)
			})
			c := open(t, client.Options{URL: url, Login: withHTTP(config.HTTPClientConfig{FollowRedirects: follows})})
			a := c.Send(t.Context(), request())
			isRight := a.Outcome == client.NotAllowed && arrived == nil && strings.Contains(a.Text, url+"/new ")
			if follows && status >= 307 {
				isRight = a.Outcome == client.Delivered && slices.Equal(arrived, request().Body)
			}
			if !isRight {
				t.Errorf("%d with follow_redirects %v: %s, %s", status, follows, a.Outcome, a)
			}
		}
	}
}

func TestRedirectGivesNoCredentialsToAnotherHost(t *testing.T) {
	headers := &config.Headers{Headers: map[string]config.Header{"X-Other": {Secrets: []config.Secret{"hidden"}}}}
	for target, wantsCredentials := range map[string]bool{"storage": true, "sub.storage": false, "elsewhere": false} {
		var got http.Header
		a := open(t, client.Options{
			URL:     "http://user:hidden@storage/old",
			Headers: map[string]string{"X-Key": "hidden", "x-scope-orgid": "ours"},
			Login:   withHTTP(config.HTTPClientConfig{FollowRedirects: true, HTTPHeaders: headers}),
			Dial: dialTo(t, func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.ReadAll(r.Body)
				if got = r.Header; r.URL.Path == "/old" {
					http.Redirect(w, r, "http://"+target+"/new", http.StatusTemporaryRedirect)
				}
			}),
		}).Send(t.Context(), request())
		expect.Equal(t, "outcome", a.Outcome, client.Delivered)
		expect.Equal(t, "tenant", got.Get("X-Scope-Orgid"), "ours")
		for _, name := range []string{"Authorization", "X-Key", "X-Other"} {
			expect.Equal(t, fmt.Sprint(name, " at ", target), got.Get(name) != "", wantsCredentials)
		}
	}
}

func TestRedirectsThatLeadNowhereAreExplained(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		targets := map[string]string{"/loop": "/loop", "/plain": "http://" + r.Host + "/", "/private": "/login"}
		targets["/keyed"] = "/9f86d081884c7d659a2feaa0c55ad015"
		if target, ok := targets[r.URL.Path]; ok {
			http.Redirect(w, r, target, http.StatusTemporaryRedirect)
			return
		}
		_, _ = io.WriteString(w, "<html><title>Sign in</title>")
	})
	server := httptest.NewTLSServer(handler)
	defer server.Close()
	options := config.HTTPClientConfig{FollowRedirects: true, TLSConfig: config.TLSConfig{InsecureSkipVerify: true}}
	for path, want := range map[string]string{
		"/loop":    "the limit of 5 redirects is reached",
		"/keyed":   "after a redirect to " + server.URL + "/xxxxx",
		"/plain":   "it changes the scheme from https",
		"/private": "after a redirect to " + server.URL + "/login",
	} {
		a := open(t, client.Options{URL: server.URL + path, Login: withHTTP(options)}).Send(t.Context(), request())
		if a.Outcome != client.NotAllowed || !strings.Contains(a.Text, want) {
			t.Errorf("%s: %s, %s", path, a.Outcome, a)
		}
	}
}
