//go:build realtime

package verify

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang/snappy"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const liveInterval = 5 * time.Second

// churnPods keeps ten pods in a file for service discovery, and after steadyFor replaces one every 20 seconds.
func churnPods(t *testing.T, series int, steadyFor time.Duration) (file string) {
	exporter, file := harness.StartExporter(t, series), filepath.Join(t.TempDir(), "pods.json")
	var churn sync.WaitGroup
	t.Cleanup(churn.Wait)
	churn.Go(func() {
		for first := 0; t.Context().Err() == nil; first++ {
			var pods []harness.Map
			for n := range 10 {
				pods = append(pods, harness.Map{"targets": []string{exporter.Address}, "labels": harness.Map{"instance": fmt.Sprint("pod-", first+n)}})
			}
			if err := errors.Join(os.WriteFile(file+".new", expect.Value(json.Marshal(pods)), 0o600), os.Rename(file+".new", file)); err != nil {
				t.Error(err)
			}
			if first == 0 {
				time.Sleep(steadyFor)
			}
			time.Sleep(20 * time.Second)
		}
	})
	return file
}

// cloudDelay is the age of the timestamps of startCloudExporter.
const cloudDelay = 10 * time.Minute

func startCloudExporter(t *testing.T) (address string) {
	exporter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "aws_requests 1", time.Now().Add(-cloudDelay).Truncate(10*time.Second).UnixMilli())
	}))
	t.Cleanup(exporter.Close)
	return exporter.Listener.Addr().String()
}

// expectEachCloudSample counts at the storage, for the scrapes between two times in seconds.
func (r *rig) expectEachCloudSample(from, to float64) {
	stored := slices.DeleteFunc(expect.Value(r.storage.storedTimes("aws_requests")), func(at float64) bool {
		return at < from-cloudDelay.Seconds() || at >= to-cloudDelay.Seconds()
	})
	expect.Equal(r.t, "the samples with old timestamps", len(slices.Compact(stored)), int(to-from)/10)
}

// proxyTo forwards each request to the host that choose returns.
func proxyTo(t *testing.T, choose func(body []byte) string) string {
	forward := &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: r.In.Host}) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Otherwise a quick response closes the request's body while the proxy still reads it.
		body, _ := io.ReadAll(r.Body) // one that is cut short fails in the proxy
		r.Body = io.NopCloser(bytes.NewReader(body))
		r.Host = choose(body)
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// All nodes die while both servers restart, and the leader is killed again during the refill. This takes 35 minutes.
func TestGapClosesByItself(t *testing.T) {
	to, pods := startVictoriaMetrics(t), churnPods(t, 500, cloudDelay) // too much for one read of a refill
	r := &rig{t: t, storage: to, Cluster: harness.NewCluster(t, 3, destinationFor(to))}
	cloud := startCloudExporter(t)
	var turn atomic.Int64
	balancer := proxyTo(t, func([]byte) string { return r.Nodes[turn.Add(1)%3].Web })
	// The servers are slow to show all series of the pod that is read last. So the kill comes when others are sent already.
	var isSlow atomic.Bool
	var slowServers []string
	start := func(name string) *server {
		s := startServer(t, name, "", harness.Map{
			"global": harness.Map{"scrape_interval": liveInterval.String(), "external_labels": harness.Map{"cluster": "shop", "__replica__": name}},
			"scrape_configs": []harness.Map{
				{"job_name": "pods", "file_sd_configs": []harness.Map{{"files": []string{pods}}}},
				{"job_name": "cloud", "static_configs": []harness.Map{{"targets": []string{cloud}}}},
			},
			"remote_write": []harness.Map{{"url": balancer + "/api/v1/write"}},
		})
		slowServers = append(slowServers, proxyTo(t, func(body []byte) string {
			read, _ := snappy.Decode(nil, body) // other requests have no body
			if isSlow.Load() && bytes.Contains(read, []byte("pod-9")) && !bytes.Contains(read, []byte("__name__")) {
				time.Sleep(15 * time.Second)
			}
			return strings.TrimPrefix(s.url, "http://")
		}))
		return s
	}
	r.a, r.b = start("a"), start("b")
	r.Set("verify", "prometheus", slowServers).Set("verify", "query_url", to.query).Set("verify", "every", "5m")
	r.Set("verify", "refill_gaps", true).Start().WaitReady()
	time.Sleep(cloudDelay + 3*time.Minute) // Prometheus sends no sample whose timestamp is older than its own start

	r.Kill()
	died := float64(time.Now().Unix())
	time.Sleep(90 * time.Second)
	for _, s := range []*server{r.a, r.b} {
		s.process.Terminate(t)
		s.start()
		time.Sleep(15 * time.Second)
	}
	r.Start().WaitReady()
	r.waitPrinted(5*time.Minute, "ended less than 15 minutes ago", "gap", "list")
	isSlow.Store(true)
	r.waitPrinted(20*time.Minute, "is being refilled", "gap", "list")

	leader := r.Leader()
	countInGap := func(selector string) int { // without its first scrapes, which a standby may have brought
		expect.NoError(t, to.flush())
		return len(slices.DeleteFunc(expect.Value(to.storedTimes(selector)), func(at float64) bool { return at < died+10 || at > died+80 }))
	}
	expect.EventuallyWithin(t, 5*time.Minute, "the first refilled samples", func() error {
		time.Sleep(time.Second)
		return expect.ErrorUnless(countInGap(`clock_total{series="7"}`) > 0, "there are none")
	})
	leader.Kill()
	isSlow.Store(false)
	r.waitPrinted(time.Minute, "is being refilled", "gap", "list") // so the kill came before the run had ended
	atKill := countInGap(`{job="pods",series=~"7|"}`)
	r.waitPrinted(5*time.Minute, "closed", "gap", "list")
	atEnd := countInGap(`{job="pods",series=~"7|"}`)
	t.Logf("the gap had %d samples when the leader was killed, and has %d now, with repeats", atKill, atEnd)
	expect.Equal(t, "whether the next leader has sent the rest", atEnd > atKill, true)
	r.expectEachIntervalOnce(died-60, died+180)
	r.expectEachCloudSample(died-60, died+180)
	r.waitPrinted(5*time.Minute, "lts is verified from", "status", "--wide")
	expect.EventuallyWithin(t, 5*time.Minute, "the end of the findings", func() error {
		_, metrics, err := r.Running()[0].Get("/metrics")
		time.Sleep(time.Second)
		return expect.ErrorUnless(strings.Contains(metrics, `highlander_verify_findings{destination="lts"} 0`), "they remain, %v", err)
	})
}

// expectEachIntervalOnce counts at the servers and at the storage, between two times in seconds.
func (r *rig) expectEachIntervalOnce(from, to float64) {
	step := liveInterval.Seconds()
	checked, repeats := 0, 0
	for pod := range 30 {
		for _, metric := range []string{`up{`, `clock_total{series="0",`, `clock_total{series="7",`, `scrape_duration_seconds{`} {
			selector := fmt.Sprintf(`%sinstance="pod-%d"}`, metric, pod)
			all := expect.Value(r.storage.storedTimes(selector))
			stored := slices.Compact(slices.Clone(all))
			repeats += len(all) - len(stored)
			for i := 2; i < len(stored); i++ {
				if stored[i]-stored[i-2] < step*1.05 {
					r.t.Errorf("%s is stored twice at %.0f:%s", selector, stored[i]-from, r.samplesAround(selector, stored[i]))
				}
			}
			for _, s := range []*server{r.a, r.b} {
				scraped := expect.Value(storage{query: s.url}.storedTimes(selector))
				for i, at := range scraped {
					isAtEdge := i < 2 || i >= len(scraped)-2 // the servers learn of a pod at different moments
					if isAtEdge || at < from || at > to {
						continue
					}
					checked++
					if !slices.ContainsFunc(stored, func(t float64) bool { return math.Abs(t-at) < step }) {
						r.t.Errorf("%s lacks the scrape of %s at %.0f:%s", selector, s.name, at-from, r.samplesAround(selector, at))
					}
				}
			}
		}
	}
	r.t.Logf("%d samples of the servers were checked; the storage has %d identical repeats", checked, repeats)
	expect.Equal(r.t, "whether any were checked", checked > 0, true)
}

// samplesAround shows what the storage and each server have near a time in seconds.
func (r *rig) samplesAround(selector string, at float64) (text string) {
	query := fmt.Sprintf("/api/v1/query?nocache=1&time=%.3f&query=%s", at+15, url.QueryEscape(selector+"[35s]"))
	for _, address := range []string{r.storage.query, r.a.url, r.b.url} {
		text += fmt.Sprintf("\n%s", expect.Value(request(http.MethodGet, address+query, nil)))
	}
	return text
}
