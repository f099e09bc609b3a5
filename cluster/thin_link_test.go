package cluster_test

import (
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
func fallBehind(t *testing.T, count, size int, o badlink.Options) (follower, leader *node, link *badlink.Link) {
	// Without TLS, nodes accept a proxy between them only with this option.
	rig, nodes, leader := startCluster(t, 3, withOptions(func(o *cluster.Options) { o.Insecure = true }))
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

// The kernel takes the entry at once, and needs longer than Raft's timeout to send it.
func TestOneEntryMayTakeLongerThanTheTimeout(t *testing.T) {
	follower, leader, link := fallBehind(t, 1, 250<<10, badlink.Options{BytesPerSecond: 50_000})
	follower.waitForStateOf(leader)
	if carried := link.Counts().Carried; carried > 400<<10 && follower.rig.slow == 1 && leader.electionsWon() == 1 {
		t.Errorf("%d bytes were sent for one entry", carried)
	}
}
