package status

import (
	"math"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/server/problems"
)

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
