package port

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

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
		port := New("test", inner, 2, server.Config)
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
		settled := func(idle int) { // the server notes it after the answer
			for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
				port.connections.mu.Lock()
				n := port.connections.idle.Len()
				port.connections.mu.Unlock()
				if n == idle || time.Now().After(deadline) {
					return
				}
			}
		}
		open := func() int { n, _ := port.Connections(); return n }
		refused := func() uint64 { _, n := port.Connections(); return n }
		first, second := dial(), dial()
		served := ask(first, "/") && ask(second, "/")
		settled(2)
		if !served || !ask(first, "/") {
			t.Fatal("a connection within the bound was closed")
		}
		settled(2)
		third := dial()
		if !ask(third, "/") || !ask(first, "/") || ask(second, "/") || refused() != 1 {
			t.Fatal("the third of two connections should replace the second, which has been idle for longest")
		}
		done := make(chan bool, 2)
		for _, conn := range []net.Conn{first, third} {
			go func() { done <- ask(conn, "/wait") }()
			<-arrived
		}
		settled(0)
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
		for deadline := time.Now().Add(time.Minute); open() != 0; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%d connections are open", open())
			}
		}
	}
}
