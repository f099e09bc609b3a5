package cluster

import (
	"github.com/prometheus/client_golang/prometheus"
)

// The reasons for which the cluster port refuses connections, as the metric names them.
const (
	reasonHandshake = "handshake"
	reasonIdentity  = "identity"
)

type metrics struct {
	refused      *prometheus.CounterVec
	electionsWon prometheus.Counter
	snapshots    *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer, n *Node) *metrics {
	m := &metrics{
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "highlander_cluster_connections_refused_total",
			Help: "Connections to the cluster port that this node refused, by reason: handshake (invalid or not authenticated), identity (meant for another node or cluster).",
		}, []string{"reason"}),
		electionsWon: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "highlander_raft_elections_won_total",
			Help: "Elections that made this node the leader.",
		}),
		snapshots: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "highlander_raft_snapshots_total",
			Help: "Snapshots of this node's state machine, by outcome: taken, failed.",
		}, []string{"outcome"}),
	}
	for _, reason := range []string{reasonHandshake, reasonIdentity} {
		m.refused.WithLabelValues(reason)
	}
	for _, outcome := range []string{"taken", "failed"} {
		m.snapshots.WithLabelValues(outcome)
	}
	reg.MustRegister(m.refused, m.electionsWon, m.snapshots)
	gauge := func(name, help string, value func() float64) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	gauge("highlander_raft_leader", "1 while this node leads the cluster, else 0.", func() float64 {
		if n.IsLeader() {
			return 1
		}
		return 0
	})
	gauge("highlander_raft_term", "Current term of Raft.", func() float64 { return float64(n.Stats().Term) })
	gauge("highlander_raft_last_index", "Index of the last entry in this node's log.", func() float64 { return float64(n.Stats().LastIndex) })
	gauge("highlander_raft_commit_index", "Index up to which this node knows that entries are committed.", func() float64 { return float64(n.Stats().CommitIndex) })
	gauge("highlander_raft_applied_index", "Index up to which this node has applied entries.", func() float64 { return float64(n.Stats().AppliedIndex) })
	gauge("highlander_raft_snapshot_base_index", "Index of the snapshot that a new node gets; the log below it may be deleted. 0 without one.", func() float64 { return float64(n.Stats().BaseIndex) })
	gauge("highlander_raft_snapshots_retained", "Snapshots on this node's disk.", func() float64 { return float64(n.Stats().Snapshots) })
	gauge("highlander_cluster_nodes", "Nodes of the cluster, as far as this node knows.", func() float64 { return float64(len(n.current.Load().members())) })
	return m
}
