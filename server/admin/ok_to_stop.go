package admin

import (
	"cmp"
	"context"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/server/admission"
)

// checkStop returns an error unless the cluster can continue without a node, by default this one. It is not
// forwarded to the leader, which may be the node that is about to stop.
func (h *adminHandler) checkStop(ctx context.Context, a api.ClusterChange) (api.StopResult, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	a.Node = cmp.Or(a.Node, h.deps.Identity().Name)
	err := h.deps.Node.CheckStop(ctx, a.Node)
	nodes := h.deps.Node.Nodes()
	return api.StopResult{ClusterChange: a, IsLogFull: admission.IsFullWithout(nodes, a.Node), Witnesses: standIns(nodes, a.Node)}, err
}

// standIns returns the names of the witnesses that keep the log while the node with this name or UUID is stopped.
func standIns(nodes []cluster.NodeStatus, stopped string) (names []string) {
	for _, node := range nodes {
		if node.IsWitness() && (node.Name == stopped || node.UUID == stopped) {
			return nil
		}
		if node.IsWitness() && node.Reachable {
			names = append(names, node.Name)
		}
	}
	return names
}
