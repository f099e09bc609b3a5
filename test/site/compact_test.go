package site

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// A real pair writes to three nodes, which send over a bad link and through HAProxy to three central nodes.
func TestCompactLinkLosesNothingThroughFaults(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "1h"})
	centre := harness.NewCluster(t, 3, harness.DestinationAt("lts", storage.ReceiveURL()))
	balancer := expect.Value(url.Parse(centre.Start().WaitReady().StartHAProxy()))
	link := badlink.Start(t, balancer.Host, badlink.Options{BytesPerSecond: 250_000, RoundTrip: 200 * time.Millisecond})
	to := harness.DestinationAt("central", "http://"+link.Address()+"/api/v1/write?highlander_group=east&highlander_source=site")
	to["compression"] = "compact"
	// Without fills and switchovers, the storage must have exactly the samples of server a.
	remote := harness.NewCluster(t, 3, to).Set("sources", "fill", false).Set("sources", "failover_timeout", "5m")
	write, exporter := remote.Start().WaitReady().StartHAProxy(), harness.StartExporter(t, 100)
	var servers []*harness.Prometheus
	for i, name := range []string{"a", "b"} {
		servers = append(servers, harness.StartPrometheus(t, harness.PrometheusOptions{
			Name: name, Labels: map[string]string{"cluster": "east", "__replica__": name}, Scraper: i + 1,
			Targets: []string{exporter.Address, storage.Web}, WriteURL: write,
		}))
		remote.WaitCurrent("east", "a")
	}
	waitDelivery := func() {
		t.Helper()
		exporter.WaitScrapes(1, 3)
		accepted := remote.Destination("central").Samples.Accepted
		remote.WaitDestination("central", "compact delivery", func(d harness.Destination) bool {
			return d.Compression == "compact" && d.Samples.Delivered > accepted
		})
	}

	waitDelivery()
	for range 15 {
		time.Sleep(700 * time.Millisecond)
		link.Reset()
	}
	for _, cluster := range []*harness.Cluster{centre, remote} {
		leader := cluster.Leader()
		leader.Kill()
		waitDelivery()
		leader.Start().WaitReady()
	}

	end := time.Now()
	waitDelivery()
	want := expect.Value(readAllSamples(servers[0], end))
	expect.Equal(t, "the server has the series of both targets", len(want) > 300, true)
	expect.Eventually(t, "the same samples in the storage", func() error {
		got, err := readAllSamples(storage, end)
		return errors.Join(err, expect.ErrorUnless(maps.Equal(got, want), "%d series differ from %d", len(got), len(want)))
	})
	expect.Equal(t, "samples that the site gave up", remote.Destination("central").NotDelivered(), 0)
	expect.Equal(t, "samples that the centre gave up", centre.Destination("lts").NotDelivered(), 0)
	expect.Equal(t, "problem at the centre", centre.Status().Problem("requests_rejected").Kind, "")
	t.Logf("%d series are equal\n%s", len(want), remote.Leader().Command("status").Stdout)
}

// readAllSamples returns the timestamps and values of each series, by its labels without the external one.
func readAllSamples(p *harness.Prometheus, end time.Time) (map[string]string, error) {
	query := url.Values{"query": {`{job="clock"}[1h]`}, "time": {fmt.Sprint(end.Unix())}}
	text, err := harness.Get("http://" + p.Web + "/api/v1/query?" + query.Encode())
	var response struct {
		Data struct {
			Result []struct {
				Metric map[string]string
				Values json.RawMessage
			}
		}
	}
	err = errors.Join(err, json.Unmarshal([]byte(text), &response))
	samples := map[string]string{}
	for _, s := range response.Data.Result {
		delete(s.Metric, "cluster")
		samples[fmt.Sprint(s.Metric)] = string(s.Values)
	}
	return samples, err
}
