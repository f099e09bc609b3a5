package client

import (
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/common/config"
)

const (
	// renewEvery is how often a token that gets 401 is replaced at most. The fault may lie with one tenant.
	renewEvery = 10 * time.Second
	// grantJWT is the grant type whose secret is a private key.
	grantJWT = "urn:ietf:params:oauth:grant-type:jwt-bearer"
)

// tokens adds an OAuth 2.0 token to each request. The library keeps a token until that expires, so its transport is
// replaced after a 401.
type tokens struct {
	open func() http.RoundTripper

	mu      sync.Mutex
	next    http.RoundTripper
	renewed time.Time
}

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

func (t *tokens) current() http.RoundTripper {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next
}

func (t *tokens) RoundTrip(req *http.Request) (*http.Response, error) {
	next := t.current()
	resp, err := next.RoundTrip(req)
	if err == nil && resp.StatusCode == http.StatusUnauthorized && t.replace(next) {
		closeIdle(next) // those to the token's server
	}
	return resp, err
}

// replace gives up a transport with its token, unless that has been done lately.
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
