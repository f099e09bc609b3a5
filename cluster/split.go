package cluster

import (
	"slices"

	"github.com/highlander-io/highlander/internal/periodic"
)

// watchForSplit looks for nodes that should belong to this cluster, and follow another leader. That happens if lost nodes come back after
// Recover, or if nodes have started alone before they got cluster.join. Only an operator can decide which cluster stays.
func (l *Leadership) watchForSplit() {
	n := l.instance.node
	for periodic.Sleep(l.ctx, 5*n.opts.seams.pollInterval) == nil {
		var names []string
		answers := askForReports(l.ctx, n.port.Dialer, addressesOfMissing(n.opts.ReloadedJoin(), n.Nodes()))
		n.recordContacts(answers)
		for _, a := range answers {
			if a.err == nil && a.report.Leader != "" && a.report.Cluster != l.instance.own.Cluster {
				names = append(names, a.report.Name)
			}
		}
		slices.Sort(names)
		l.split.Store(slices.Compact(names))
	}
}

// addressesOfMissing returns the addresses at which missing nodes may be. A complete cluster has none.
func addressesOfMissing(join []string, nodes []NodeStatus) (addresses []string) {
	for _, node := range nodes {
		if !node.Reachable {
			addresses = append(addresses, node.Address)
		}
	}
	if len(join) > len(nodes) {
		addresses = append(addresses, join...)
	}
	return addresses
}

// SplitNodes returns the names of the nodes that should belong to this cluster, and belong to another one with a leader.
func (l *Leadership) SplitNodes() (names []string) {
	if l != nil {
		names, _ = l.split.Load().([]string)
	}
	return names
}
