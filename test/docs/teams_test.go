package docs

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// tenants stands in for Mimir, with one Prometheus server for each tenant behind a router.
type tenants struct {
	file     string // the guide's configuration
	storages map[string]string
	isDown   atomic.Bool
	metadata atomic.Int64 // entries that the router has seen
}

func startTenants(t *testing.T) *tenants {
	m := &tenants{storages: map[string]string{}}
	for _, name := range []string{"shop", "search", "rest"} {
		m.storages[name] = harness.StartPrometheus(t, harness.PrometheusOptions{Name: name, OutOfOrderWindow: "12h"}).Web
	}
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL = &url.URL{Scheme: "http", Host: m.storages[r.In.Header.Get("X-Scope-OrgID")], Path: "/api/v1/write"}
	}}
	router := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || m.isDown.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		var request prompb.WriteRequest
		if raw, err := snappy.Decode(nil, body); err == nil && request.Unmarshal(raw) == nil {
			m.metadata.Add(int64(len(request.Metadata)))
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(router.Close)
	m.file = replaceTexts(t, blockAfterMark(t, "docs/guide/teams.md", "teams"), "http://mimir:8080", router.URL)
	return m
}

func (m *tenants) awaitSample(t *testing.T, tenant, selector string) {
	expect.Eventually(t, selector+" in "+tenant, func() error {
		n, err := harness.CountSamples("http://"+m.storages[tenant], selector)
		return expect.ErrorUnless(n == 1, "%d samples, %v", n, err)
	})
}

const teamsSource = "?highlander_group=prod&highlander_source=a"

func TestTeamsPageAddsATeamDuringAnOutage(t *testing.T) {
	t.Parallel()
	m, node := startTenants(t), harness.NewNode(t, "n1")
	withoutSearch := m.file[:strings.LastIndex(m.file, "  - <<: *storage")]
	configure(t, node, replaceTexts(t, withoutSearch, "shop|search", "shop"))
	m.isDown.Store(true)
	node.Start().WaitReady()
	harness.WriteTo(t, node.WriteURL()+teamsSource, harness.NewPoint("__name__", "before", "team", "search"))
	node.Stop()

	configure(t, node, m.file)
	node.Start().WaitReady()
	expect.Eventually(t, "the new destination", func() error {
		_, err := node.Destination("search")
		return err
	})
	harness.WriteTo(t, node.WriteURL()+teamsSource, harness.NewPoint("__name__", "after", "team", "search"))
	m.isDown.Store(false)
	m.awaitSample(t, "rest", "before")
	m.awaitSample(t, "search", "after")
}

func TestTeamsPageDividesTheSeries(t *testing.T) {
	t.Parallel()
	teamsOf := map[string][]string{"shop": {"shop"}, "search": {"search"}, "rest": {"shopping", ""}}
	m, node := startTenants(t), harness.NewNode(t, "n1")
	configure(t, node, m.file)
	node.Start().WaitReady()

	points := []harness.Point{harness.NewPoint("__name__", "orders")}
	for _, team := range []string{"shop", "search", "shopping"} {
		points = append(points, harness.NewPoint("__name__", "orders", "team", team))
	}
	harness.WriteTo(t, node.WriteURL()+teamsSource, points...)
	for tenant, teams := range teamsOf {
		for _, team := range teams {
			m.awaitSample(t, tenant, `orders{team="`+team+`"}`)
		}
		stored := expect.Value(harness.CountSamples("http://"+m.storages[tenant], "orders"))
		expect.Equal(t, "all samples of "+tenant, stored, len(teams))
	}

	help := prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "orders", Help: "of the shop"}}}
	status, _, err := node.Post("/api/v1/write"+teamsSource, harness.ContentV1, snappy.Encode(nil, expect.Value(help.Marshal())))
	expect.NoError(t, err)
	expect.Equal(t, "status of the metadata", status, http.StatusNoContent)
	cluster := harness.ClusterOf(t, node)
	for tenant := range teamsOf {
		cluster.WaitDestination(tenant, "to have no backlog", func(d harness.Destination) bool { return d.Backlog.Entries == 0 })
	}
	expect.Equal(t, "metadata entries at the tenants", m.metadata.Load(), 0)
}
