package docs

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const asServerA = "?highlander_group=east&highlander_source=a"

// With the reference's two destinations, an important sample passes a backlog of several minutes on a 32 kbit/s link.
func TestImportantMetricsPassTheBacklog(t *testing.T) {
	t.Parallel()
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "1h"})
	link := badlink.Start(t, storage.Web, badlink.Options{BytesPerSecond: 4000})
	node := harness.NewNode(t, "east")
	configure(t, node, replaceTexts(t, blockAfterMark(t, sitesReference, "important-first"),
		"https://metrics.example", "http://"+link.Address()))
	site := harness.ClusterOf(t, node.Start().WaitReady())
	for batch := range 50 {
		var points []harness.Point
		for series := range 1000 {
			points = append(points, harness.NewPoint("__name__", "bulk", "id", rand.Text(), "series", fmt.Sprint(batch, series)))
		}
		harness.WriteTo(t, node.WriteURL()+asServerA, points...)
	}
	harness.WriteTo(t, node.WriteURL()+asServerA, harness.NewPoint("__name__", "machine_running"))
	waitSeries(t, "http://"+storage.Web, "machine_running", 1)
	expect.Equal(t, "the other series still wait", site.Destination("lts").Backlog.Samples > 0, true)
	expect.Equal(t, "problems", len(site.Status().Problems), 0)
}

// With the reference's two lines in /etc/hosts, delivery moves to the address that still responds.
func TestDeliveryMovesToTheSpareAddress(t *testing.T) {
	harness.OnlyForRelease(t) // it needs a mount namespace
	t.Parallel()
	hosts := writeTempFile(t, "hosts", replaceTexts(t, blockAfterMark(t, sitesReference, "spare-address"),
		"192.0.2.10", "127.0.0.2", "198.51.100.10", "127.0.0.3"))
	withHosts := []string{"unshare", "--map-root-user", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts}
	if out, err := exec.CommandContext(t.Context(), withHosts[0], append(withHosts[1:], "true")...).CombinedOutput(); err != nil {
		expect.Missing(t, "a mount namespace: %v: %s", err, out)
	}
	port := harness.FreePort()
	var used atomic.Pointer[httptest.Server]
	for _, ip := range []string{"127.0.0.2", "127.0.0.3"} {
		centre := &httptest.Server{Listener: expect.Value(net.Listen("tcp", fmt.Sprintf("%s:%d", ip, port)))}
		centre.Config = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			used.Store(centre)
			w.WriteHeader(http.StatusNoContent)
		})}
		centre.Start()
		t.Cleanup(centre.Close)
	}
	node := harness.NewNode(t, "east", harness.DestinationAt("lts", fmt.Sprintf("http://central.example:%d/api/v1/write", port)))
	node.Prefix = withHosts
	site := harness.ClusterOf(t, node.Start().WaitReady())
	for i := range 2 {
		harness.WriteTo(t, node.WriteURL()+asServerA, harness.NewPoint("__name__", "sample", "number", fmt.Sprint(i)))
		site.WaitDrained("lts")
		used.Load().Close()
	}
	expect.Equal(t, "delivered samples", site.Destination("lts").Samples.Delivered, 2)
}
