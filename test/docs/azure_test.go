package docs

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The page's destination logs in as Microsoft Entra demands it for a client secret, and writes with the token.
func TestAzureWithAClientSecret(t *testing.T) {
	var written atomic.Int32
	azure := http.NewServeMux()
	azure.HandleFunc("POST /TENANT/oauth2/v2.0/token", func(w http.ResponseWriter, r *http.Request) {
		isRight := r.PostFormValue("client_id") == "CLIENT" && r.PostFormValue("client_secret") == "s3cret" &&
			r.PostFormValue("grant_type") == "client_credentials" && r.PostFormValue("scope") == "https://monitor.azure.com//.default"
		if !isRight {
			http.Error(w, `{"error":"invalid_client"}`, http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(`{"token_type":"Bearer","expires_in":3599,"access_token":"granted"}`))
	})
	azure.HandleFunc("POST /dataCollectionRules/RULE/streams/Microsoft-PrometheusMetrics/api/v1/write", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer granted" || r.URL.Query().Get("api-version") == "" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		written.Add(1)
	})
	mock := httptest.NewServer(azure)
	defer mock.Close()
	var file struct {
		RemoteWrite []harness.Map `yaml:"remote_write"`
	}
	expect.NoError(t, yaml.Unmarshal([]byte(replaceTexts(t, blockAfterMark(t, "docs/storages.md", "azure"),
		"https://ENDPOINT.metrics.ingest.monitor.azure.com", mock.URL, "https://login.microsoftonline.com", mock.URL,
		"/etc/highlander/azure-secret", writeTempFile(t, "secret", "s3cret"))), &file))

	r := harness.NewRig(t, 1)
	r.Nodes[0].SetDestinations(file.RemoteWrite...)
	r.Start().Source("a").Burst(1)
	r.WaitDestination("azure", "to have the samples", func(d harness.Destination) bool { return d.Samples.Delivered > 0 })
	expect.Equal(t, "a request had the token", written.Load() > 0, true)
}

// With these variables, the SDK asks only the mock for a token, and never Azure's metadata address.
func TestAzureWithAManagedIdentity(t *testing.T) {
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/token":
			_, _ = w.Write([]byte(`{"token_type":"Bearer","expires_in":3599,"access_token":"granted"}`))
		case r.Header.Get("Authorization") != "Bearer granted":
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer mock.Close()
	var file struct {
		RemoteWrite []harness.Map `yaml:"remote_write"`
	}
	expect.NoError(t, yaml.Unmarshal([]byte(replaceTexts(t, blockAfterMark(t, "docs/storages.md", "azuread"),
		"https://ENDPOINT.metrics.ingest.monitor.azure.com", mock.URL)), &file))

	r := harness.NewRig(t, 1)
	r.Nodes[0].Prefix = []string{
		"env", "IDENTITY_ENDPOINT=" + mock.URL + "/token", "IDENTITY_HEADER=mock", "IDENTITY_SERVER_THUMBPRINT=",
	}
	r.Nodes[0].SetDestinations(file.RemoteWrite...)
	r.Start().Source("a").Burst(1)
	r.WaitDestination("azure", "to have the samples", func(d harness.Destination) bool { return d.Samples.Delivered > 0 })
}
