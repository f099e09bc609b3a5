package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
)

// checkDoctor runs doctor on a node with this configuration and status, and looks for texts in its unwrapped output.
func checkDoctor(t *testing.T, yaml string, doc api.Document, wantStatus int, wants ...string) (output string) {
	t.Helper()
	a := newFakeAdmin(t)
	a.answers["GET /v1/config"] = api.ConfigInForce{YAML: yaml}
	a.answers["GET /v1/status"] = doc
	status, out, _ := a.do("doctor")
	output = strings.Join(strings.Fields(out), " ")
	for _, want := range wants {
		if status != wantStatus || !strings.Contains(output, want) {
			t.Errorf("%s: status %d, want %d and %q in\n%s", yaml, status, wantStatus, want, out)
		}
	}
	return output
}

func serveForDoctor(t *testing.T, handler http.HandlerFunc) (url string) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestDoctorFindsAStorageThatConfirmsAnyAgeWithoutAWindow(t *testing.T) {
	withBacklog := api.Document{Destinations: []api.DestinationStatus{{Backlog: api.Backlog{OldestSeconds: 3 * 3600}}}}
	for want, answer := range map[string]func(http.ResponseWriter, time.Duration){
		"! lts may discard an old backlog": func(http.ResponseWriter, time.Duration) {},
		"✓ lts acknowledges samples before validating them": func(w http.ResponseWriter, _ time.Duration) {
			w.Header().Set("X-Server-Hostname", "vm")
		},
		"! lts may acknowledge old samples without storing them": func(w http.ResponseWriter, age time.Duration) {
			if age > 24*time.Hour {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		},
	} {
		yaml := "remote_write: [{name: lts, url: " + fakeStorage(t, answer).URL + "/w}]"
		checkDoctor(t, yaml, api.Document{}, exitDone, want)
		checkDoctor(t, yaml, withBacklog, exitDone, want)
	}
}

func TestDoctorUsesTheConfiguredCompression(t *testing.T) {
	for _, tt := range []struct {
		compression   string
		forZstd, exit int
		want          string
	}{
		{"zstd", http.StatusNotAcceptable, exitFailed, "(sent with compression: zstd) → If a gateway refuses that encoding"},
		{"zstd", http.StatusUnsupportedMediaType, exitDone, "✓ lts accepts samples"}, // delivery also falls back to Snappy
		{"zstd", http.StatusNoContent, exitDone, "✓ lts accepts samples"},
		{"snappy", http.StatusNotAcceptable, exitDone, "✓ lts accepts samples"},
		{"compact", http.StatusNotAcceptable, exitDone, "✓ lts accepts samples"},
	} {
		url := serveForDoctor(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Content-Encoding") == "zstd" {
				w.WriteHeader(tt.forZstd)
			}
		})
		yaml := "remote_write: [{name: lts, url: " + url + "/w, compression: " + tt.compression + "}]"
		checkDoctor(t, yaml, api.Document{}, tt.exit, tt.want)
	}
}

func TestDoctorTestsWhatVerifyNeeds(t *testing.T) {
	alive := serveForDoctor(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/api/v1/status/config":
			_, _ = io.WriteString(w, `{"status":"success","data":{"yaml":"global: {}"}}`)
		case r.URL.Path != "/api/v1/query":
			http.NotFound(w, r)
		case r.Header.Get("X-Scope-OrgID") != "ops":
			http.Error(w, "no org id", http.StatusUnauthorized)
		default:
			_, _ = io.WriteString(w, `{"status":"success","data":{"resultType":"matrix","result":[]}}`)
		}
	})
	dead := httptest.NewServer(nil)
	dead.Close()
	destination := "remote_write: [{name: lts, url: " + fakeStorage(t, refuseAncient).URL + "/w, headers: {X-Scope-OrgID: ops}"
	check := func(rest string, wants ...string) string {
		t.Helper()
		return checkDoctor(t, destination+rest, api.Document{}, exitDone, wants...)
	}
	out := check("}]\nverify: {prometheus: ['"+alive+"'], query_url: '"+alive+"'}",
		"✓ verify and refill can reach Prometheus at "+alive, "✓ verify and refill can reach the query API of lts")
	if strings.Contains(out, "! ") {
		t.Errorf("a warning in %s", out)
	}
	check("}]\nverify: {prometheus: ['"+dead.URL+"', '"+alive+"'], query_url: '"+dead.URL+"'}",
		"! verify and refill cannot read Prometheus at "+dead.URL, "✓ verify and refill can reach Prometheus at "+alive,
		"! verify and refill cannot read the query API of lts: "+dead.URL+" is unreachable", "check verify.query_url")
	check(", verify: {query_url: '"+alive+"/wrong'}}]", "has no query API")
}

// refuseAncient responds like a storage with a window of a month.
func refuseAncient(w http.ResponseWriter, age time.Duration) {
	if age > 30*24*time.Hour {
		http.Error(w, "too old sample", http.StatusBadRequest)
	}
}
