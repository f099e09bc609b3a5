package auth

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/common/config"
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
