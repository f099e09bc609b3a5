package site

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const chainSeries, chainStep = 50, 2 * time.Second

// remoteSite is a node that writes to a central cluster, without a name and from an address of its own.
type remoteSite struct {
	t    *testing.T
	name string
	node *harness.Node
	link *badlink.Link
	next time.Time
	sent int
}

func startRemoteSite(t *testing.T, number byte, central *harness.Node, bytesPerSecond int, isNewestFirst bool) *remoteSite {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 2, 0, number)}}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: central.Web})
	proxy.Transport = &http.Transport{DialContext: dialer.DialContext}
	gateway := httptest.NewServer(proxy)
	t.Cleanup(gateway.Close)

	s := &remoteSite{t: t, name: fmt.Sprint("site", number), next: time.Now()}
	s.link = badlink.Start(t, gateway.Listener.Addr().String(), badlink.Options{BytesPerSecond: bytesPerSecond})
	to := harness.DestinationAt("central", "http://"+s.link.Address()+"/api/v1/write")
	to["newest_first"] = isNewestFirst
	to["out_of_order_time_window"] = "3h"
	s.node = harness.NewNode(t, s.name, to).Start().WaitReady()
	return s
}

// scrape writes the scrapes that are due.
func (s *remoteSite) scrape() {
	for ; s.next.Before(time.Now()); s.next = s.next.Add(chainStep) {
		points := []harness.Point{harness.NewPoint("__name__", "up", "instance", s.name, "job", "app")}
		for i := 1; i < chainSeries; i++ {
			points = append(points, harness.NewPoint("__name__", "level", "id", fmt.Sprint(i), "instance", s.name, "job", "app"))
		}
		for i := range points {
			points[i].Time = s.next.UnixMilli()
			points[i].Value = 1 + float64(i)*rand.Float64()
		}
		harness.WriteTo(s.t, s.node.WriteURL()+"?highlander_group=site&highlander_source=a", points...)
		s.sent += len(points)
	}
}

func TestSitesThatShareAGroupLoseNoBacklog(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	t.Run("the other site is away", func(t *testing.T) { returnWithBacklog(t, 1_000_000, false) })
	t.Run("newest first on a slow link", func(t *testing.T) { returnWithBacklog(t, 4000, true) })
}

func returnWithBacklog(t *testing.T, bytesPerSecond int, isNewestFirst bool) {
	t.Parallel()
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "3h"})
	to := harness.DestinationAt("lts", storage.ReceiveURL())
	to["out_of_order_time_window"] = "3h"
	central := harness.NewCluster(t, 3, to).Start().WaitReady()
	a := startRemoteSite(t, 1, central.Nodes[0], 1_000_000, false)
	b := startRemoteSite(t, 2, central.Nodes[1], bytesPerSecond, isNewestFirst)
	b.link.Down()
	b.next = b.next.Add(-18 * time.Minute)
	scrapeFor := func(d time.Duration) {
		for range d / time.Second {
			a.scrape()
			b.scrape()
			time.Sleep(time.Second)
		}
	}

	scrapeFor(20 * time.Second)
	if !isNewestFirst {
		a.link.Down()
		scrapeFor(40 * time.Second)
	}
	b.link.Up()
	hasOvertaken := false
	expect.EventuallyWithin(t, 8*time.Minute, "the end of the backlog", func() error {
		scrapeFor(chainStep)
		hasOvertaken = hasOvertaken || strings.Contains(b.node.Command("status").Stdout, "New samples are sent first")
		d, err := b.node.Destination("central")
		return errors.Join(err, expect.ErrorUnless(d.Backlog.Samples <= 2*chainSeries, "%+v", d.Backlog))
	})
	expect.Equal(t, "new samples went first", hasOvertaken, isNewestFirst)
	if !isNewestFirst {
		scrapeFor(10 * time.Second)
		central.WaitCurrent("default", "127.2.0.2")
	}
	a.link.Up()
	scrapeFor(20 * time.Second)

	for _, s := range []*remoteSite{a, b} {
		query := fmt.Sprintf(`sum(count_over_time(up{instance=%[1]q}[1h])) + sum(count_over_time(level{instance=%[1]q}[1h]))`, s.name)
		expect.Eventually(t, "every sample of "+s.name, func() error {
			counts, err := harness.Query("http://"+storage.Web, query)
			isWhole := len(counts) == 1 && int(counts[0]) == s.sent
			return errors.Join(err, expect.ErrorUnless(isWhole, "the storage has %v of %d", counts, s.sent))
		})
	}
	t.Logf("the storage has all %d and %d samples; the central cluster counts %+v", a.sent, b.sent, central.Destination("lts").Samples)
}
