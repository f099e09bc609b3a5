package client_test

import (
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/pipes"
)

func discard(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }

func TestRoundRobinDNSUsesEachAddressThatWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := pipes.Serve(t, http.HandlerFunc(discard))
		connections := map[string]int{}
		c := open(t, client.Options{
			URL: "http://storage.example:9090/write", RoundRobinDNS: true,
			LookUp: func(context.Context, string) ([]string, error) { return []string{"pod-a", "pod-b", "pod-down"}, nil },
			Dial: func(_ context.Context, _, address string) (net.Conn, error) {
				if address == "pod-down:9090" {
					return nil, syscall.ECONNREFUSED
				}
				connections[address]++
				return dial()
			},
		})
		for range 6 {
			expect.Equal(t, "outcome", c.Send(t.Context(), request()).Outcome, client.Delivered)
			synctest.Wait()
			c.Close()
		}
		if got := slices.Sorted(maps.Keys(connections)); !slices.Equal(got, []string{"pod-a:9090", "pod-b:9090"}) {
			t.Errorf("connections: %v", connections)
		}
	})
}

// With HTTP/2 a connection is never idle while requests overlap. A request that hangs stands for these here.
func TestOldHTTP2ConnectionIsRenewedWithoutCuttingARequest(t *testing.T) {
	var isFirst atomic.Bool
	isFirst.Store(true)
	release, held := make(chan struct{}), make(chan string, 1)
	var last atomic.Pointer[string]
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		discard(w, r)
		last.Store(&r.RemoteAddr)
		if isFirst.Swap(false) {
			held <- r.RemoteAddr
			<-release
		}
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	defer client.SetConnAgeMax(0)()
	c := open(t, client.Options{
		URL: server.URL, HTTP: config.HTTPClientConfig{EnableHTTP2: true, TLSConfig: config.TLSConfig{InsecureSkipVerify: true}},
	})
	r := request()
	r.MayRenew = true
	var hanging sync.WaitGroup
	hanging.Go(func() {
		if a := c.Send(t.Context(), r); a.Outcome != client.Delivered {
			t.Errorf("the request on the old connection: %+v", a)
		}
	})
	old := <-held
	for range 3 {
		expect.Equal(t, "outcome", c.Send(t.Context(), r).Outcome, client.Delivered)
	}
	if *last.Load() == old {
		t.Error("the old connection still gets requests")
	}
	close(release)
	hanging.Wait()
}
