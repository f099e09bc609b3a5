package client_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/prometheus/common/config"
	"github.com/prometheus/prometheus/storage/remote/azuread"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
)

// managedIdentity returns options whose tokens come from a mock. With these variables, the SDK asks only that endpoint,
// and never Azure's metadata address. The identity is new, because the SDK has one token cache for the whole process.
func managedIdentity(t *testing.T, url string, endpoint http.HandlerFunc) client.Options {
	t.Helper()
	t.Setenv("IDENTITY_ENDPOINT", serve(t, endpoint))
	t.Setenv("IDENTITY_HEADER", "mock")
	t.Setenv("IDENTITY_SERVER_THUMBPRINT", "")
	o := client.Options{URL: url}
	o.HTTP = config.HTTPClientConfig{FollowRedirects: true}
	o.AzureAD = &azuread.AzureADConfig{
		Cloud: azuread.AzurePublic, ManagedIdentity: &azuread.ManagedIdentityConfig{ClientID: uuid.NewV4().String()},
	}
	return o
}

func grantAzureToken(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprintf(w, `{"access_token": "hidden-token", "expires_on": "%d"}`, time.Now().Add(time.Hour).Unix())
}

func TestAzureTokenIsFetchedAgainAfterAFailureAndThenCached(t *testing.T) {
	url := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer hidden-token" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	var fetches atomic.Int32
	c := open(t, managedIdentity(t, url, func(w http.ResponseWriter, r *http.Request) {
		if fetches.Add(1) == 1 {
			http.Error(w, `{"error_description": "Identity not found"}`, http.StatusInternalServerError)
			return
		}
		grantAzureToken(w, r)
	}))
	expect.Equal(t, "token requests before the first write", fetches.Load(), 0)
	if a := c.Send(t.Context(), request()); a.Outcome != client.Retry || !strings.Contains(a.Text, "Identity not found") {
		t.Errorf("without a token: %s, %s", a.Outcome, a)
	}
	for range 3 {
		expect.Equal(t, "outcome", c.Send(t.Context(), request()).Outcome, client.Delivered)
	}
	expect.Equal(t, "token requests", fetches.Load(), 2)
}

func TestSilentTokenServerIsNamed(t *testing.T) {
	o := managedIdentity(t, serve(t, http.NotFound), func(http.ResponseWriter, *http.Request) { <-t.Context().Done() })
	o.Timeout = 50 * time.Millisecond
	a := open(t, o).Send(t.Context(), request())
	expect.Equal(t, "outcome", a.Outcome, client.Retry)
	expect.Equal(t, "text", a.Text, "no credentials within 50ms: the server that issues them is not responding")
}

func TestAzureTokenStaysWithItsHost(t *testing.T) {
	url := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/away" {
			http.Redirect(w, r, "http://"+strings.Replace(r.Host, "127.0.0.1", "localhost", 1), http.StatusTemporaryRedirect)
			return
		}
		http.Error(w, fmt.Sprintf("got %q", r.Header.Get("Authorization")), http.StatusForbidden)
	})
	for path, want := range map[string]string{"/": `got "<secret>"`, "/away": `got ""`} {
		a := open(t, managedIdentity(t, url+path, grantAzureToken)).Send(t.Context(), request())
		expect.Equal(t, a.Text+" begins with "+want, strings.HasPrefix(a.Text, want), true)
	}
}
