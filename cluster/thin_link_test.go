package cluster_test

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/badlink"
)

// reachOver lets the other nodes reach a running node only over a link.
func (n *node) reachOver(o badlink.Options) *badlink.Link {
	link := badlink.Start(n.rig.t, n.BoundAddress(), o)
	n.rig.network.place(n.address, link.Address())
	return link
}

// fallBehind proposes entries that a follower does not get, and then connects it again over a link.
func fallBehind(t *testing.T, count, size int, o badlink.Options, edit ...func(*node)) (follower, leader *node, link *badlink.Link) {
	// Without TLS, nodes accept a proxy between them only with this option.
	insecure := withOptions(func(o *cluster.Options) { o.Insecure = true })
	rig, nodes, leader := startCluster(t, 3, append(edit, insecure)...)
	follower = others(nodes, leader)[0]
	rig.network.isolate(follower.address)
	rig.proposeBatches("missed", count, size, others(nodes, follower)...)
	link = follower.reachOver(o)
	rig.network.reconnect(follower.address)
	return follower, leader, link
}

// No connection lasts long enough for all entries, which Raft would send in one RPC.
func TestFollowerCatchesUpOverThinLinkWithResets(t *testing.T) {
	const speedup = 5 // of 2 Mbit/s, and of the resets
	o := badlink.Options{BytesPerSecond: 250_000 * speedup, RoundTrip: 300 * time.Millisecond / speedup}
	follower, leader, link := fallBehind(t, 64, 120<<10, o)
	link.StartFaults(badlink.Resets, speedup, 1)
	follower.waitForStateOf(leader)
}

// watchedConn notes whether the response to a large request has timed out.
type watchedConn struct {
	net.Conn
	written  atomic.Int64
	timedOut *atomic.Bool
}

func (c *watchedConn) Write(p []byte) (int, error) {
	c.written.Add(int64(len(p)))
	return c.Conn.Write(p)
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, os.ErrDeadlineExceeded) && c.written.Load() > 200<<10 {
		c.timedOut.Store(true)
	}
	return n, err
}

// notingTimeouts makes the connections of a node watched ones.
func notingTimeouts(timedOut *atomic.Bool) func(*node) {
	return func(n *node) {
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := n.rig.network.dialer(n.address)(ctx, address)
			if err != nil {
				return nil, err
			}
			return &watchedConn{Conn: conn, timedOut: timedOut}, nil
		}
		withOptions(func(o *cluster.Options) { o.SetDial(dial) })(n)
	}
}

// The kernel takes the entry at once, and needs longer than Raft's timeout to send it.
func TestOneEntryMayTakeLongerThanTheTimeout(t *testing.T) {
	// Each new leader sends the entry again, and with the rig's timeouts a busy machine holds many elections.
	patient := withOptions(func(o *cluster.Options) { o.HeartbeatTimeout, o.LeaseTimeout = 3*time.Second, 3*time.Second })
	var timedOut atomic.Bool
	follower, leader, link := fallBehind(t, 1, 250<<10, badlink.Options{BytesPerSecond: 50_000}, patient, notingTimeouts(&timedOut))
	term := leader.Stats().Term
	follower.waitForStateOf(leader)
	leaders := int64(1 + follower.Stats().Term - term)
	if carried := link.Counts().Carried; carried > leaders*400<<10 {
		t.Errorf("%d bytes were sent for one entry, in %d terms", carried, leaders)
	}
	if timedOut.Load() && leaders == 1 { // two leaders share the link, which makes it thinner than a node allows for
		t.Error("the leader has given up on the entry while it was on its way")
	}
}
