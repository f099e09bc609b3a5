package auth

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/prometheus/storage/remote/azuread"

	"github.com/highlander-io/highlander/test/expect"
)

// failing stands for a library that cannot get a token.
type failing struct{ text string }

func (f *failing) RoundTrip(*http.Request) (*http.Response, error) { return nil, errors.New(f.text) }

func TestAzureErrorIsOneLineWithoutTheSecret(t *testing.T) {
	a := azure{
		library: &failing{"RESPONSE 401\n----------------------\nTo troubleshoot, visit https://x\n{\n  hid+den is wrong in hid%2Bden\n}"},
		config:  &azuread.AzureADConfig{OAuth: &azuread.OAuthConfig{ClientSecret: "hid+den"}},
	}
	_, err := a.RoundTrip(httptest.NewRequest(http.MethodGet, "/", nil))
	expect.Equal(t, "error", fmt.Sprint(err), "azuread: RESPONSE 401 { <secret> is wrong in <secret> }")
}

// Prometheus' library reads a certificate only when it is opened.
func TestLibraryIsOpenedAgainAfterAFailedFetch(t *testing.T) {
	libraries := []http.RoundTripper{&failing{"the certificate has expired"}, echoHeaders{}}
	cache := tokenCache{open: func() (http.RoundTripper, error) {
		next := libraries[0]
		libraries = libraries[1:]
		return next, nil
	}}
	for _, want := range []string{"the certificate has expired", "<nil>", "<nil>"} {
		_, err := cache.get(httptest.NewRequest(http.MethodGet, "/", nil))
		expect.Equal(t, "error", fmt.Sprint(err), want)
	}
}
