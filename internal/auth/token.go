package auth

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/common/config"
)

const (
	// renewEvery is the minimum time between two replacements of a library's transport. A 401 may concern only one
	// tenant.
	renewEvery = 10 * time.Second
	// grantJWT is the grant type whose secret is a private key.
	grantJWT = "urn:ietf:params:oauth:grant-type:jwt-bearer"
)

// tokens adds a library's token to each request. The libraries' callers queue behind a mutex, where they cannot be
// cancelled. So a library only supplies the header, in one background call that all waiting requests share. It caches
// a token until it expires, so after a 401 its transport is replaced to get a new token.
type tokens struct {
	*tokenCache
	next http.RoundTripper
}

// tokenCache holds the token, which several round trippers may share.
type tokenCache struct {
	open  func() (http.RoundTripper, error) // returns a library's transport on top of echoHeaders
	fetch sharedFetch[token]

	mu      sync.Mutex
	library http.RoundTripper // nil until the next fetch
	renewed time.Time
}

// token is the value of an Authorization header, and the library's transport that has cached it.
type token struct {
	header string
	from   http.RoundTripper
}

// echoHeaders is a transport that sends nothing, and responds with the headers of the request.
type echoHeaders struct{}

func (echoHeaders) RoundTrip(req *http.Request) (*http.Response, error) {
	return &http.Response{Header: req.Header, Body: http.NoBody}, nil
}

// openOAuth2 returns tokenCache.open for OAuth 2.0. The secret is the client secret, or the private key for the JWT
// grant.
func openOAuth2(c *config.OAuth2, dial config.DialContextFunc) func() (http.RoundTripper, error) {
	secret := Secret(c.ClientSecret, c.ClientSecretFile)
	if c.GrantType == grantJWT {
		secret = Secret(c.ClientCertificateKey, c.ClientCertificateKeyFile)
	}
	if secret == nil {
		secret = config.NewInlineSecret("")
	}
	return func() (http.RoundTripper, error) {
		return config.NewOAuth2RoundTripper(secret, c, echoHeaders{}, config.WithDialContextFunc(dial)), nil
	}
}

// RoundTrip sends the request with the cached token. After a 401 it discards the token, which may have been revoked, so
// that the caller's retry gets a new one.
func (t *tokens) RoundTrip(req *http.Request) (*http.Response, error) {
	empty := &http.Request{URL: req.URL, Header: http.Header{"User-Agent": {req.UserAgent()}}}
	got, err := t.fetch.do(req, func(ctx context.Context) (token, error) { return t.get(empty.WithContext(ctx)) })
	if err != nil {
		return nil, err
	}
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", got.header)
	resp, err := t.next.RoundTrip(req)
	if err == nil && resp.StatusCode == http.StatusUnauthorized {
		t.discard(got.from)
	}
	return resp, err
}

// get asks the library for its token.
func (c *tokenCache) get(empty *http.Request) (token, error) {
	library, err := c.current()
	if err != nil {
		return token{}, err
	}
	echo, err := library.RoundTrip(empty)
	if err != nil {
		c.discard(library) // the next one reads the certificate again, which may have been renewed
		return token{}, err
	}
	return token{echo.Header.Get("Authorization"), library}, nil
}

// current returns the library's transport, and opens one if there is none.
func (c *tokenCache) current() (_ http.RoundTripper, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.library == nil {
		c.library, err = c.open()
	}
	return c.library, err
}

// discard drops the transport old and its token, unless it was already replaced, or the last replacement was less than
// renewEvery ago.
func (c *tokenCache) discard(old http.RoundTripper) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.library == old && time.Since(c.renewed) >= renewEvery {
		(&http.Client{Transport: old}).CloseIdleConnections()
		c.library = nil
		c.renewed = time.Now()
	}
}

func (c *tokenCache) closeIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.library != nil {
		(&http.Client{Transport: c.library}).CloseIdleConnections()
	}
}
