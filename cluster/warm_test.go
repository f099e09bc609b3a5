package cluster_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

// Left to itself, Raft takes the first of the voters that have all entries.
func TestTransferPrefersAWarmNode(t *testing.T) {
	rig, nodes, _ := startCluster(t, 3)
	for _, warm := range nodes[1:] {
		warm.isWarm.Store(true)
		rig.eventuallyLed("a transfer to "+warm.name, nodes, func(*node) error {
			rig.makeLeader(nodes[0], nodes...)
			expect.Eventually(t, "the reports of both", func() error {
				isOutdated := func(s cluster.NodeStatus) bool {
					return !s.Reachable || s.Info.IsWarm != (s.Name == warm.name)
				}
				return expect.ErrorUnless(!slices.ContainsFunc(nodes[0].Nodes(), isOutdated), "%+v", nodes[0].Nodes())
			})
			time.Sleep(time.Second) // until the leader has polled them itself
			err := nodes[0].TransferLeadership(patientContext(t), "")
			rig.waitForCluster(nodes...)
			return cmp.Or(err, expect.ErrorUnless(warm.IsLeader(), "another node leads"))
		})
		warm.isWarm.Store(false)
	}
}
