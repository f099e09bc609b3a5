package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

// fakeStorage accepts remote write 1.0 and 2.0. Its answers depend on the age of the sample.
func fakeStorage(t *testing.T, answer func(w http.ResponseWriter, age time.Duration)) *httptest.Server {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			http.NotFound(w, r)
			return
		}
		compressed, _ := io.ReadAll(r.Body)
		raw, err := snappy.Decode(nil, compressed)
		if err != nil {
			t.Error(err)
		}
		if len(raw) == 0 { // doctor asks whether this is a highlander
			return
		}
		var ms int64
		if strings.Contains(r.Header.Get("Content-Type"), "v2.Request") {
			var request writev2.Request
			if err := request.Unmarshal(raw); err != nil || request.Symbols[request.Timeseries[0].LabelsRefs[1]] != "highlander_doctor" {
				t.Errorf("%v: %+v", err, request)
			}
			ms = request.Timeseries[0].Samples[0].Timestamp
			w.Header().Set("X-Prometheus-Remote-Write-Samples-Written", "1")
		} else {
			var request prompb.WriteRequest
			if err := request.Unmarshal(raw); err != nil || request.Timeseries[0].Labels[0].Value != "highlander_doctor" {
				t.Errorf("%v: %+v", err, request)
			}
			ms = request.Timeseries[0].Samples[0].Timestamp
		}
		answer(w, time.Since(time.UnixMilli(ms)))
	}))
	t.Cleanup(s.Close)
	return s
}

// `doctor` describes each kind of destination, and nodes that do not answer.
func TestDoctor(t *testing.T) {
	good := fakeStorage(t, refuseAncient)
	young := fakeStorage(t, func(w http.ResponseWriter, age time.Duration) {
		if age > time.Hour {
			http.Error(w, "out of bounds", http.StatusBadRequest)
		}
	})
	onlyV1 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Content-Type"), "v2.Request") {
			http.Error(w, "no such message", http.StatusUnsupportedMediaType)
		}
	}))
	defer onlyV1.Close()
	closed := fakeStorage(t, func(w http.ResponseWriter, _ time.Duration) { http.Error(w, "no org id", http.StatusUnauthorized) })
	own := api.Document{Cluster: api.ClusterStatus{UUID: "own"}}
	highlander := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/v1/status" {
			api.Respond(w, http.StatusOK, own)
			return
		}
		_, _ = io.WriteString(w, "highlander is healthy.\n")
	}))
	defer highlander.Close()
	late := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", time.Now().Add(-5*time.Minute).UTC().Format(http.TimeFormat))
	}))
	defer late.Close()
	vmagent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Server-Hostname", "vm")
		if r.URL.Path == "/flags" {
			_, _ = io.WriteString(w, "-streamAggr.dedupInterval=\"30s\"\n")
		}
	}))
	defer vmagent.Close()
	other := expect.Value(net.Listen("tcp", "127.0.0.1:0"))
	defer other.Close()
	gone := expect.Value(net.Listen("tcp", "127.0.0.1:0"))
	gone.Close()
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = own
	file := filepath.Join(t.TempDir(), "h.yml")
	const push = "/api/v1/push"
	for _, tt := range []struct {
		config string
		status int
		want   []string
	}{
		{"{name: lts, url: " + good.URL + push + "}", exitDone, []string{"✓ the configuration is valid: 1 node, 1 destination, no TLS", "✓ lts accepts samples, including old ones", "✓ the cluster has no problems"}},
		{"{name: lts, protobuf_message: io.prometheus.write.v2.Request, url: " + good.URL + push + "}", exitDone, []string{"✓ lts accepts samples, including old ones"}},
		{"{name: lts, protobuf_message: io.prometheus.write.v2.Request, url: " + onlyV1.URL + push + "}", exitDone, []string{"✓ lts accepts samples, including old ones"}},
		{"{name: lts, url: " + young.URL + push + "}", exitDone, []string{"! lts accepts samples, but none that are 2h old: HTTP 400: out of bounds", "out_of_order_time_window"}},
		{"{name: lts, url: " + closed.URL + push + "}", exitFailed, []string{"✗ lts is unreachable or refuses writes: HTTP 401: no org id"}},
		{"{name: lts, url: " + highlander.URL + push + "}", exitFailed, []string{"✗ lts is highlander itself"}},
		{"{name: lts, url: " + late.URL + push + "}", exitDone, []string{"! the clocks of lts and this machine are 5m apart"}},
		{"{name: lts, url: " + vmagent.URL + push + "}", exitDone, []string{"! lts runs with -streamAggr.dedupInterval=30s"}},
		{"{name: lts, urll: x}", exitFailed, []string{"✗ " + file + `:1: unknown key "remote_write[0].urll"`}},
		{"{name: lts, url: " + good.URL + push + "}]\ncluster: {join: [" + other.Addr().String() + ", " + gone.Addr().String() + ", '127.0.0.1:6746']}\nsources: {labels: []}\n#", exitFailed,
			[]string{"✓ node " + other.Addr().String() + " is reachable", "✗ node " + gone.Addr().String() + " is unreachable: "}},
		{"{name: lts, url: " + good.URL + push + "}]\ncluster: {join: ['localhost:6746', '127.0.0.1:6746']}\n#", exitFailed, []string{"✗ cluster.join names this node more than once: localhost:6746 and 127.0.0.1:6746"}},
	} {
		write(t, file, "remote_write: ["+tt.config+"]\n")
		a.answers["GET /v1/config"] = api.ConfigInForce{File: file}
		status, out, errOut := a.do("doctor")
		if status != tt.status || errOut != "" {
			t.Errorf("%s: status %d, %s", tt.config, status, errOut)
		}
		for _, want := range tt.want {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
				t.Errorf("%s: no %q in\n%s", tt.config, want, out)
			}
		}
	}
	byFlag := config.Default()
	byFlag.AddRemoteWrite(good.URL+push, "--remote-write.url")
	text := expect.Value(byFlag.Marshal())
	a.answers["GET /v1/config"] = api.ConfigInForce{YAML: string(text)}
	if status, out, _ := a.do("doctor"); status != exitDone || !strings.Contains(out, "✓ remote-0 accepts samples, including old ones") || strings.Contains(out, "! ") {
		t.Errorf("a node without a file: status %d, %s", status, out)
	}
	write(t, file, "{}")
	a.answers["GET /v1/config"] = api.ConfigInForce{File: file, YAML: string(text), ByFlags: []string{"remote-0"}}
	if status, out, _ := a.do("doctor"); status != exitDone || !strings.Contains(out, "✓ remote-0 accepts samples") {
		t.Errorf("a node with a file and a flag: status %d, %s", status, out)
	}
	if _, out, _ := a.do("doctor", file, "--output", "json"); !json.Valid([]byte(out)) {
		t.Errorf("not JSON: %s", out)
	}
	newTestProgram().check(t, "doctor --storage.path "+t.TempDir(), exitFailed, "highlander doctor FILE")
}

// A node whose certificate is of another CA does answer, but the cluster refuses it.
func TestDoctorChecksCertificatesOfNodes(t *testing.T) {
	own := makeCluster(t)
	listen := func(dir string) string {
		node := httptest.NewUnstartedServer(nil)
		node.TLS = tlsConfig(t, dir, "n2")
		node.StartTLS()
		t.Cleanup(node.Close)
		return node.Listener.Addr().String()
	}
	good, foreign, file := listen(own), listen(makeCluster(t)), filepath.Join(own, "h.yml")
	const text = "cluster: {join: ['127.0.0.1:6746', '%s', '%s'], tls: {ca_file: ca.crt, cert_file: n1.crt, key_file: n1.key}}"
	write(t, file, fmt.Sprintf(text, good, foreign))
	checkNow(t, "doctor "+file+" --storage.path "+own, exitFailed, "✓ node "+good+" is reachable", "✗ node "+foreign+" has an invalid certificate")
}

// After a sample of now, a Prometheus would refuse a backlog of three hours.
func TestDoctorSendsNothingNewerThanBacklog(t *testing.T) {
	storage := fakeStorage(t, func(_ http.ResponseWriter, age time.Duration) {
		expect.Equal(t, "the sample is as old as the backlog", age >= 3*time.Hour, true)
	})
	a := newFakeAdmin(t)
	a.answers["GET /v1/config"] = api.ConfigInForce{YAML: "remote_write: [{name: lts, url: " + storage.URL + "/w}]"}
	a.answers["GET /v1/status"] = api.Document{Destinations: []api.DestinationStatus{{Backlog: api.Backlog{OldestSeconds: 3 * 3600}}}}
	if status, out, _ := a.do("doctor"); status != exitDone || !strings.Contains(out, "✓ lts accepts a sample as old as") {
		t.Errorf("status %d, %s", status, out)
	}
}

func TestDoctorTestsTheConfiguredWindow(t *testing.T) {
	storage := fakeStorage(t, func(w http.ResponseWriter, age time.Duration) {
		if age > 3*time.Hour {
			http.Error(w, "too old sample", http.StatusBadRequest)
		}
	})
	for _, tt := range []struct {
		keys    string
		backlog float64
		status  int
		want    string
	}{
		{"out_of_order_time_window: 5h", 0, exitDone, "! lts accepts samples that are 2h15m old, but none that are 4h30m old"},
		{"out_of_order_time_window: 100m", 0, exitDone, "✓ lts accepts samples, including one that is 1h30m old"},
		{"out_of_order_time_window: 7d, newest_first: true", 0, exitFailed, "✗ lts accepts samples that are 2h2"},
		{"out_of_order_time_window: 7d", 3600, exitDone, "! the out_of_order_time_window of 7d is not confirmed"},
	} {
		a := newFakeAdmin(t)
		a.answers["GET /v1/config"] = api.ConfigInForce{YAML: "remote_write: [{name: lts, url: " + storage.URL + "/w, " + tt.keys + "}]"}
		a.answers["GET /v1/status"] = api.Document{Destinations: []api.DestinationStatus{{Backlog: api.Backlog{OldestSeconds: tt.backlog}}}}
		status, out, _ := a.do("doctor")
		if status != tt.status || !strings.Contains(strings.Join(strings.Fields(out), " "), tt.want) {
			t.Errorf("%s: status %d, want %q in\n%s", tt.keys, status, tt.want, out)
		}
	}
}

// vmagent and Mimir with ingest storage respond before a sample is judged.
func TestDoctorCertifiesNoWindowOfAStorageThatConfirmsEverything(t *testing.T) {
	storage := fakeStorage(t, func(http.ResponseWriter, time.Duration) {})
	for keys, want := range map[string]string{
		"out_of_order_time_window: 12h": "! lts accepts samples, but its out_of_order_time_window of 12h is not confirmed",
		"newest_first: false":           "✓ lts accepts samples, including old ones",
	} {
		a := newFakeAdmin(t)
		a.answers["GET /v1/config"] = api.ConfigInForce{YAML: "remote_write: [{name: lts, url: " + storage.URL + "/w, " + keys + "}]"}
		a.answers["GET /v1/status"] = api.Document{}
		status, out, _ := a.do("doctor")
		words := strings.Join(strings.Fields(out), " ")
		if status != exitDone || !strings.Contains(words, want) || !strings.Contains(words, "its 2xx does not show what is stored") {
			t.Errorf("%s: status %d, want %q and the limit of a 2xx in\n%s", keys, status, want, out)
		}
	}
}
