package server_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// Behind a reverse proxy at /ops/h, every link of the status page leads to the node, and writes arrive.
func TestPageBehindReverseProxy(t *testing.T) {
	for web, removes := range map[string]string{
		"{external_url: 'https://ops.example/ops/h'}":                   "",
		"{external_url: 'https://ops.example/ops/h/', route_prefix: /}": "/ops/h",
		"{route_prefix: /ops/h}":                                        "",
		"{}":                                                            "/ops/h",
	} {
		n := start(t, withDestination(newStorage(t).URL)+"web: "+web)
		mux := http.NewServeMux()
		node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.address})
		mux.Handle("/ops/h/", http.StripPrefix(removes, node))
		proxy := httptest.NewServer(mux)
		t.Cleanup(proxy.Close)
		n.url = proxy.URL + "/ops/h"
		expect.Equal(t, web+": write", n.write("?highlander_source=a", time.Now().UnixMilli()), http.StatusNoContent)

		_, page := n.get("/")
		links := regexp.MustCompile(`<a [^>]*href="([^"]*)"`).FindAllStringSubmatch(page, -1)
		expect.Equal(t, web+": links", len(links), 4)
		for _, link := range links {
			target := expect.Value(expect.Value(url.Parse(n.url + "/")).Parse(link[1]))
			response := expect.Value(n.client.Get(target.String()))
			_, _ = io.Copy(io.Discard, response.Body)
			response.Body.Close()
			expect.Equal(t, web+": "+target.String(), response.StatusCode, http.StatusOK)
		}

		n.url = "http://" + n.address
		code, _ := n.get("/")
		expect.Equal(t, web+": the root of the node", code, http.StatusOK)
		code, _ = n.get("/metrics")
		expect.Equal(t, web+": a route without the prefix is served", code == http.StatusOK, removes != "")
	}
}
