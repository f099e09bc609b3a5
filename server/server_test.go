package server_test

import (
	"github.com/highlander-io/highlander/api"

	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server"
	"github.com/highlander-io/highlander/test/expect"
)

// storage is a fake destination that counts the samples that it accepts.
type storage struct {
	*httptest.Server
	samples atomic.Int64
}

// newStorage starts a storage. It refuses requests that contain certain texts. Each text is followed by the answer.
func newStorage(t testing.TB, refused ...string) *storage {
	l := new(storage)
	l.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		compressed, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		raw, err := snappy.Decode(nil, compressed)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		var request prompb.WriteRequest
		if err := request.Unmarshal(raw); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		for i := 0; i < len(refused); i += 2 {
			if bytes.Contains(raw, []byte(refused[i])) {
				http.Error(w, refused[i+1], http.StatusBadRequest)
				return
			}
		}
		for _, series := range request.Timeseries {
			l.samples.Add(int64(len(series.Samples)))
		}
		w.WriteHeader(http.StatusNoContent)
	}))
	t.Cleanup(l.Close)
	return l
}

// node is a single node that runs in the test's process.
type node struct {
	*server.Server
	t    testing.TB
	stop context.CancelFunc
	done chan error
	file string

	address string // address of the web port
	client  *http.Client
	url     string       // URL of the web port, with a password if the port needs one
	ahead   atomic.Int64 // nanoseconds by which the node's clock is ahead
}

func (n *node) configure(text string) config.Config {
	n.t.Helper()
	expect.NoError(n.t, os.WriteFile(n.file, []byte(text), 0o600))
	c, _, err := config.Load(n.file, nil)
	expect.NoError(n.t, err)
	return c
}

func start(t testing.TB, text string) *node {
	t.Helper()
	n := &node{t: t, done: make(chan error, 1), file: filepath.Join(t.TempDir(), "highlander.yml")}
	c := n.configure(text)
	c.Node.ID = "n1"
	c.Storage.Path = filepath.Join(t.TempDir(), "data")
	c.Web.ListenAddress, c.Cluster.BindAddress = "127.0.0.1:0", "127.0.0.1:0"
	overrides := func(next *config.Config) error {
		next.Node, next.Storage, next.Web, next.Cluster = c.Node, c.Storage, c.Web, c.Cluster
		return nil
	}
	log := expect.Value(os.Create(filepath.Join(t.TempDir(), "log")))
	t.Cleanup(func() { log.Close() })
	s, err := server.Open(t.Context(), server.Options{
		Config: c, ConfigFile: n.file, Overrides: overrides, Version: "test", Logger: slog.New(slog.NewTextHandler(log, nil)),
		Now:   func() time.Time { return time.Now().Add(time.Duration(n.ahead.Load())) },
		Fatal: func(err error) { panic(err) },
	})
	expect.NoError(t, err)
	n.Server = s
	var ctx context.Context
	ctx, n.stop = context.WithCancel(context.Background())
	go func() { n.done <- s.Run(ctx) }()
	t.Cleanup(n.end)
	n.connect(log.Name())
	n.waitUntilReady()
	return n
}

// connect reads the address of the web port from the node's log. A node with a web configuration file must have TLS and webUsers.
func (n *node) connect(logFile string) {
	started := regexp.MustCompile(`msg="node started".* web=(\S+) `)
	var match [][]byte
	n.eventually("started", func() bool {
		match = started.FindSubmatch(expect.Value(os.ReadFile(logFile)))
		return match != nil
	})
	n.address = string(match[1])
	n.url = "http://" + n.address
	if n.Config().Web.ConfigFile != "" {
		n.url = "https://rig:right-a@" + n.address
	}
	n.url += n.Config().Web.PathPrefix()
	n.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
}

func (n *node) waitUntilReady() {
	n.eventually("ready", func() bool { code, _ := n.get("/-/ready"); return code == http.StatusOK })
}

func (n *node) status() api.Document { return n.Status(n.t.Context()) }

// destination returns the status of a destination. It is zero if the destination is not registered.
func (n *node) destination(name string) api.DestinationStatus {
	for _, d := range n.status().Destinations {
		if d.Name == name {
			return d
		}
	}
	return api.DestinationStatus{}
}

func (n *node) end() {
	n.stop()
	if err, open := <-n.done; open && err != nil {
		n.t.Errorf("run: %v", err)
	}
	close(n.done)
}

func (n *node) eventually(what string, is func() bool) {
	if expect.Poll(expect.Patience, func() error { return expect.ErrorUnless(is(), "not yet") }) != nil {
		n.t.Helper()
		n.t.Fatalf("not %s in time; status: %+v", what, n.status())
	}
}

// write sends samples of one series and returns the status.
func (n *node) write(query string, times ...int64) int {
	n.t.Helper()
	series := prompb.TimeSeries{Labels: []prompb.Label{{Name: "__name__", Value: "m"}}}
	for _, at := range times {
		series.Samples = append(series.Samples, prompb.Sample{Timestamp: at, Value: float64(at)})
	}
	return n.writeRequest(query, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{series}})
}

func (n *node) writeRequest(query string, request *prompb.WriteRequest) int {
	n.t.Helper()
	raw := expect.Value(request.Marshal())
	answer := expect.Value(n.client.Post(n.url+"/api/v1/write"+query, "application/x-protobuf", bytes.NewReader(snappy.Encode(nil, raw))))
	defer answer.Body.Close()
	return answer.StatusCode
}

func (n *node) get(path string) (int, string) {
	n.t.Helper()
	answer := expect.Value(n.client.Get(n.url + path))
	defer answer.Body.Close()
	body := expect.Value(io.ReadAll(answer.Body))
	return answer.StatusCode, string(body)
}

// admin sends a request to the node's admin socket.
func (n *node) admin(method, path string, arguments any) (int, string) {
	n.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", api.AdminSocket(n.Config().Storage.Path))
	}}}
	body := expect.Value(json.Marshal(arguments))
	request := expect.Value(http.NewRequestWithContext(n.t.Context(), method, "http://node"+path, bytes.NewReader(body)))
	answer := expect.Value(client.Do(request))
	defer answer.Body.Close()
	text := expect.Value(io.ReadAll(answer.Body))
	return answer.StatusCode, string(text)
}

func withDestination(url string) string {
	return "remote_write: [{name: lts, url: '" + url + "'}]\n"
}

func TestWrittenSamplesReachTheStorage(t *testing.T) {
	l := newStorage(t)
	n := start(t, withDestination(l.URL))
	now := time.Now().UnixMilli()
	if got := n.write("?highlander_group=g&highlander_source=a", now, now+1); got != http.StatusNoContent {
		t.Fatalf("current source: status %d", got)
	}
	if got := n.write("?highlander_group=g&highlander_source=b", now, now+1); got != http.StatusAccepted {
		t.Fatalf("standby: status %d", got)
	}
	n.eventually("delivered", func() bool { return l.samples.Load() == 2 })
	n.eventually("counted", func() bool {
		status := n.status()
		return len(status.Groups) == 1 && status.Groups[0].Standby.Requests == 1 && status.Destinations[0].Samples.Delivered == 2
	})
	status := n.status()
	if g := status.Groups[0]; g.Current != "a" || g.Samples.Accepted != 2 || len(g.Sources) != 2 || len(status.Problems) != 0 {
		t.Fatalf("got %+v", status)
	}

	if code, page := n.get("/"); code != http.StatusOK || !strings.Contains(page, "lts") {
		t.Fatalf("status page: %d %s", code, page)
	}
	code, metrics := n.get("/metrics")
	if code != http.StatusOK || !strings.Contains(metrics, `highlander_source_samples_received_total{group="g",source="a",tenant=""} 2`) {
		t.Fatalf("metrics: %d %s", code, metrics)
	}
	problems := expect.Value(promlint.New(strings.NewReader(metrics)).Lint())
	for _, problem := range problems {
		if strings.HasPrefix(problem.Metric, "highlander_") {
			t.Errorf("%s: %s", problem.Metric, problem.Text)
		}
	}
}

// A node without destinations answers everything but writes. When a destination is configured, the node is ready and accepts writes.
func TestNodeWithoutDestinationsRejectsWrites(t *testing.T) {
	n := start(t, "{}")
	if got := n.write("?highlander_source=a", 1); got != http.StatusServiceUnavailable {
		t.Fatalf("status %d, want 503 until a destination is registered", got)
	}
	n.configure(withDestination(newStorage(t).URL))
	expect.NoError(t, n.Reload())
	n.waitUntilReady()
	if got := n.write("?highlander_source=a", 1); got != http.StatusNoContent {
		t.Errorf("status %d, want 204 as soon as the node is ready", got)
	}
	for round := range 20 {
		n.MakeRejectionStale()
		if got := n.write("?highlander_source=a", int64(round+2)); got != http.StatusNoContent {
			t.Errorf("status %d, want 204: the destination is registered, whenever the gate looked last", got)
		}
	}
}

// A node is ready only when all its destinations are registered. So the first write is delivered to every destination.
func TestReadyTakesWritesForAllDestinations(t *testing.T) {
	const destinations = 50
	var text strings.Builder
	text.WriteString("remote_write:\n")
	for i := range destinations {
		fmt.Fprintf(&text, "- {name: d%d, url: 'http://127.0.0.1:1/'}\n", i)
	}
	n := start(t, text.String())
	if got := n.write("?highlander_source=a", 1); got != http.StatusNoContent {
		t.Fatalf("status %d, want 204 as soon as the node is ready", got)
	}
	list := n.status().Destinations
	for _, d := range list {
		if d.Samples.Accepted != 1 {
			t.Errorf("destination %s has %d samples, want 1", d.Name, d.Samples.Accepted)
		}
	}
	if len(list) != destinations {
		t.Errorf("%d destinations are registered, want %d", len(list), destinations)
	}
}

// If a step of Open fails, everything that earlier steps have opened is closed again.
func TestFailedOpenLeavesNothingOpen(t *testing.T) {
	busy := expect.Value(net.Listen("tcp", "127.0.0.1:0"))
	defer busy.Close()
	free := expect.Value(net.Listen("tcp", "127.0.0.1:0"))
	free.Close()
	c := config.Default()
	c.Storage.Path, c.Web.ListenAddress, c.Cluster.BindAddress = t.TempDir(), busy.Addr().String(), free.Addr().String()
	for range 2 { // the second time, directory and cluster port must be free again
		_, err := server.Open(t.Context(), server.Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
		if err == nil || !strings.HasPrefix(err.Error(), "web.listen_address: ") {
			t.Errorf("got %v, want an error of the web port alone", err)
		}
	}
}

func TestAdminCommands(t *testing.T) {
	l := newStorage(t)
	n := start(t, withDestination(l.URL))
	for _, source := range []string{"a", "b"} {
		n.write("?highlander_group=g&highlander_source="+source, time.Now().UnixMilli())
	}
	tests := []struct {
		name      string
		path      string
		arguments map[string]any
		code      int
		text      string
	}{
		{"promote", "/v1/source", map[string]any{"op": "promote", "group": "g", "source": "b"}, 200, ""},
		{"unknown group", "/v1/source", map[string]any{"op": "pin", "group": "h", "source": "b"}, 404, "g"},
		{"unknown source", "/v1/source", map[string]any{"op": "pin", "group": "g", "source": "c"}, 404, "a, b"},
		{"unknown operation", "/v1/source", map[string]any{"op": "halt", "group": "g"}, 400, "promote"},
		{"unknown argument", "/v1/source", map[string]any{"op": "pin", "grup": "g"}, 400, "grup"},
		{"weight", "/v1/source", map[string]any{"op": "weight", "group": "g", "source": "a", "weight": 7}, 200, ""},
		{"forget current", "/v1/source", map[string]any{"op": "forget", "group": "g", "source": "b"}, 409, "current"},
		{"pause", "/v1/destination", map[string]any{"op": "pause", "name": "lts"}, 200, ""},
		{"resume", "/v1/destination", map[string]any{"op": "resume", "name": "lts"}, 200, ""},
		{"unknown destination", "/v1/destination", map[string]any{"op": "pause", "name": "x"}, 404, "lts"},
		{"forget configured", "/v1/destination", map[string]any{"op": "forget", "name": "lts"}, 409, "configuration"},
		{"purge nothing", "/v1/dead-letter", map[string]any{"op": "purge"}, 200, ""},
		{"retry nothing", "/v1/dead-letter", map[string]any{"op": "retry"}, 200, ""},
		{"retry unknown", "/v1/dead-letter", map[string]any{"op": "retry", "id": "x"}, 404, "x"},
		{"remove unknown node", "/v1/cluster/remove", map[string]any{"node": "n9"}, 404, "n1"},
		{"join nowhere", "/v1/cluster/join", map[string]any{}, 400, "address"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			code, text := n.admin(http.MethodPost, test.path, test.arguments)
			if code != test.code || !strings.Contains(text, test.text) || strings.Contains(text, "fsm: ") {
				t.Fatalf("got %d %s, want %d and %q", code, text, test.code, test.text)
			}
		})
	}
	if code, text := n.admin(http.MethodGet, "/v1/status", nil); code != 200 || !strings.Contains(text, `"reason": "promote"`) {
		t.Fatalf("history: %d %s", code, text)
	}
}

func TestReload(t *testing.T) {
	first, second := newStorage(t), newStorage(t)
	n := start(t, withDestination(first.URL))
	hash := n.Config().Hash()

	n.configure("{}")
	expect.NoError(t, os.WriteFile(n.file, []byte("remote_wride: []\n"), 0o600))
	if err := n.Reload(); err == nil || !strings.Contains(err.Error(), "remote_wride") {
		t.Fatalf("a bad file was taken: %v", err)
	}
	for keys, want := range map[string]string{
		"bearer_token_file: /nowhere":           "cannot read the file",
		"tls_config: {ca_file: " + n.file + "}": "expected a certificate in PEM",
	} {
		n.configure("remote_write: [{name: lts, url: '" + first.URL + "', " + keys + "}]\n")
		expect.Error(t, n.Reload(), nil, want)
	}
	if got := n.Config().Hash(); got != hash {
		t.Fatal("a bad file changed the configuration")
	}

	n.configure("remote_write: [{name: lts, url: '" + first.URL + "'}, {name: two, url: '" + second.URL + "'}]\n")
	expect.NoError(t, n.Reload())
	n.eventually("registered", func() bool { return n.destination("two").Name != "" })
	n.write("?highlander_source=a", time.Now().UnixMilli())
	n.eventually("delivered to both", func() bool { return first.samples.Load() == 1 && second.samples.Load() == 1 })

	// What needs a restart waits for it, however often the file is read.
	before := n.Config().Standby
	n.configure(withDestination(first.URL) + "standby: {margin: 10m, buffer_bytes: 16MiB}\n")
	for range 2 {
		expect.NoError(t, n.Reload())
		if got := n.Config(); got.Standby != before || len(got.RemoteWrite) != 1 {
			t.Fatalf("after a reload: standby %+v, want %+v; %d destinations, want 1", got.Standby, before, len(got.RemoteWrite))
		}
	}
	answer, err := n.client.Post(n.url+"/-/reload", "", nil)
	if err != nil || answer.StatusCode != http.StatusForbidden {
		t.Fatalf("reload over HTTP without web.enable_lifecycle: %v, %+v", err, answer)
	}
	answer.Body.Close()
}

// A switchover needs the last batches of the old source, which are older than its failover_timeout. That holds after a reload as well.
func TestReloadedFailoverTimeoutKeepsCutoffs(t *testing.T) {
	file := withDestination(newStorage(t).URL)
	n := start(t, file)
	n.configure(file + "sources: {overrides: [{groups: [edge], failover_timeout: 10m}]}\n")
	expect.NoError(t, n.Reload())
	n.write("?highlander_group=edge&highlander_source=a", time.Now().UnixMilli())
	last := n.status().Storage.LastIndex
	for range 10 {
		now := time.Now().Add(time.Duration(n.ahead.Add(int64(time.Minute))))
		expect.Equal(t, "answer", n.write("?highlander_group=prod&highlander_source=a", now.UnixMilli()), http.StatusNoContent)
	}
	if from := n.CutoffsFrom(); from > last {
		t.Errorf("cutoffs are built from index %d on, but the silent source has no batch after %d", from, last)
	}
}

// The limit that a node derives from its disk counts everywhere, is logged once, and needs no restart after a reload.
func TestDerivedLimit(t *testing.T) {
	for _, tt := range []struct {
		set     config.Bytes
		derived int // lines in the log about a derived limit
	}{{0, 1}, {5 * config.GiB, 0}} {
		dir := t.TempDir()
		file := writeFile(t, filepath.Join(dir, "highlander.yml"), fmt.Sprintf(
			"storage: {path: %s/data, max_bytes: %s}\nweb: {listen_address: '127.0.0.1:0'}\ncluster: {bind_address: '127.0.0.1:0'}\n", dir, tt.set))
		c, _, err := config.Load(file, nil)
		expect.NoError(t, err)
		var log bytes.Buffer
		s, err := server.Open(t.Context(), server.Options{
			Config: c, ConfigFile: file, Logger: slog.New(slog.NewTextHandler(&log, nil)), Fatal: func(err error) { panic(err) },
		})
		expect.NoError(t, err)
		limit := int64(s.Config().Storage.MaxBytes)
		if tt.set == 0 && limit < server.DerivedBytesMin || tt.set > 0 && limit != int64(tt.set) {
			t.Errorf("max_bytes: %s: the limit is %d", tt.set, limit)
		}
		if got := s.Status(t.Context()).Storage.MaxBytes; got != limit || s.EnforcedMaxBytes() != limit {
			t.Errorf("max_bytes: %s: the status shows %d, the storage has %d, want %d", tt.set, got, s.EnforcedMaxBytes(), limit)
		}
		err = errors.Join(s.Reload(), s.Close())
		if got := int64(s.Config().Storage.MaxBytes); err != nil || got != limit {
			t.Errorf("max_bytes: %s: after a reload the limit is %d, want %d (%v)", tt.set, got, limit, err)
		}
		if text := log.String(); strings.Count(text, "storage.max_bytes is not set") != tt.derived || strings.Contains(text, "need a restart") {
			t.Errorf("max_bytes: %s: want %d lines about a derived limit, and none about a restart:\n%s", tt.set, tt.derived, text)
		}
	}
}

// A log above storage.max_bytes takes writes, if the destinations have everything in it. It still holds the last 128 entries, and could
// never get rid of them without new ones.
func TestSmallLogWithoutBacklog(t *testing.T) {
	l := newStorage(t)
	n := start(t, "storage: {max_bytes: 2MiB}\n"+withDestination(l.URL))
	const samples = 50_000
	values := rand.New(rand.NewPCG(1, 2))
	at := time.Now().UnixMilli() - 10*samples
	for n.status().Storage.WALBytes < 5<<20 {
		series := prompb.TimeSeries{Labels: []prompb.Label{{Name: "__name__", Value: "m"}}}
		for range samples {
			at++
			series.Samples = append(series.Samples, prompb.Sample{Timestamp: at, Value: values.Float64()})
		}
		request := &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{series}}
		n.eventually("taken", func() bool { return n.writeRequest("?highlander_source=a", request) == http.StatusNoContent })
	}
}
