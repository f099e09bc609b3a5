package auth

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/prometheus/prometheus/storage/remote/azuread"
)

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
