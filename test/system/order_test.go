package system

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// scrapeAt returns a scrape of a target. Its labels are long and do not compress, so 350 series fill a request.
func scrapeAt(target string, series int, at time.Time) (points []harness.Point) {
	random := rand.NewChaCha8([32]byte{})
	for range series {
		id := make([]byte, 100)
		_, _ = random.Read(id)
		p := harness.NewPoint("__name__", "m", "id", fmt.Sprintf("%x", id), "instance", target)
		p.Time = at.UnixMilli()
		points = append(points, p)
	}
	return points
}

// startUnevenLink passes requests on to a Prometheus, after 400 and 700 ms in turn. It returns the URL to write to.
func startUnevenLink(t *testing.T, to *harness.Prometheus) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: to.Web})
	var requests atomic.Int64
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Duration(400+requests.Add(1)%2*300) * time.Millisecond)
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(link.Close)
	return link.URL + "/api/v1/write"
}

// Two small targets are scraped 700 ms apart. A large one is scraped 400 ms late, and next on time.
func TestLateScrapesReachAPrometheusInOrder(t *testing.T) {
	t.Parallel()
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
	c := harness.NewCluster(t, 1, harness.DestinationAt("lts", startUnevenLink(t, storage)))
	c.Start().WaitReady()
	written := 0
	write := func(target string, series int, at time.Time) {
		harness.WriteTo(t, c.Nodes[0].WriteURL()+"?highlander_group=g&highlander_source=a", scrapeAt(target, series, at)...)
		written += series
	}
	at := time.Now().Add(-time.Minute)
	for range 6 {
		write("first", 3, at)
		write("second", 3, at.Add(700*time.Millisecond))
		c.WaitDrained("lts")
		write("large", 350, at.Add(400*time.Millisecond))
		write("large", 350, at.Add(time.Second))
		c.WaitDrained("lts")
		at = at.Add(2 * time.Second)
	}
	got := c.Destination("lts").Samples
	expect.Equal(t, fmt.Sprint("delivered, with the drops ", got.Dropped), got.Delivered, uint64(written))
}

func TestLargeLossAsOutOfOrderIsAProblemAtOnce(t *testing.T) {
	t.Parallel()
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
	c := harness.NewCluster(t, 1, harness.DestinationAt("lts", storage.ReceiveURL()))
	c.Start().WaitReady()
	to, at := c.Nodes[0].WriteURL()+"?highlander_group=g&highlander_source=a", time.Now()
	harness.WriteTo(t, to, scrapeAt("app", 50, at.Add(-2*time.Second))...)
	c.WaitDrained("lts")
	harness.WriteTo(t, storage.ReceiveURL(), scrapeAt("app", 50, at)...) // another sender has the same labels
	harness.WriteTo(t, to, scrapeAt("app", 50, at.Add(-time.Second))...)
	expect.Eventually(t, "the problem", func() error {
		status, _ := c.Nodes[0].OwnCommand("status")
		return expect.ErrorUnless(strings.Contains(status, "lts has refused 50 of 100 samples"), "%s", status)
	})
}
