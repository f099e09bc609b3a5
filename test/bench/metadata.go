package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var (
	metadataCopies = flag.Int("metadata-copies", 1, "how many targets expose each page in the scenario metadata")
	metadataQueues = flag.Int("metadata-queues", 1, "the queues of its vmagent; with two, metadata has requests of its own")
)

const metadataScrapeInterval = 15 * time.Second

// metadataRun is a node that delivers to VictoriaMetrics.
type metadataRun struct {
	name string
	node *harness.Node
	sent atomic.Int64 // bytes of request bodies
}

// metadataCost is what a node has used so far.
type metadataCost struct{ samples, sent, disk, cpu float64 }

// measureMetadata compares the cost of a vmagent that sends metadata with that of one that sends none. Both scrape the
// real pages of a Prometheus and a highlander. It needs a vmagent and a VictoriaMetrics that support metadata.
func measureMetadata(s *harness.Stage, o options) {
	onOwnStage(s, func(s *harness.Stage) {
		storage, other := harness.StartVictoriaMetrics(s), harness.StartVictoriaMetrics(s)
		plain, own := startMetadataRun(s, "without metadata", other), startMetadataRun(s, "with metadata", storage)
		release := startMetadataRun(s, "with metadata, "+lastRelease, other, asRelease(s, lastReleaseCommit))
		exporter := harness.StartPrometheus(s, harness.PrometheusOptions{Name: "exporter"})
		scrape := "-promscrape.config=" + writeScrapeConfig(s,
			exporter.Web, startCluster(s, 1, newSink(s)).Nodes[0].Web)
		queues := fmt.Sprint("-remoteWrite.queues=", *metadataQueues)
		harness.StartVMAgent(s, plain.writeURL(), scrape, queues, "-enableMetadata=false")
		harness.StartVMAgent(s, own.writeURL(), scrape, queues, "-enableMetadata", "-remoteWrite.url="+release.writeURL())

		time.Sleep(3 * metadataScrapeInterval)
		runs := []*metadataRun{plain, own, release}
		var before []metadataCost
		for _, r := range runs {
			before = append(before, r.cost(s))
		}
		time.Sleep(o.lasting)
		fmt.Printf("a vmagent with %d targets to VictoriaMetrics, for each sample; aim 1.1 of the bytes sent:\n",
			2*(*metadataCopies))
		var base metadataCost
		for i, r := range runs {
			c := r.cost(s).perSampleSince(before[i])
			if r == plain {
				base = c
			}
			fmt.Printf("  %-24s %.1f bytes sent (%.2f); %.1f bytes on disk (%.2f); %.2f µs of CPU (%.2f)\n",
				r.name, c.sent, c.sent/base.sent, c.disk, c.disk/base.disk, c.cpu*1e6, c.cpu/base.cpu)
		}
		fmt.Printf("  metrics with metadata in the storage: %d; with %s: %d\n",
			countMetadata(s, storage), lastRelease, countMetadata(s, other))

		storage.Stop()
		time.Sleep(metadataScrapeInterval)
		storage.Start()
		time.Sleep(2 * metadataScrapeInterval)
		fmt.Printf("  30 s after a restart of the storage: %d\n", countMetadata(s, storage))
	})
}

// proxyTo returns a handler that passes requests on to a server. It closes the connection if the server is down.
func proxyTo(address string) http.Handler {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	return proxy
}

func startMetadataRun(
	s *harness.Stage, name string, storage *harness.VictoriaMetrics, changes ...func(*harness.Cluster),
) *metadataRun {
	r, forward := &metadataRun{name: name}, proxyTo(storage.Web)
	counter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		r.sent.Add(request.ContentLength)
		forward.ServeHTTP(w, request)
	}))
	s.Cleanup(counter.Close)
	r.node = startCluster(s, 1, &sink{address: counter.Listener.Addr().String()}, changes...).Nodes[0]
	return r
}

func (r *metadataRun) writeURL() string { return r.node.WriteURL() + sourceAQuery }

func (r *metadataRun) cost(s *harness.Stage) metadataCost {
	d, err := r.node.Destination("sink")
	expect.NoError(s, err)
	metrics, err := r.node.Metrics()
	expect.NoError(s, err)
	return metadataCost{
		samples: float64(d.Samples.Accepted), sent: float64(r.sent.Load()),
		disk: metrics.Sum("highlander_wal_appended_bytes_total"), cpu: cpuSeconds(s, []*harness.Process{r.node.Process}),
	}
}

func (c metadataCost) perSampleSince(before metadataCost) metadataCost {
	n := c.samples - before.samples
	return metadataCost{1, (c.sent - before.sent) / n, (c.disk - before.disk) / n, (c.cpu - before.cpu) / n}
}

func writeScrapeConfig(s *harness.Stage, targets ...string) string {
	var static []harness.Map
	for i := range *metadataCopies {
		static = append(static, harness.Map{"targets": targets, "labels": harness.Map{"pod": fmt.Sprint("pod-", i)}})
	}
	config := harness.Map{"scrape_configs": []harness.Map{
		{"job_name": "monitoring", "scrape_interval": metadataScrapeInterval.String(), "static_configs": static},
	}}
	file := filepath.Join(s.TempDir(), "scrape.yml")
	expect.NoError(s, os.WriteFile(file, expect.Value(json.Marshal(config)), 0o644))
	return file
}

func countMetadata(s *harness.Stage, v *harness.VictoriaMetrics) int {
	page, err := harness.Get("http://" + v.Web + "/api/v1/metadata")
	expect.NoError(s, err)
	var response struct{ Data map[string]json.RawMessage }
	expect.NoError(s, json.Unmarshal([]byte(page), &response))
	return len(response.Data)
}
