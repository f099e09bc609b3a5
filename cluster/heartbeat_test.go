package cluster_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

// heartbeatObserver calls before ahead of Raft's handler of each heartbeat.
type heartbeatObserver struct {
	fullTransport
	before func()
}

func (o heartbeatObserver) SetHeartbeatHandler(handle func(raft.RPC)) {
	o.fullTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		o.before()
		handle(rpc)
	})
}

// Raft panics if a heartbeat brings a new term, and the file for the term is closed.
func TestNodeStopsOnlyAfterItsLastHeartbeat(t *testing.T) {
	r := newRig(t)
	nodes := r.nodes(3)
	var isSlow, hasEnded atomic.Bool
	var first sync.Once
	began := make(chan struct{})
	withOptions(func(o *cluster.Options) {
		o.WrapTransport(func(inner raft.Transport) raft.Transport {
			return heartbeatObserver{inner.(fullTransport), func() {
				if isSlow.Load() {
					first.Do(func() { close(began); time.Sleep(time.Second); hasEnded.Store(true) })
				}
			}}
		})
	})(nodes[0])
	startAll(nodes)
	r.waitForCluster(nodes...)
	r.makeLeader(nodes[1], nodes...)
	isSlow.Store(true)
	select {
	case <-began:
	case <-patientContext(t).Done():
		t.Fatal("no heartbeat has arrived")
	}
	nodes[0].stop()
	expect.Equal(t, "whether the heartbeat has ended", hasEnded.Load(), true)
}
