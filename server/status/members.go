package status

import (
	"cmp"
	"math"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/disk"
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

// LogLimit returns how many bytes the log can take before writes are rejected. Every full node holds the same log, so
// that is the lowest limit among those that admission.Limiting returns. isComplete is false if one of them is unreachable or
// has not reported its limit.
func (r *Reporter) LogLimit() (bytes int64, isComplete bool) {
	members := slices.DeleteFunc(admission.Limiting(r.deps.Node.Nodes()), func(m cluster.NodeStatus) bool { return m.IsWitness() })
	reports := problems.ReadReports(members)
	var limits []int64
	isComplete = true
	for _, member := range members {
		switch limit := reports[member.Name].LogLimit; {
		case member.UUID == r.deps.Identity().UUID:
			limits = append(limits, r.deps.Storage.LogLimit())
		case limit == nil || !member.Reachable:
			isComplete = false
		default:
			limits = append(limits, *limit)
		}
	}
	if len(limits) == 0 {
		return r.deps.Storage.LogLimit(), false
	}
	return slices.Min(limits), isComplete
}

// RetentionLimit is LogLimit, lowered to the limit of a witness that is running out of room for an absent full node.
func (r *Reporter) RetentionLimit() (bytes int64, isComplete bool) {
	bytes, isComplete = r.LogLimit()
	for _, m := range admission.Limiting(r.deps.Node.Nodes()) {
		if !m.IsWitness() {
			continue
		}
		if limit := problems.ReadReports([]cluster.NodeStatus{m})[m.Name].LogLimit; limit != nil {
			bytes = min(bytes, *limit)
		}
	}
	return bytes, isComplete
}

// reportedLimit returns the limit to which this node wants the leader to keep retained samples.
func (r *Reporter) reportedLimit(room disk.State) int64 {
	if r.deps.Config().Node.Witness && !room.LimitsRetention {
		return math.MaxInt64
	}
	return r.deps.Storage.LogLimit()
}

// restrictToWitness changes a node's report so that no leader, not even one that does not know witnesses, acts on
// what does not apply to a witness.
func restrictToWitness(info *cluster.Info) {
	info.NearlyFull = false // or groups would lose their share, and destinations be forgotten
	info.CannotDeliver = true
	info.ConfigHash = "" // its destinations need no credentials
}
