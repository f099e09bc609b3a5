package listener_test

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/test/expect"
)

// If there are too many connections, a new one replaces the one that has been idle for longest. If all are busy, the new one is closed and
// counted.
func TestConnectionsAreBounded(t *testing.T) {
	for _, secure := range []bool{false, true} {
		inner, err := net.Listen("tcp", "127.0.0.1:0")
		expect.NoError(t, err)
		arrived, leave := make(chan struct{}), make(chan struct{})
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/wait" {
				arrived <- struct{}{}
				<-leave
			}
			w.WriteHeader(http.StatusNoContent)
		}))
		p := listener.New("test", inner, 2, server.Config)
		waitUntilIdle := watchStates(t, server.Config)
		server.Listener.Close()
		server.Listener = inner
		if secure {
			server.StartTLS()
		} else {
			server.Start()
		}
		defer server.Close()

		dial := func() (conn net.Conn) {
			if conn, err = net.Dial("tcp", inner.Addr().String()); err != nil {
				t.Fatal(err)
			}
			if secure {
				conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
			}
			t.Cleanup(func() { conn.Close() })
			_ = conn.SetDeadline(time.Now().Add(time.Minute))
			return conn
		}
		ask := func(conn net.Conn, path string) bool {
			_, _ = io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n") // to a closed one it may fail
			answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
			return err == nil && answer.StatusCode == http.StatusNoContent
		}
		open := func() int { n, _ := p.Connections(); return n }
		refused := func() uint64 { _, n := p.Connections(); return n }
		first, second := dial(), dial()
		served := ask(first, "/") && ask(second, "/")
		waitUntilIdle(first, second)
		if !served || !ask(first, "/") {
			t.Fatal("a connection within the bound was closed")
		}
		waitUntilIdle(first, second)
		third := dial()
		if !ask(third, "/") || !ask(first, "/") || ask(second, "/") || refused() != 1 {
			t.Fatal("the third of two connections should replace the second, which has been idle for longest")
		}
		done := make(chan bool, 2)
		for _, conn := range []net.Conn{first, third} {
			go func() { done <- ask(conn, "/wait") }()
			<-arrived
		}
		if ask(dial(), "/") || refused() != 2 {
			t.Fatalf("a connection replaced a busy one, or %d counted as refused", refused())
		}
		close(leave)
		for range 2 {
			if !<-done {
				t.Error("a busy connection was closed")
			}
		}
		first.Close()
		third.Close()
		expect.EventuallyTrue(t, "all connections to be closed", func() bool { return open() == 0 })
	}
}

// One host keeps all connections busy. Another host is served all the same.
func TestOneHostCannotTakeAllConnections(t *testing.T) {
	var arrived atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		arrived.Add(1)
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	listener.New("test", server.Listener, 4, server.Config)
	server.Start()
	defer server.Close()
	careless := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for range 4 {
		conn := expect.Value(careless.Dial("tcp", server.Listener.Addr().String()))
		defer conn.Close()
		expect.Value(io.WriteString(conn, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n"))
	}
	expect.EventuallyTrue(t, "four busy connections", func() bool { return arrived.Load() == 4 })
	answer, err := server.Client().Get(server.URL)
	expect.NoError(t, err)
	answer.Body.Close()
}

// watchStates returns a function that waits until the port knows that these clients are idle. The server reports that after its answer.
func watchStates(t *testing.T, server *http.Server) (waitUntilIdle func(clients ...net.Conn)) {
	var states sync.Map // by address of the client
	tellPort := server.ConnState
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		tellPort(conn, state)
		states.Store(conn.RemoteAddr().String(), state)
	}
	return func(clients ...net.Conn) {
		for _, client := range clients {
			expect.Eventually(t, "an idle connection", func() error {
				state, _ := states.Load(client.LocalAddr().String())
				return expect.ErrorUnless(state == http.StateIdle, "it is %v", state)
			})
		}
	}
}
