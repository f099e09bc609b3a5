// Package pipes serves HTTP through connections in memory. Unlike sockets, they let the clock of testing/synctest move on.
package pipes

import (
	"net"
	"net/http"
	"syscall"
	"testing"
)

// Serve serves a handler until the test ends. It returns a function that opens a connection to the handler.
func Serve(t testing.TB, handler http.Handler) (dial func() (net.Conn, error)) {
	l, server := listener{make(chan net.Conn), make(chan struct{})}, &http.Server{Handler: handler}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return l.dial
}

// listener accepts the connections that its method dial opens.
type listener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l listener) dial() (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, syscall.ECONNREFUSED
	}
}

func (l listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l listener) Close() error   { close(l.closed); return nil }
func (l listener) Addr() net.Addr { return &net.UnixAddr{Name: "memory"} }
