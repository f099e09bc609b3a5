package doctor

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	promconfig "github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/test/expect"
)

func TestClockOfAProxyIsNotTakenForTheServers(t *testing.T) {
	late := time.Now().Add(-time.Hour).Truncate(time.Second)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", late.UTC().Format(http.TimeFormat))
		if r.Host != "allowed.test" {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	proxy := &promconfig.ProxyConfig{ProxyURL: promconfig.URL{URL: expect.Value(url.Parse(server.URL))}}
	isRead := func(base string, proxy *promconfig.ProxyConfig) bool {
		date, _ := new(doctor).askHealth(base, proxy)
		return date.Equal(late)
	}
	expect.Equal(t, "the proxy refuses", isRead("http://refused.test", proxy), false)
	expect.Equal(t, "the proxy forwards", isRead("http://allowed.test", proxy), true)
	expect.Equal(t, "the server refuses", isRead(server.URL, new(promconfig.ProxyConfig)), true)
	transport := doctorClient(new(promconfig.ProxyConfig)).Transport.(*http.Transport)
	expect.Equal(t, "http_proxy is ignored by default", transport.Proxy == nil, true)
}
