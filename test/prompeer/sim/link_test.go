package sim

import (
	"context"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// link is the way from the leader to the storages. They share its faults, but only that of lts is slow.
type link struct {
	open, openTeams func() (net.Conn, error)
	lookUp          time.Duration // time to resolve the storage's name
	bytesPerSecond  int           // 0: no limit

	down, silent atomic.Int32 // numbers of faults

	mu     sync.Mutex
	conns  map[*conn]struct{}
	freeAt time.Time // when the bytes that are on their way have crossed
}

func (l *link) dial(ctx context.Context, _, address string) (net.Conn, error) {
	open, isMain := l.openTeams, strings.HasPrefix(address, mainHost)
	if isMain {
		open = l.open
		sleep(ctx, l.lookUp)
	}
	for l.silent.Load() > 0 && sleep(ctx, time.Second) {
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case l.down.Load() > 0:
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	pipe, err := open()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: pipe, link: l, isMain: isMain}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[c] = struct{}{}
	return c, nil
}

// reset breaks all connections.
func (l *link) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		c.Conn.Close()
	}
	clear(l.conns)
}

// timeFor returns how long bytes take to cross, behind those of all connections.
func (l *link) timeFor(bytes int) time.Duration {
	if l.bytesPerSecond == 0 {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	wait := max(0, time.Until(l.freeAt)) + time.Duration(bytes)*time.Second/time.Duration(l.bytesPerSecond)
	l.freeAt = time.Now().Add(wait)
	return wait
}

type conn struct {
	net.Conn
	link   *link
	isMain bool
	isDead atomic.Bool // bytes were lost, so nothing more arrives
}

func (c *conn) Write(b []byte) (n int, err error) {
	if c.link.silent.Load() > 0 {
		c.isDead.Store(true)
	}
	if c.isDead.Load() {
		return len(b), nil
	}
	for len(b) > n && err == nil {
		part := b[n:min(len(b), n+4096)]
		if c.isMain {
			time.Sleep(c.link.timeFor(len(part)))
		}
		var written int
		written, err = c.Conn.Write(part)
		n += written
	}
	if err != nil && !os.IsTimeout(err) {
		err = &net.OpError{Op: "write", Net: "tcp", Err: syscall.ECONNRESET}
	}
	return n, err
}

func (c *conn) Close() error {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	delete(c.link.conns, c)
	return c.Conn.Close()
}
