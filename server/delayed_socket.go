package server

import (
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/server/disk"
)

const socketRetryInterval = 250 * time.Millisecond

// listenAdminWhenPossible is like listenAdmin, but a full disk only delays the socket. The node must start in order to
// deliver its backlog, which frees space.
func listenAdminWhenPossible(dir string, logger *slog.Logger) (net.Listener, error) {
	socket, err := listenAdmin(dir)
	if !disk.IsFull(err) {
		return socket, err
	}
	logger.Warn("the disk has no space for the admin socket; until it has, use `highlander status --url`")
	return &delayedSocket{dir: dir}, nil
}

// delayedSocket is a listener that creates the admin socket as soon as the disk has space for it.
type delayedSocket struct {
	dir string

	mu       sync.Mutex
	socket   net.Listener
	isClosed bool
}

func (d *delayedSocket) Accept() (net.Conn, error) {
	for {
		socket, err := d.open()
		if err == nil {
			return socket.Accept()
		}
		if !disk.IsFull(err) {
			return nil, err
		}
		time.Sleep(socketRetryInterval)
	}
}

func (d *delayedSocket) open() (_ net.Listener, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isClosed {
		return nil, net.ErrClosed
	}
	if d.socket == nil {
		d.socket, err = listenAdmin(d.dir)
	}
	return d.socket, err
}

func (d *delayedSocket) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isClosed = true
	if d.socket == nil {
		return nil
	}
	return d.socket.Close()
}

func (d *delayedSocket) Addr() net.Addr {
	return &net.UnixAddr{Name: api.AdminSocket(d.dir), Net: "unix"}
}
