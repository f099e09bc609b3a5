package transport

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// StreamLayer has the network connections of one Raft instance, in both directions. It implements raft.StreamLayer. It ends with the
// instance, while the port stays open.
type StreamLayer struct {
	*connQueue
	port    *Port
	cluster string
	conns   connSet
}

// NewStreamLayer returns a new layer for this node. From now on the port gives it the connections for Raft in this cluster. The previous
// layer must be closed.
func (p *Port) NewStreamLayer(uuid, cluster string) *StreamLayer {
	address := Peer{UUID: uuid, Cluster: cluster, Address: p.advertise}.RaftAddress()
	layer := &StreamLayer{connQueue: newConnQueue(raftAddr(address)), port: p, cluster: cluster}
	p.layer.Store(layer)
	return layer
}

type raftAddr raft.ServerAddress

func (a raftAddr) Network() string { return "tcp" }
func (a raftAddr) String() string  { return string(a) }

func (l *StreamLayer) deliver(conn net.Conn) bool {
	return l.conns.add(conn) && l.connQueue.deliver(&trackedConn{conn, &l.conns})
}

// Dial connects to the Raft instance of another node. It implements raft.StreamLayer.
func (l *StreamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	t, err := ParseRaftAddress(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	conn, err := l.port.Dial(ctx, t, StreamRaft)
	if err != nil {
		return nil, err
	}
	conn = &dialedConn{conn, t.UUID}
	if !l.conns.add(conn) {
		conn.Close()
		return nil, net.ErrClosed
	}
	return &progressConn{Conn: &trackedConn{conn, &l.conns}}, nil
}

// dialedConn is a connection that this node has opened to the node with a UUID.
type dialedConn struct {
	net.Conn
	uuid string
}

// CloseRemoved closes the connections that this node has opened to nodes that are no longer members. Raft keeps idle
// connections in a pool until it uses them again, which for a removed node is never.
func (l *StreamLayer) CloseRemoved(isMember func(uuid string) bool) {
	l.conns.mu.Lock()
	open := slices.Clone(l.conns.conns)
	l.conns.mu.Unlock()
	for _, conn := range open {
		if dialed, is := conn.(*dialedConn); is && !isMember(dialed.uuid) {
			l.conns.remove(conn)
			conn.Close()
		}
	}
}

// Write returns when the kernel has the bytes, which it may need long to send. So an RPC gets the time that its bytes
// take at bytesPerSecondMin, for up to unsentBytesMax of them. A heartbeat gets next to nothing.
const (
	bytesPerSecondMin = 32 << 10
	unsentBytesMax    = 512 << 10
)

// progressConn starts its timeout again with each write. Raft gives each RPC the same time, which is too short for a
// large entry or a snapshot on a slow link. Raft uses a connection from one goroutine at a time.
type progressConn struct {
	net.Conn
	timeout time.Duration
	written int // bytes of the current RPC, up to unsentBytesMax
}

func (c *progressConn) SetDeadline(t time.Time) error {
	c.timeout, c.written = time.Until(t), 0
	return c.Conn.SetDeadline(t)
}

func (c *progressConn) Write(p []byte) (int, error) {
	if c.timeout > 0 {
		c.written = min(c.written+len(p), unsentBytesMax)
		sending := time.Duration(c.written) * time.Second / bytesPerSecondMin
		_ = c.Conn.SetDeadline(time.Now().Add(c.timeout + sending)) // if the connection is closed, Write reports it
	}
	return c.Conn.Write(p)
}

// Close ends all connections of the layer. After that, Raft can send nothing more to other nodes. Close implements net.Listener.
func (l *StreamLayer) Close() error {
	l.end()
	l.conns.close()
	return nil
}

// connSet is a set of open connections, which can all be closed at once.
type connSet struct {
	mu     sync.Mutex
	closed bool
	conns  []net.Conn // the open connections, oldest first
}

// add adds a connection. It returns false if the set is closed.
func (s *connSet) add(conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.conns = append(s.conns, conn)
	}
	return !s.closed
}

func (s *connSet) remove(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = slices.DeleteFunc(s.conns, func(c net.Conn) bool { return c == conn })
}

// closeOldest closes the oldest connections until at most limit remain.
func (s *connSet) closeOldest(limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.conns) > limit {
		s.conns[0].Close()
		s.conns = s.conns[1:]
	}
}

// close closes all connections. After that, add refuses new ones.
func (s *connSet) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.closeOldest(0)
}

// trackedConn is a connection that removes itself from its connSet when it is closed.
type trackedConn struct {
	net.Conn
	set *connSet
}

func (c *trackedConn) Close() error {
	c.set.remove(c.Conn)
	return c.Conn.Close()
}

// connQueue is a net.Listener. Its connections do not come from the network, but from calls of deliver.
type connQueue struct {
	conns chan net.Conn
	addr  net.Addr
	ctx   context.Context // a context that ends when the queue is closed
	end   context.CancelFunc
}

func newConnQueue(addr net.Addr) *connQueue {
	q := &connQueue{conns: make(chan net.Conn), addr: addr}
	q.ctx, q.end = context.WithCancel(context.Background())
	return q
}

// deliver waits until Accept takes the connection. It returns false if the queue is closed.
func (q *connQueue) deliver(conn net.Conn) bool {
	select {
	case q.conns <- conn:
		return true
	case <-q.ctx.Done():
		return false
	}
}

func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case conn := <-q.conns:
		return conn, nil
	case <-q.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (q *connQueue) Close() error {
	q.end()
	return nil
}

func (q *connQueue) Addr() net.Addr { return q.addr }
