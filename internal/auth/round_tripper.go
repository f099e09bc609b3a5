package auth

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/prometheus/common/config"
	"github.com/prometheus/prometheus/storage/remote/azuread"
	"golang.org/x/sync/singleflight"
)

// RoundTripper adds the credentials of a Login to each request.
type RoundTripper struct {
	own, foreign http.RoundTripper // foreign is used once a redirect has left the first host
	tokens       *tokens           // nil unless the method uses tokens
}

// NewRoundTripper returns a round tripper that authenticates requests and passes them to next, which must apply
// l.Connection. It does no I/O: the first request fetches the credentials. dial opens the connections to an OAuth 2.0
// server, and may be nil.
func NewRoundTripper(l Login, next http.RoundTripper, dial config.DialContextFunc) *RoundTripper {
	t := &RoundTripper{
		own:     withFixedCredentials(l.HTTP, next),
		foreign: withFixedCredentials(l.ForOtherHost("X-Scope-OrgID", "THANOS-TENANT", "AccountID", "ProjectID").HTTP, next),
	}
	switch {
	case l.HTTP.OAuth2 != nil:
		t.tokens = &tokens{&tokenCache{open: openOAuth2(l.HTTP.OAuth2, dial)}, t.own}
		t.own = t.tokens
	case l.AzureAD != nil:
		t.tokens = &tokens{&tokenCache{open: openAzure(l.AzureAD)}, t.own}
		t.own = t.tokens
	case l.SigV4 != nil:
		t.own = &signer{config: l.SigV4, next: t.own}
	}
	return t
}

// RoundTrip implements http.RoundTripper. If it cannot fetch the credentials, it returns an Error.
func (t *RoundTripper) RoundTrip(req *http.Request) (*http.Response, error) {
	if hasLeftFirstHost(req) {
		return t.foreign.RoundTrip(req)
	}
	return t.own.RoundTrip(req)
}

// hasLeftFirstHost reports whether an http.Client has followed a redirect to another host on the way to req. As in
// net/http, a subdomain of the first host does not count.
func hasLeftFirstHost(req *http.Request) bool {
	var later []string
	for ; req.Response != nil; req = req.Response.Request {
		later = append(later, req.URL.Hostname())
	}
	for _, host := range later {
		if !strings.HasSuffix(strings.ToLower("."+host), strings.ToLower("."+req.URL.Hostname())) {
			return true
		}
	}
	return false
}

// ShareToken makes t use the cached token of other, which must have the same Login. Call it before the first request.
func (t *RoundTripper) ShareToken(other *RoundTripper) {
	if t.tokens != nil {
		t.tokens.tokenCache = other.tokens.tokenCache
	}
}

// CloseIdleConnections closes the idle connections to the token server.
func (t *RoundTripper) CloseIdleConnections() {
	if t.tokens != nil {
		t.tokens.closeIdle()
	}
}

func withFixedCredentials(c config.HTTPClientConfig, next http.RoundTripper) http.RoundTripper {
	if a := c.Authorization; a != nil {
		next = config.NewAuthorizationCredentialsRoundTripper(a.Type, Secret(a.Credentials, a.CredentialsFile), next)
	}
	if a := c.BasicAuth; a != nil {
		user, password := Secret(a.Username, a.UsernameFile), Secret(a.Password, a.PasswordFile)
		next = config.NewBasicAuthRoundTripper(user, password, next)
	}
	if c.HTTPHeaders != nil {
		next = config.NewHeadersRoundTripper(c.HTTPHeaders, next)
	}
	return next
}

// Secret returns a reader for a value that is given inline or as a file, or nil if neither is set.
func Secret[T ~string](text T, file string) config.SecretReader {
	switch {
	case text != "":
		return config.NewInlineSecret(string(text))
	case file != "":
		return config.NewFileSecret(file)
	}
	return nil
}

// Error is the reason why a request was not sent: its token or its signing key could not be fetched.
type Error struct{ Err error }

func (e Error) Error() string { return e.Err.Error() }
func (e Error) Unwrap() error { return e.Err }

// fetchTimeout bounds a fetch of credentials, which outlives the request that has started it.
const fetchTimeout = 30 * time.Second

// sharedFetch lets concurrent requests share one fetch of credentials. Each request can stop waiting, even if the fetch
// cannot be cancelled.
type sharedFetch[T any] struct{ group singleflight.Group }

// do returns the result of the fetch that is running, or starts one. If it fails, it closes the body of req.
func (f *sharedFetch[T]) do(req *http.Request, fetch func(context.Context) (T, error)) (value T, err error) {
	results := f.group.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
		defer cancel()
		return fetch(ctx)
	})
	select {
	case result := <-results:
		value, _ = result.Val.(T)
		err = result.Err
	case <-req.Context().Done():
		err = req.Context().Err()
	}
	if err == nil {
		return value, nil
	}
	if req.Body != nil {
		_ = req.Body.Close()
	}
	return value, Error{err}
}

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

// azure gets the tokens for azuread from Prometheus' library.
type azure struct {
	library http.RoundTripper
	config  *azuread.AzureADConfig
}

// openAzure returns tokenCache.open for azuread. Opening reads the certificate, if there is one, and contacts nothing.
func openAzure(c *azuread.AzureADConfig) func() (http.RoundTripper, error) {
	return func() (http.RoundTripper, error) {
		library, err := azuread.NewAzureADRoundTripper(c, echoHeaders{})
		if err != nil {
			return nil, fmt.Errorf("azuread: %w", err)
		}
		return &azure{library, c}, nil
	}
}

// azureLayout matches the rules and line breaks in the SDK's errors, and a link whose path the status would hide.
var azureLayout = regexp.MustCompile(`(-{20,}|To troubleshoot, visit \S+|\s)+`)

// RoundTrip turns off the SDK's own retries. They can take over a minute, so that the caller would see a timeout instead
// of the cause. The caller retries anyway.
func (a *azure) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := policy.WithRetryOptions(req.Context(), policy.RetryOptions{MaxRetries: -1})
	resp, err := a.library.RoundTrip(req.WithContext(ctx))
	if err == nil {
		return resp, nil
	}
	text := err.Error()
	if app := a.config.OAuth; app != nil { // the text quotes the response, which may quote the request
		secret := string(app.ClientSecret)
		text = strings.NewReplacer(url.QueryEscape(secret), "<secret>", secret, "<secret>").Replace(text)
	}
	return nil, errors.New("azuread: " + azureLayout.ReplaceAllString(text, " "))
}
