package cluster_test

import (
	"sync/atomic"
	"testing"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

func TestLeaderThatHangsDoesNotMakeOtherNodesSeemDown(t *testing.T) {
	var hanging atomic.Pointer[node]
	_, nodes, leader := startCluster(t, 3, func(n *node) {
		withOptions(func(o *cluster.Options) {
			o.Info = func() cluster.Info {
				if hanging.Load() == n {
					<-t.Context().Done()
				}
				return cluster.Info{}
			}
		})(n)
	})
	followers := others(nodes, leader)
	hanging.Store(leader)
	followers[0].Poll(patientContext(t))
	expect.Equal(t, "the leader is reachable", followers[0].statusOf(leader).Reachable, false)
	expect.Equal(t, "the other follower is reachable", followers[0].statusOf(followers[1]).Reachable, true)
}
