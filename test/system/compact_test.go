package system

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestProxyThatDamagesCompactBodiesCostsNoSample(t *testing.T) {
	r := harness.NewRig(t, 1)
	centre := harness.NewCluster(t, 3, r.Storage.Destination()).Start().WaitReady()
	follower := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: centre.Followers()[0].Web})
	var damages atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, err := io.ReadAll(request.Body)
		if err == nil && damages.Load() && request.Header.Get("Content-Encoding") == "highlander-compact" {
			body[12]++ // in the checksum
		}
		request.Body = io.NopCloser(bytes.NewReader(body))
		follower.ServeHTTP(w, request)
	}))
	t.Cleanup(proxy.Close)
	to := harness.DestinationAt("lts", proxy.URL+"/api/v1/write?highlander_group=east&highlander_source=site")
	to["compression"] = "compact"
	r.SetDestinations(to)
	r.Rules.Relayed = true
	r.Start().Source("a").Start()
	waitSent := func(encoding string) {
		sent := func(m harness.Metrics) float64 {
			return m.Sum("highlander_egress_sent_samples_total", "encoding", encoding)
		}
		before := sent(expect.Value(r.Nodes[0].Metrics()))
		r.WaitMetrics("samples sent as "+encoding, func(m harness.Metrics) error {
			return expect.ErrorUnless(sent(m) > before, "none")
		})
	}

	waitSent("highlander-compact")
	damages.Store(true)
	waitSent("snappy")
	r.WaitDestination("lts", "the fallback", func(d harness.Destination) bool { return d.Compression == "auto" })
	damages.Store(false)
	waitSent("highlander-compact")

	r.StopSources()
	r.WaitDrained("lts")
	centre.WaitDrained("lts")
	r.Finish()
}
