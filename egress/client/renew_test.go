package client_test

import (
	"context"
	"crypto/tls"
	"errors"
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
	"time"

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
		URL: server.URL, Login: withHTTP(config.HTTPClientConfig{EnableHTTP2: true, TLSConfig: config.TLSConfig{InsecureSkipVerify: true}}),
	})
	r := request()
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

func overHTTP2() config.HTTPClientConfig {
	return config.HTTPClientConfig{EnableHTTP2: true, TLSConfig: config.TLSConfig{InsecureSkipVerify: true}}
}

func TestRoundRobinDNSSpreadsConcurrentRequestsOverHTTP2(t *testing.T) {
	var isHolding atomic.Bool
	release, arrived := make(chan struct{}), make(chan string, 3)
	pods := map[string]string{}
	for _, pod := range []string{"pod-a", "pod-b", "pod-c"} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			discard(w, r)
			if isHolding.Load() {
				arrived <- pod + " " + r.Proto
				<-release
			}
		}))
		server.EnableHTTP2 = true
		server.StartTLS()
		t.Cleanup(server.Close)
		pods[pod+":9090"] = server.Listener.Addr().String()
	}
	defer client.SetConnAgeMax(time.Hour)()
	c := open(t, client.Options{
		URL: "https://storage.example:9090/write", RoundRobinDNS: true, Login: withHTTP(overHTTP2()),
		LookUp: func(context.Context, string) ([]string, error) { return []string{"pod-a", "pod-b", "pod-c"}, nil },
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, pods[address])
		},
	})
	expect.Equal(t, "outcome", c.Send(t.Context(), request()).Outcome, client.Delivered)
	isHolding.Store(true)
	var all sync.WaitGroup
	var got []string
	for range pods {
		all.Go(func() { c.Send(t.Context(), request()) })
		got = append(got, <-arrived)
	}
	close(release)
	all.Wait()
	slices.Sort(got)
	if !slices.Equal(got, []string{"pod-a HTTP/2.0", "pod-b HTTP/2.0", "pod-c HTTP/2.0"}) {
		t.Errorf("the requests went to %q", got)
	}
}

func TestOldConnectionStaysWhileHandshakesFail(t *testing.T) {
	var handshakes atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(discard))
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if handshakes.Add(1) > 1 {
			return nil, errors.New("the certificate cannot be read")
		}
		return nil, nil
	}}
	server.StartTLS()
	t.Cleanup(server.Close)
	c := open(t, client.Options{URL: server.URL, Login: withHTTP(overHTTP2())})
	for range 3 {
		expect.Equal(t, "outcome", c.Send(t.Context(), request()).Outcome, client.Delivered)
		c.Renew()
	}
	expect.EventuallyTrue(t, "a second handshake", func() bool { return handshakes.Load() > 1 })
}

// sendToTwoPods sends four requests a second over HTTP/2 to a name with two addresses, for a minute. It returns the
// requests of each address, and the number of connections. handshakeTime returns how long the nth TLS handshake takes.
func sendToTwoPods(t *testing.T, handshakeTime func(n int64) time.Duration) (requests map[string]int, connections int64) {
	requests = map[string]int{}
	var handshakes atomic.Int64
	pods := map[string]*http.Transport{}
	for _, pod := range []string{"pod-a", "pod-b"} {
		server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			discard(w, r)
			expect.Equal(t, "protocol", r.Proto, "HTTP/2.0")
			requests[pod]++
		}))
		server.EnableHTTP2 = true
		server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			time.Sleep(handshakeTime(handshakes.Add(1)))
			return nil, nil
		}}
		pods[pod+":9090"] = server.Client().Transport.(*http.Transport)
	}
	c := open(t, client.Options{
		URL: "https://storage.example:9090/write", RoundRobinDNS: true, Login: withHTTP(overHTTP2()),
		LookUp: func(context.Context, string) ([]string, error) { return []string{"pod-a", "pod-b"}, nil },
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			beforeHandshake := expect.Value(pods[address].DialTLSContext(ctx, network, address))
			return beforeHandshake.(*tls.Conn).NetConn(), nil
		},
	})
	for range 240 {
		expect.Equal(t, "outcome", c.Send(t.Context(), request()).Outcome, client.Delivered)
		time.Sleep(250 * time.Millisecond)
	}
	return requests, handshakes.Load()
}

// The first TLS handshake of a process also loads the system's CA certificates.
func TestSlowFirstHandshakeDoesNotPinRequestsToOneAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requests, _ := sendToTwoPods(t, func(n int64) time.Duration {
			if n == 1 {
				return 120 * time.Millisecond
			}
			return 2 * time.Millisecond
		})
		if min(requests["pod-a"], requests["pod-b"]) < 100 {
			t.Errorf("requests by address: %v", requests)
		}
	})
}

// Through a local tunnel, only the handshake shows the distance.
func TestFarDestinationBehindATunnelCostsOneMoreConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, connections := sendToTwoPods(t, func(int64) time.Duration { return 120 * time.Millisecond })
		expect.Equal(t, "connections in a minute", connections, 2)
	})
}
