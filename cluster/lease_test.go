package cluster_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

// With a long election timeout, the lease is renewed more often than Raft sends heartbeats, and ends long before Raft steps down.
func TestLeaseDoesNotGrowWithTheElectionTimeout(t *testing.T) {
	var length time.Duration
	r := newRig(t)
	nodes := r.nodes(3)
	for _, n := range nodes {
		withOptions(func(o *cluster.Options) {
			length, o.ElectionTimeout = o.HeartbeatTimeout, 12*o.HeartbeatTimeout
		})(n)
	}
	startAll(nodes)
	leader := r.waitForCluster(nodes...)
	leadership := leader.Leadership()
	expect.EventuallyWithin(t, patience, "a lease that is renewed without a break", func() (err error) {
		for n := 0; n < 50 && err == nil; n++ {
			time.Sleep(length / 10)
			err = leadership.Lease()
		}
		return err
	})
	r.network.isolate(leader.address)
	time.Sleep(length + time.Millisecond)
	expect.Error(t, leadership.Lease(), cluster.ErrNotLeader, "no majority has confirmed it")
}
