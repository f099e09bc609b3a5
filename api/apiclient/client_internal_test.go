package apiclient

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"syscall"
	"testing"
)

// If a node cannot be reached, the error says what is wrong and what to do.
func TestConnectionErrorsAreExplained(t *testing.T) {
	a := ForSocket("/d/admin.sock", "")
	for _, tt := range []struct {
		err  error
		want string
	}{
		{syscall.ENOENT, "no node runs here: there is no socket /d/admin.sock"},
		{syscall.ECONNREFUSED, "the node that used the socket /d/admin.sock has exited"},
		{syscall.EACCES, "you may not use the socket /d/admin.sock"},
		{context.DeadlineExceeded, "/d/admin.sock is not responding"},
		{io.ErrUnexpectedEOF, "/d/admin.sock: dial: unexpected EOF"},
	} {
		if got := a.explainError(fmt.Errorf("dial: %w", tt.err)).Error(); !strings.Contains(got, tt.want) {
			t.Errorf("%v: got %q, want %q", tt.err, got, tt.want)
		}
	}
}

func TestResponseOfAProxyIsNotTakenForTheNodes(t *testing.T) {
	const advice = "; the request went through the proxy PROXY; to bypass it, add n1.test to NO_PROXY"
	for _, tt := range []struct {
		scheme string
		status int
		body   string
		want   string
	}{
		{"http", 403, "Access denied", "the proxy or the node responded with 403 Forbidden" + advice},
		{"http", 200, "", "http://n1.test did not respond with JSON: unexpected end of JSON input" + advice},
		{"https", 403, "Access denied", "https://n1.test is unreachable: Forbidden" + advice},
		{"http", 503, `{"error": "no leader"}`, "no leader"},
		{"http", 401, "", "the node requires a user and a password; for example: --url http://USER:PASSWORD@n1:6745"},
	} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(tt.status)
			_, _ = io.WriteString(w, tt.body)
		}))
		t.Cleanup(proxy.Close)
		address := proxy.Listener.Addr().String()
		c := ForWebPort(tt.scheme + "://n1.test")
		c.http.Transport = &http.Transport{Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: address, User: url.UserPassword("u", "secret")})}
		err := c.Do(t.Context(), Request{Path: "/"}, new(struct{}))
		if got := strings.ReplaceAll(fmt.Sprint(err), address, "PROXY"); got != tt.want {
			t.Errorf("%s, %d: got %q, want %q", tt.scheme, tt.status, got, tt.want)
		}
	}
}
