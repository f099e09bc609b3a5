package docs

import (
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// One Prometheus server for each tenant, behind a router, stands in for Mimir.
func TestTeamsPageDividesTheSeries(t *testing.T) {
	t.Parallel()
	teamsOf := map[string][]string{"shop": {"shop"}, "search": {"search"}, "rest": {"shopping", ""}}
	storages := map[string]string{}
	for tenant := range teamsOf {
		storages[tenant] = harness.StartPrometheus(t, harness.PrometheusOptions{Name: tenant, OutOfOrderWindow: "12h"}).Web
	}
	router := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL = &url.URL{Scheme: "http", Host: storages[r.In.Header.Get("X-Scope-OrgID")], Path: "/api/v1/write"}
	}})
	t.Cleanup(router.Close)
	node := harness.NewNode(t, "n1")
	configure(t, node, replaceTexts(t, blockAfterMark(t, "docs/guide/teams.md", "teams"), "http://mimir:8080", router.URL))
	node.Start().WaitReady()

	points := []harness.Point{harness.NewPoint("__name__", "orders")}
	for _, team := range []string{"shop", "search", "shopping"} {
		points = append(points, harness.NewPoint("__name__", "orders", "team", team))
	}
	harness.WriteTo(t, node.WriteURL()+"?highlander_group=prod&highlander_source=a", points...)
	for tenant, teams := range teamsOf {
		for _, team := range teams {
			expect.Eventually(t, "the sample of team "+team+" in "+tenant, func() error {
				n, err := harness.CountSamples("http://"+storages[tenant], `orders{team="`+team+`"}`)
				return expect.ErrorUnless(n == 1, "%d samples, %v", n, err)
			})
		}
		expect.Equal(t, "all samples of "+tenant, expect.Value(harness.CountSamples("http://"+storages[tenant], "orders")), len(teams))
	}
}
