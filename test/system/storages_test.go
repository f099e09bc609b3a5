package system

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// startFor starts a node that writes to a real storage, and pauses that destination.
func startFor(t *testing.T, address string) *harness.Rig {
	nodes := harness.NewCluster(t, 1, harness.DestinationAt("lts", address))
	r := harness.RigOf(&harness.Storage{Name: "lts", Log: &history.Log{}}, nodes)
	r.Set("sources", "failover_timeout", "10m").Start()
	r.Nodes[0].Must("destination", "pause", "lts")
	waitDestinationState(r, "lts", "paused")
	return r
}

// writeBacklog sends the scrapes of a group, one every 15 s and the last one now.
func writeBacklog(r *harness.Rig, group string, series, scrapes int) {
	a := r.Source("a")
	a.Group, a.Series, a.Step = group, series, 15*time.Second
	a.Base = time.Now().Add(-time.Duration(scrapes) * a.Step)
	a.Burst(scrapes)
}

func deliverBacklog(r *harness.Rig) harness.Destination {
	r.Nodes[0].Must("destination", "resume", "lts")
	r.WaitDrained("lts")
	return r.Destination("lts")
}

// startProxy forwards requests to a storage, unless decide has responded. It gets the body, and a function that forwards
// the request and discards the response.
func startProxy(t *testing.T, to string, decide func(w http.ResponseWriter, r *http.Request, body []byte, forward func()) bool) string {
	target := expect.Value(url.Parse(to))
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: target.Scheme, Host: target.Host})
	var connections atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if err == nil && !decide(w, r, body, func() { proxy.ServeHTTP(httptest.NewRecorder(), r) }) {
			proxy.ServeHTTP(w, r)
		}
	}))
	server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, connectionNumber{}, connections.Add(1))
	}
	server.Start()
	t.Cleanup(server.Close)
	return server.URL + target.Path
}

type connectionNumber struct{}

func expectStored(t *testing.T, p *harness.Prometheus, group string, want int) {
	t.Helper()
	counts, err := harness.Query("http://"+p.Web, fmt.Sprintf(`sum(count_over_time(numbered_total{job=%q}[4h]))`, group))
	if err != nil || len(counts) != 1 || int(counts[0]) != want {
		t.Errorf("the storage has %v samples of group %s, want %d; %v", counts, group, want, err)
	}
}

// A real Prometheus without an out-of-order window gets two hours of backlog through something that is in the way. It has
// every sample afterwards, and each counts as delivered.
func TestPrometheusBehindObstacles(t *testing.T) {
	t.Parallel()
	const series, scrapes = 100, 480
	var requests atomic.Int64
	for name, decide := range map[string]func(http.ResponseWriter, *http.Request, []byte, func()) bool{
		"a size limit": func(w http.ResponseWriter, _ *http.Request, body []byte, _ func()) bool {
			if len(body) > 600 {
				w.WriteHeader(http.StatusRequestEntityTooLarge)
			}
			return len(body) > 600
		},
		"lost responses": func(_ http.ResponseWriter, _ *http.Request, _ []byte, forward func()) bool {
			if requests.Add(1)%100 == 0 {
				forward()
				panic(http.ErrAbortHandler)
			}
			return false
		},
		"one of two proxies responds with its error page": func(w http.ResponseWriter, r *http.Request, _ []byte, _ func()) bool {
			number, _ := r.Context().Value(connectionNumber{}).(int64)
			if number%2 == 1 {
				http.Error(w, "<html><head><title>400 Bad Request</title></head></html>", http.StatusBadRequest)
			}
			return number%2 == 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
			r := startFor(t, startProxy(t, p.ReceiveURL(), decide))
			writeBacklog(r, "g", series, scrapes)
			if d := deliverBacklog(r); d.Samples.Delivered != series*scrapes {
				t.Errorf("%+v", d.Samples)
			}
			expectStored(t, p, "g", series*scrapes)
		})
	}
}

// highlander is killed before it gets a response from a Prometheus with a window of five minutes. What it sends again of
// one group is too old by then, and costs another group nothing.
func TestRepeatsAfterCrashCostNoOtherGroup(t *testing.T) {
	t.Parallel()
	p := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "5m"})
	var requests atomic.Int64
	stored := make(chan struct{})
	r := startFor(t, startProxy(t, p.ReceiveURL(), func(_ http.ResponseWriter, r *http.Request, _ []byte, forward func()) bool {
		if requests.Add(1) != 50 {
			return false
		}
		forward()
		close(stored)
		<-r.Context().Done()
		return true
	}))
	writeBacklog(r, "one", 100, 60)
	writeBacklog(r, "other", 30, 60)
	r.Nodes[0].Must("destination", "resume", "lts")
	select {
	case <-stored:
	case <-time.After(expect.Patience):
		t.Fatal("the storage has got too few requests")
	}
	r.Cluster.Kill()
	r.Start().WaitDrained("lts")
	expectStored(t, p, "one", 6000)
	expectStored(t, p, "other", 1800)
}

// A Retry-After pause shows with its end, and `destination resume` ends it.
func TestResumeEndsRetryAfter(t *testing.T) {
	r := harness.NewRig(t, 1)
	var isLimited atomic.Bool
	address := startProxy(t, r.Storage.URL(), func(w http.ResponseWriter, _ *http.Request, _ []byte, _ func()) bool {
		if isLimited.Swap(true) {
			return false
		}
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	r.SetDestinations(harness.DestinationAt("lts", address))
	r.Start().Source("a").Burst(1)
	if d := waitDestinationState(r, "lts", "retrying"); !strings.Contains(d.Error, "asks for a pause until") {
		t.Errorf("the status says %q", d.Error)
	}
	r.Nodes[0].Must("destination", "resume", "lts")
	r.Finish()
}

// InfluxDB refuses samples beyond its retention in words of its own. All that it takes of a longer backlog arrives.
func TestInfluxDBGetsWhatItsRetentionAllows(t *testing.T) {
	t.Parallel()
	home, web := t.TempDir(), harness.Address(harness.FreePort())
	file := filepath.Join(home, "influxdb.conf")
	expect.NoError(t, os.WriteFile(file, fmt.Appendf(nil, `reporting-enabled = false
bind-address = %q
[meta]
dir = "%[2]s/meta"
[data]
dir = "%[2]s/data"
wal-dir = "%[2]s/wal"
[monitor]
store-enabled = false
[http]
bind-address = %q
log-enabled = false
`, harness.Address(harness.FreePort()), home, web), 0o600))
	query := "http://" + web + "/query?db=prometheus&q="
	harness.StartServer(t, "influxd", query+"SHOW+DATABASES", nil, harness.Debian(t, "influxd", "influxdb"), "-config", file)
	expect.Value(harness.Get(query + url.QueryEscape("CREATE DATABASE prometheus WITH DURATION 1h")))

	const series, scrapes = 57, 720
	r := startFor(t, "http://"+web+"/api/v1/prom/write?db=prometheus")
	writeBacklog(r, "g", series, scrapes)
	d := deliverBacklog(r)
	var response struct {
		Results []struct {
			Series []struct{ Values [][]json.Number }
		}
	}
	text, err := harness.Get(query + url.QueryEscape("SELECT count(value) FROM numbered_total") + "&epoch=s")
	expect.NoError(t, errors.Join(err, json.Unmarshal([]byte(text), &response)))
	stored := uint64(expect.Value(response.Results[0].Series[0].Values[0][1].Int64()))
	if stored < series*(240-8) || d.Samples.Delivered > stored || d.Samples.Delivered < series*(240-8) {
		t.Errorf("%d samples are stored, want those of an hour; %+v", stored, d.Samples)
	}
	t.Logf("%d of %d samples are stored; %+v", stored, series*scrapes, d.Samples)
}
