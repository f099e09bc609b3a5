package client

import (
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/common/config"
)

const (
	// renewEvery is the minimum time between two replacements of a token after a 401. The 401 may concern only one
	// tenant.
	renewEvery = 10 * time.Second
	// grantJWT is the grant type whose secret is a private key.
	grantJWT = "urn:ietf:params:oauth:grant-type:jwt-bearer"
)

// tokens adds an OAuth 2.0 token to each request. The library caches a token until it expires, so after a 401 the
// library's transport is replaced to get a new token.
type tokens struct {
	open func() http.RoundTripper

	mu      sync.Mutex
	next    http.RoundTripper
	renewed time.Time
}

// newTokens returns a transport that adds an OAuth 2.0 token to each request, and passes it on to next. The secret is
// the client secret, or the private key for the JWT grant, given inline or as a file.
func newTokens(o Options, next http.RoundTripper) *tokens {
	c := o.HTTP.OAuth2
	text, file := c.ClientSecret, c.ClientSecretFile
	if c.GrantType == grantJWT {
		text, file = c.ClientCertificateKey, c.ClientCertificateKeyFile
	}
	var secret config.SecretReader = config.NewInlineSecret(string(text))
	if text == "" && file != "" {
		secret = config.NewFileSecret(file)
	}
	open := func() http.RoundTripper {
		return config.NewOAuth2RoundTripper(secret, c, next, config.WithDialContextFunc(o.dial))
	}
	return &tokens{open: open, next: open()}
}

// current returns the transport that holds the cached OAuth 2.0 token.
func (t *tokens) current() http.RoundTripper {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next
}

// RoundTrip sends the request with the cached token. After a 401 it discards the token, which may have been revoked, so
// that the caller's retry gets a new one.
func (t *tokens) RoundTrip(req *http.Request) (*http.Response, error) {
	next := t.current()
	resp, err := next.RoundTrip(req)
	if err == nil && resp.StatusCode == http.StatusUnauthorized && t.replace(next) {
		closeIdle(next) // its connections to the token server
	}
	return resp, err
}

// replace discards the transport old and its token, unless it was already replaced, or the last replacement was less
// than renewEvery ago.
func (t *tokens) replace(old http.RoundTripper) (isReplaced bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.next != old || time.Since(t.renewed) < renewEvery {
		return false
	}
	t.next = t.open()
	t.renewed = time.Now()
	return true
}
