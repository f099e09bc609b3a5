package admission

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/cluster"
)

// restartMax is how long a voter may be down and still be expected back, as after a reboot.
const restartMax = 10 * time.Minute

// downtime tracks for how long a voter has been down. A shrunk disk cannot be ignored meanwhile, and causes no drops, so
// writes are rejected. That suits a restart, but with drop_oldest it must not last until a dead node is replaced.
type downtime struct{ since time.Time }

// apply returns the members as the rules for drops should see them. A shrunk disk that the cluster depends on counts as
// an ordinary full one if most voters are short of space, or after restartMax.
func (d *downtime) apply(members []cluster.NodeStatus, now time.Time) []cluster.NodeStatus {
	isDown := func(m cluster.NodeStatus) bool { return m.Voter && !m.Reachable }
	if d.since.IsZero() || !slices.ContainsFunc(members, isDown) {
		d.since = now
	}
	mayWait := now.Sub(d.since) < restartMax && cluster.HasMajorityRoom(members)
	if mayWait || SpareVoters(members) >= 0 {
		return members
	}
	members = slices.Clone(members)
	for i, m := range members {
		if m.Info.Room != nil {
			members[i].Info.Room = new(*m.Info.Room)
			members[i].Info.Room.HasShrunk = false
		}
	}
	return members
}
