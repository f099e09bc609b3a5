package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/faults"
	"github.com/highlander-io/highlander/test/harness"
)

// congestedRun is one sender at a site, and a TLS proxy in front of VictoriaMetrics at the other end of a link.
type congestedRun struct {
	s           *harness.Stage
	wire        *faults.Wire
	storage     *harness.VictoriaMetrics
	node        *harness.Node // nil for vmagent
	connections atomic.Int64
}

type congestedCell struct {
	stored, storedLater int
	connections         int64
	failures            string
}

// startCongestedRun starts a sender behind a link that is down.
func startCongestedRun(s *harness.Stage, sender, congestion string) *congestedRun {
	r := &congestedRun{s: s, wire: newNetwork(s, congestion, "site", "storage"), storage: harness.StartVictoriaMetrics(s)}
	r.wire.Split("site")
	site, target := r.wire.Space("site"), r.storage.Web
	write := "https://" + r.wire.Space("storage").AddressOf(storagePort) + "/api/v1/write"
	destination := harness.Map{"name": "lts", "url": write, "tls_config": harness.Map{"insecure_skip_verify": true}}
	onlySnappy := sender == bySnappy || sender == bySnappyWindow || sender == byVMAgentSnappy
	if !onlySnappy {
		destination["compression"] = "zstd"
	}
	switch sender {
	case byCompact:
		target = harness.NewNode(s, "centre", harness.DestinationAt("lts", r.storage.WriteURL())).Start().WaitReady().Web
		destination["url"] = write + sourceAQuery
		destination["compression"] = "compact"
	case bySnappyWindow:
		destination["out_of_order_time_window"] = outOfOrderWindow.String()
	case byNewestFirst:
		destination["newest_first"] = true
	case byTwoShards:
		destination["queue_config"] = harness.Map{"max_shards": 2}
	}
	r.startProxy(target, onlySnappy)
	if sender == byVMAgent || sender == byVMAgentSnappy {
		startVMAgentIn(s, site, write, "-remoteWrite.tlsInsecureSkipVerify")
		return r
	}
	r.node = newNodeIn(s, site, destination)
	if sender == lastRelease {
		r.node.Program = harness.ReleaseBinary(s, lastReleaseCommit)
	}
	r.node.Start().WaitReady()
	return r
}

// startProxy terminates TLS and counts connections. With onlySnappy, the target does not look like VictoriaMetrics.
func (r *congestedRun) startProxy(target string, onlySnappy bool) {
	space, quiet := r.wire.Space("storage"), slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: target})
	proxy.ErrorLog = quiet
	proxy.ModifyResponse = func(response *http.Response) error {
		if onlySnappy {
			response.Header.Del("X-Server-Hostname")
		}
		return nil
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if onlySnappy && request.Header.Get("Content-Encoding") != "snappy" {
			w.WriteHeader(http.StatusUnsupportedMediaType)
			return
		}
		proxy.ServeHTTP(w, request)
	})
	count := func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			r.connections.Add(1)
		}
	}
	server := &httptest.Server{
		Listener: expect.Value(space.Listen("tcp", space.AddressOf(storagePort))),
		Config:   &http.Server{Handler: handler, ErrorLog: quiet, ConnState: count},
	}
	server.StartTLS()
	r.s.Cleanup(func() { _ = server.Config.Close() })
}

// startUpload sends as much over the link as TCP allows, until the run ends.
func (r *congestedRun) startUpload() {
	const port, bytesMax = 9000, 1 << 30
	far := r.wire.Space("storage")
	listener := expect.Value(far.Listen("tcp", far.AddressOf(port)))
	defer listener.Close()
	from := expect.Value(r.wire.Space("site").Dial(context.Background(), "tcp", far.AddressOf(port)))
	to := expect.Value(listener.Accept())
	r.s.Cleanup(func() { _, _ = from.Close(), to.Close() })
	go func() { _, _ = io.Copy(io.Discard, to) }()
	go func() { _, _ = io.CopyN(from, rand.Reader, bytesMax) }()
}

// measureRoundTrip returns how long a new connection takes to be refused.
func (r *congestedRun) measureRoundTrip() time.Duration {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	began := time.Now()
	_, _ = r.wire.Space("site").Dial(ctx, "tcp", r.wire.Space("storage").AddressOf(clusterPort))
	return time.Since(began).Round(100 * time.Millisecond)
}

func (r *congestedRun) measure(row congestedRow, load *linkLoad, lasting time.Duration) (c congestedCell) {
	site := r.wire.Space("site")
	client, write := site.Client(), "http://"+site.AddressOf(webPort)+"/api/v1/write"+sourceAQuery
	for _, body := range load.backlog {
		sendUntilTakenBy(r.s, client, write, body)
	}
	setLink := func(l faults.Link) { r.wire.SetBetween([]string{"site"}, []string{"storage"}, l) }
	live := load.live
	if row.startsIdle {
		setLink(faults.Link{Delay: 20 * time.Millisecond})
		sendUntilTakenBy(r.s, client, write, live[0])
		live = live[1:]
		time.Sleep(load.pause)
	}
	setLink(row.link)
	if row.hasUpload {
		r.startUpload()
	}
	if row.backlog > 0 { // a pause between retries does not count
		expect.EventuallyTrue(r.s, "a connection", func() bool { return r.connections.Load() > 0 })
	}
	began := time.Now()
	for i, body := range live {
		time.Sleep(time.Until(began.Add(time.Duration(i) * load.pause)))
		sendUntilTakenBy(r.s, client, write, body)
	}
	time.Sleep(time.Until(began.Add(lasting)))
	c.stored = countStored(r.s, r.storage)
	c.failures = fmt.Sprint("; round trip ", r.measureRoundTrip())
	time.Sleep(time.Until(began.Add(lasting + time.Minute)))
	c.storedLater = countStored(r.s, r.storage)
	c.connections = r.connections.Load()
	if r.node != nil {
		c.failures += r.describeFailures(began)
	}
	return c
}

// describeFailures returns the number of highlander's failed attempts, and the causes of the outages after a time.
func (r *congestedRun) describeFailures(after time.Time) string {
	var history struct {
		Outages []struct {
			From  time.Time
			Cause string
		}
	}
	printed, err := r.node.OwnCommand("destination", "history", "--output=json", "lts")
	expect.NoError(r.s, err, json.Unmarshal([]byte(printed), &history))
	var outages []string
	for _, o := range history.Outages {
		if o.From.After(after) {
			outages = append(outages, o.Cause)
		}
	}
	retries := expect.Value(r.node.Metrics()).Sum("highlander_egress_retries_total")
	return fmt.Sprintf("; %.0f retries, outages: %q", retries, outages)
}
