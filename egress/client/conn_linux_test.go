package client_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
)

func TestCompactProbesLessOftenOnlyBetweenRequests(t *testing.T) {
	var conn atomic.Pointer[net.TCPConn]
	probeSeconds := func() (seconds int) {
		expect.NoError(t, expect.Value(conn.Load().SyscallConn()).Control(func(fd uintptr) {
			seconds = expect.Value(unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE))
		}))
		return seconds
	}
	var during atomic.Int64
	c := open(t, client.Options{
		URL: serve(t, func(http.ResponseWriter, *http.Request) { during.Store(int64(probeSeconds())) }),
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			raw := expect.Value((&net.Dialer{KeepAlive: 3 * time.Second}).DialContext(ctx, network, address))
			conn.Store(raw.(*net.TCPConn))
			return raw, nil
		},
	})
	r := request()
	c.Send(t.Context(), r)
	expect.Equal(t, "seconds after an ordinary request", probeSeconds(), 3)
	r.Compact = true
	for range 2 {
		c.Send(t.Context(), r)
		expect.Equal(t, "seconds during a request", during.Load(), 3)
		expect.Equal(t, "seconds after a request", probeSeconds(), 14)
	}
}

// Otherwise the backlog of an outage would be divided into small requests, as for a link that loses packets.
func TestRepeatedHandshakeIsNoPacketLoss(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	address := server.Listener.Addr().String()
	// One waiting connection fills this listener's queue, and the kernel then drops the first packet of the next.
	expect.NoError(t, expect.Value(server.Listener.(*net.TCPListener).SyscallConn()).Control(func(fd uintptr) {
		expect.NoError(t, unix.Listen(int(fd), 0))
	}))
	waiting := expect.Value(net.Dial("tcp", address))
	defer func() { expect.NoError(t, waiting.Close()) }()
	time.Sleep(100 * time.Millisecond)

	var repeated atomic.Uint32
	c := open(t, client.Options{
		URL: "http://" + address, Timeout: time.Minute,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			started := make(chan struct{})
			time.AfterFunc(time.Second, func() {
				server.Start()
				close(started)
			})
			raw := expect.Value((&net.Dialer{}).DialContext(ctx, network, address))
			<-started
			expect.NoError(t, expect.Value(raw.(*net.TCPConn).SyscallConn()).Control(func(fd uintptr) {
				repeated.Store(expect.Value(unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)).Total_retrans)
			}))
			return raw, nil
		},
	})
	a := c.Send(t.Context(), request())
	expect.Equal(t, "outcome", a.Outcome, client.Delivered)
	expect.Equal(t, "the handshake was repeated", repeated.Load() > 0, true)
	expect.Equal(t, "packets are reported as lost", a.HasLostPackets, false)
}
