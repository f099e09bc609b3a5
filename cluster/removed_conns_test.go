package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// countOpen returns how many connections one node has opened to another, and has not closed.
func (f *network) countOpen(from, to *node) (open int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for conn, ends := range f.conns {
		if ends == [2]string{from.address, to.address} && conn.SetWriteDeadline(time.Time{}) == nil {
			open++
		}
	}
	return open
}

func TestLeaderClosesItsConnectionsToARemovedNode(t *testing.T) {
	rig, nodes, _ := startCluster(t, 4)
	leader := rig.leader(nodes...)
	victim := others(nodes, leader)[0]
	expect.Equal(t, "the leader is connected", rig.network.countOpen(leader, victim) > 0, true)
	expect.NoError(t, leader.Remove(patientContext(t), victim.name, true))
	_ = victim.gone()
	expect.Eventually(t, "the leader closes its connections", func() error {
		if open := rig.network.countOpen(leader, victim); open > 0 {
			return fmt.Errorf("%d are open", open)
		}
		return nil
	})
	rig.waitForCluster(others(nodes, victim)...)
}
