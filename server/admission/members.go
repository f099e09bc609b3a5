package admission

import (
	"slices"

	"github.com/highlander-io/highlander/cluster"
)

// Limiting returns the members whose disk space limits the log, which are normally all voters. A follower whose disk
// other files have taken is left out while the other voters are a healthy majority, because neither rejecting writes
// nor dropping samples would help it for long.
//
// A voter that is merely smaller than the others is not left out. Once the backlog had outgrown it, the loss of another
// node would keep the leader from committing anything, including the progress of delivery.
func Limiting(members []cluster.NodeStatus) []cluster.NodeStatus {
	mayIgnore := SpareVoters(members) >= 0
	return slices.DeleteFunc(slices.Clone(members), func(m cluster.NodeStatus) bool {
		health := m.Health()
		return !health.Votes || !health.HasRoom && mayIgnore && !m.Leader
	})
}

// SpareVoters returns by how many nodes the healthy voters exceed a majority. It is negative if they are no majority.
// One of those that remain must be a full node.
func SpareVoters(members []cluster.NodeStatus) int {
	voters, healthy, full := 0, 0, 0
	for i := range members {
		health := members[i].Health()
		if health.Votes {
			voters++
		}
		if health.IsGood() {
			healthy++
		}
		if health.IsGood() && !members[i].IsWitness() {
			full++
		}
	}
	return min(healthy-(voters/2+1), full-1)
}

// fullMembers returns the members that keep the cluster from accepting writes.
func fullMembers(members []cluster.NodeStatus) []cluster.NodeStatus {
	return slices.DeleteFunc(Limiting(members), func(m cluster.NodeStatus) bool { return !m.Reachable || !m.Info.Full })
}

// IsFullWithout reports whether a full log would reject writes while the node with this name or UUID is stopped.
func IsFullWithout(members []cluster.NodeStatus, node string) bool {
	isOther := func(m cluster.NodeStatus) bool { return m.Name != node && m.UUID != node }
	return slices.ContainsFunc(fullMembers(members), isOther)
}

// ignoresVoter reports whether Limiting leaves out a voter that stores retained entries.
func ignoresVoter(members []cluster.NodeStatus) bool {
	isExempt := func(m cluster.NodeStatus) bool { return !m.Voter || m.IsWitness() }
	return len(slices.DeleteFunc(Limiting(members), isExempt)) < len(slices.DeleteFunc(slices.Clone(members), isExempt))
}
