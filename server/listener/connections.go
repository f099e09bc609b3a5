package listener

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"sync"
)

// connections are the open connections of one HTTP server, at most max. To make room for a new one, the connection that has been idle for
// longest is closed. The server itself closes idle connections only after minutes. If all are busy, the new connection is closed, so that
// its client tries again or uses another node. But a host that has most of the connections gives one up for each other host's new one.
type connections struct {
	max int

	mu      sync.Mutex
	open    map[net.Conn]*list.Element // the open connections; each has its place in idle, or nil while it serves a request
	idle    list.List                  // idle connections, each a net.Conn; the one that has been idle for longest is first
	ofHost  map[netip.Addr]int         // number of open connections of each client
	refused uint64                     // number of connections that were closed because there were too many
}

// noteState keeps the lists of connections up to date. net/http calls it for each change, as http.Server.ConnState.
func (c *connections) noteState(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state == http.StateNew && len(c.open) >= c.max {
		c.refused++
		surplus := c.chooseToClose(conn)
		closeAtOnce(surplus)
		if surplus == conn {
			return
		}
		c.remove(surplus)
	} else if _, known := c.open[conn]; !known && state != http.StateNew {
		return // this connection was closed because there were too many
	}
	c.remove(conn)
	switch state {
	case http.StateNew, http.StateIdle:
		c.open[conn] = c.idle.PushBack(conn)
	case http.StateActive:
		c.open[conn] = nil
	default:
		return
	}
	c.ofHost[remoteHost(conn)]++
}

// chooseToClose returns the connection that must go because a new one has come.
func (c *connections) chooseToClose(added net.Conn) net.Conn {
	tries, own := 0, remoteHost(added)
	for conn := range c.open { // in random order, so a few tries find a host that has most of the connections
		if host := remoteHost(conn); host != own && c.ofHost[host] > c.max/2 {
			return conn
		}
		if tries++; tries == 16 {
			break
		}
	}
	if longest := c.idle.Front(); longest != nil {
		return longest.Value.(net.Conn)
	}
	return added
}

func remoteHost(conn net.Conn) (host netip.Addr) {
	if address, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		host = address.AddrPort().Addr()
	}
	return host
}

func (c *connections) remove(conn net.Conn) {
	place, known := c.open[conn]
	if !known {
		return
	}
	if place != nil {
		c.idle.Remove(place)
	}
	delete(c.open, conn)
	host := remoteHost(conn)
	if c.ofHost[host]--; c.ofHost[host] == 0 {
		delete(c.ofHost, host)
	}
}

// closeAtOnce closes a connection without the last message of TLS: sending it could wait for the client.
func closeAtOnce(conn net.Conn) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	_ = conn.Close() // it fails only if the client has closed the connection
}
