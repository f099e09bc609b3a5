package status

import (
	"cmp"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/server/failover"
	"github.com/highlander-io/highlander/server/problems"
)

// clusterStatus describes the members as this node knows them.
func (r *Reporter) clusterStatus(stats cluster.Stats) api.ClusterStatus {
	members, own := r.deps.Node.Nodes(), r.deps.Identity()
	// A joining node finds itself in the configuration only at the end of the log.
	if len(members) > 0 && !slices.ContainsFunc(members, func(m cluster.NodeStatus) bool { return m.UUID == own.UUID }) {
		members = append(members, cluster.NodeStatus{
			Name: own.Name, UUID: own.UUID, Reachable: true, AppliedIndex: stats.AppliedIndex, Info: r.NodeInfo(),
		})
	}
	return api.ClusterStatus{
		UUID: stats.Cluster, Term: stats.Term, FeatureLevel: r.deps.State.FeatureLevel(), Nodes: describeMembers(members),
		Handovers: failover.Handovers(members),
	}
}
func describeMembers(members []cluster.NodeStatus) []api.MemberStatus {
	list := make([]api.MemberStatus, len(members))
	for i, member := range members {
		list[i] = api.MemberStatus{
			ID: member.Name, UUID: member.UUID, Address: member.Address, Voter: member.Voter, Reachable: member.Reachable,
			AppliedIndex: member.AppliedIndex, Version: member.Info.Version, ConfigHash: member.Info.ConfigHash,
			FreeBytes: member.Info.FreeBytes, Full: member.Info.Full,
			Lag: problems.DescribeLag(member.Lag), WhyNoVote: member.WhyNoVote, Witness: member.IsWitness(),
		}
	}
	slices.SortFunc(list, func(a, b api.MemberStatus) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.UUID, b.UUID)) })
	return list
}
