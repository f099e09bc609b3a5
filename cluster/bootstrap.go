package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster/transport"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	bootstrapInterval = 200 * time.Millisecond
	repeatInterval    = 10 * time.Second // the pause before the same text is logged again
)

// bootstrap makes a new node part of a cluster. The node starts a cluster or joins one. While it can do neither, it waits and says why.
//
// A cluster starts in two steps. First all nodes of cluster.join must answer, have no data, and have found the same set of nodes. Then the
// node with the smallest UUID has the others promise that they join only its new cluster, and writes the first entry.
type bootstrap struct {
	node *Node
	// first is Raft's first configuration of the cluster with the UUID firstCluster. This node is about to start that cluster.
	first        raft.Configuration
	firstCluster string

	resolved atomic.Pointer[[]string] // UUIDs of the nodes that have answered at the addresses of cluster.join, if all have
	waiting  atomic.Value             // a string that says why this node does not belong to a cluster yet
	foreign  atomic.Pointer[foreignDial]
	joinsAs  atomic.Value // a string: the UUID under which Join has asked another cluster to add this node
}

// run tries to start or join a cluster, until this node has an entry of one or ctx ends. It returns errRestart if the node gets another
// identity, and any other error if the node can never belong to a cluster.
func (b *bootstrap) run(ctx context.Context) error {
	began := b.node.dir.Identity().Cluster
	var logged string
	var loggedAt time.Time
	for {
		own := b.node.dir.Identity()
		switch {
		case own.Cluster != began:
			return errRestart
		case own.HasEntries:
			if logged != "" {
				b.node.logger.Info("this node belongs to a cluster now", "cluster", own.Cluster)
			}
			return nil
		}
		reason, err := b.startOrJoin(ctx, own)
		if err != nil || ctx.Err() != nil {
			return err
		}
		b.waiting.Store(reason)
		if reason != "" && (reason != logged || time.Since(loggedAt) > repeatInterval) {
			logged, loggedAt = reason, time.Now()
			b.node.logger.Info("this node does not belong to a cluster yet, and keeps trying", "reason", reason)
		}
		if periodic.Sleep(ctx, bootstrapInterval) != nil {
			return nil
		}
	}
}

// startOrJoin tries once to start or join a cluster. If the node has to wait, it returns the reason.
func (b *bootstrap) startOrJoin(ctx context.Context, own Identity) (reason string, err error) {
	addresses := b.node.opts.Join
	if len(addresses) == 0 && own.Cluster != "" && !own.Alone {
		return "waiting for the leader of cluster " + own.Cluster, nil
	}
	if len(addresses) == 0 {
		b.node.logger.Info("creating a new single-node cluster", "name", own.Name)
		return "", b.startCluster(uuid.NewV4().String(), true, []transport.Peer{b.node.port.Self()})
	}
	answers := askForReports(ctx, b.node.port.Dialer, addresses)
	answerForItself(answers, b.node.poller.makeReport())
	b.node.recordContacts(answers)
	if reason, found, err := b.joinExisting(ctx, own, answers); found || err != nil {
		return reason, err
	}
	return b.startWithAllNodes(ctx, own, answers)
}

// startCluster notes on disk that this node belongs to a new cluster. The next Raft instance writes the first entry.
func (b *bootstrap) startCluster(cluster string, alone bool, nodes []transport.Peer) error {
	b.first, b.firstCluster = raft.Configuration{}, cluster
	for _, node := range nodes {
		node.Cluster = cluster
		b.first.Servers = append(b.first.Servers, newServer(node))
	}
	return b.node.dir.promiseTo(cluster, alone)
}

// writeFirstConfiguration writes the first entry of a new cluster, if this node starts it. It must be called before Raft runs.
func (i *instance) writeFirstConfiguration(config *raft.Config, trans raft.Transport) error {
	b := &i.node.bootstrap
	if b.firstCluster != i.own.Cluster || i.own.HasEntries {
		return nil
	}
	if err := raft.BootstrapCluster(config, i.node.opts.Log, i.store.Term, i.store, trans, b.first); err != nil {
		return err
	}
	i.node.logger.Info("created a new cluster", "cluster", i.own.Cluster, "nodes", len(b.first.Servers))
	return i.markHasEntries()
}

// answer is what the node at an address has answered: its report, or an error.
type answer struct {
	address string
	report  *nodeReport
	err     error
}

// askForReports asks the node at each address for its report. It does not matter which node that is.
func askForReports(ctx context.Context, dialer *transport.Dialer, addresses []string) []answer {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	answers := make([]answer, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		all.Go(func() {
			var report nodeReport
			err := sendJSONToPeer(ctx, dialer, transport.Peer{Address: address}, pathReport, nil, &report)
			answers[i] = answer{address, &report, err}
		})
	}
	all.Wait()
	return answers
}

// answerForItself puts a node's own report in the place of a failure at its advertised address. Behind NAT, a node may not reach that
// address. The other nodes still must. If the node has found itself at another address, the advertised one may belong to another node.
func answerForItself(answers []answer, own *nodeReport) {
	if slices.ContainsFunc(answers, func(a answer) bool { return a.err == nil && a.report.UUID == own.UUID }) {
		return
	}
	for i, a := range answers {
		if a.err != nil && a.address == own.Address {
			answers[i] = answer{address: a.address, report: own}
		}
	}
}

// joinExisting joins the cluster of a node that has answered. found is false if none of them belongs to a cluster.
func (b *bootstrap) joinExisting(ctx context.Context, own Identity, answers []answer) (reason string, found bool, err error) {
	var via *nodeReport
	for _, a := range answers {
		switch {
		case a.err != nil || !a.report.HasEntries || a.report.UUID == own.UUID:
		case via == nil:
			via = a.report
		case via.Cluster != a.report.Cluster:
			return fmt.Sprintf("the nodes of cluster.join belong to different clusters: %s to %s, %s to %s", via.Name, via.Cluster, a.report.Name, a.report.Cluster), true, nil
		case a.report.Leads:
			via = a.report
		}
	}
	if via == nil {
		return "", false, nil
	}
	switch listed := via.addressOf(own.UUID); {
	case listed != "" && via.Cluster != own.Cluster:
		return fmt.Sprintf("cluster %s lists this node, but this node belongs to cluster %q", via.Cluster, own.Cluster), true, nil
	case listed == b.node.port.Address():
		return "waiting for the leader of cluster " + via.Cluster, true, nil
	case own.Cluster != via.Cluster:
		// The promise comes first. Then this node accepts the leader's connections as soon as the leader has added it.
		return "", true, b.node.dir.promiseTo(via.Cluster, false)
	}
	return b.askToJoin(ctx, via), true, nil
}

func (b *bootstrap) askToJoin(ctx context.Context, via *nodeReport) (reason string) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	request := changeRequest{Op: opJoin, Peer: b.node.port.Self(), Room: b.node.opts.Info().Room}
	if err := sendJSONToPeer(ctx, b.node.port.Dialer, via.Peer, pathChange, request, &struct{}{}); err != nil {
		return fmt.Sprintf("%s (%s) did not let this node join: %v", via.Name, via.Address, err)
	}
	return "joining cluster " + via.Cluster
}

// startWithAllNodes starts a cluster of all nodes of cluster.join. All of them must answer, have no data, and have found the same set of
// nodes.
func (b *bootstrap) startWithAllNodes(ctx context.Context, own Identity, answers []answer) (reason string, err error) {
	nodes, reason := listDistinctNodes(answers)
	var set []string
	for _, node := range nodes {
		set = append(set, node.UUID)
	}
	b.resolved.Store(&set)
	switch {
	case reason != "":
		return reason, nil
	case len(nodes) == 1 && nodes[0].UUID == own.UUID:
		return "", errors.New("cluster.join names only this node itself: list all nodes, or none for a cluster of one")
	case !slices.Contains(set, own.UUID):
		return "cluster.join does not name this node: it can join a cluster, but not start one", nil
	}
	for _, a := range answers {
		if r := a.report; r.UUID != own.UUID && r.Set == nil {
			return fmt.Sprintf("waiting for %s (%s) to reach all nodes of its cluster.join", r.Name, r.Address), nil
		} else if r.UUID != own.UUID && !slices.Equal(r.Set, set) {
			return fmt.Sprintf("cluster.join resolves to different nodes: on %s (%s) to %d (%s), on this node to %d (%s); make the lists the same, and restart",
				r.Name, r.Address, len(r.Set), strings.Join(r.Set, " "), len(set), strings.Join(set, " ")), nil
		}
	}
	if set[0] != own.UUID {
		return fmt.Sprintf("waiting for %s, which has the smallest UUID, to start the cluster", nodes[0].Name), nil
	}
	return b.collectPromises(ctx, own, nodes, answers)
}

// listDistinctNodes returns the nodes that have answered, sorted by UUID. A node with two addresses counts once. If an address has not
// answered, or two nodes have the same name, it returns the reason why no cluster can start.
func listDistinctNodes(answers []answer) (nodes []transport.Peer, reason string) {
	for _, a := range answers {
		if a.err != nil {
			return nil, fmt.Sprintf("no response from %s: %v", a.address, a.err)
		}
		twin := slices.IndexFunc(nodes, func(n transport.Peer) bool { return n.UUID == a.report.UUID || n.Name == a.report.Name })
		if twin < 0 {
			nodes = append(nodes, a.report.Peer)
		} else if nodes[twin].UUID != a.report.UUID {
			return nil, fmt.Sprintf("%s and %s are both named %q: give each node its own node.id and an empty data directory", nodes[twin].Address, a.report.Address, a.report.Name)
		}
	}
	slices.SortFunc(nodes, func(a, b transport.Peer) int { return strings.Compare(a.UUID, b.UUID) })
	return nodes, ""
}

// collectPromises has every node note on disk that it belongs to the new cluster. Only then is the first entry written. A node that has
// promised itself to a cluster takes entries of no other one, so no second cluster can get a majority.
func (b *bootstrap) collectPromises(ctx context.Context, own Identity, nodes []transport.Peer, answers []answer) (reason string, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	request := promiseRequest{Cluster: uuid.NewV4().String(), Set: *b.resolved.Load()}
	for _, a := range answers {
		if a.report.UUID == own.UUID {
			continue
		}
		if err := sendJSONToPeer(ctx, b.node.port.Dialer, a.report.Peer, pathPromise, request, &struct{}{}); err != nil {
			return fmt.Sprintf("%s (%s) does not agree to start a cluster: %v", a.report.Name, a.address, err), nil
		}
	}
	return "", b.startCluster(request.Cluster, false, nodes)
}

// promiseRequest asks a node to promise itself to a cluster that is about to start: to take entries of no other cluster.
type promiseRequest struct {
	Cluster string   `json:"cluster"`
	Set     []string `json:"set"` // UUIDs of the cluster's nodes
}

func (b *bootstrap) servePromise(_ context.Context, request promiseRequest) error {
	if !slices.Equal(*b.resolved.Load(), request.Set) {
		return fmt.Errorf("%w: the nodes do not match this node's cluster.join", errRefused)
	}
	if err := b.node.dir.promiseTo(request.Cluster, false); err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	return nil
}

// foreignDial is the last connection that a node of another cluster made to this node, as if this node belonged to that cluster.
type foreignDial struct {
	at   time.Time
	from transport.Peer
}

const foreignMemory = 30 * time.Second

// noteForeignDial gets each greeting that this node has refused. If this node is a cluster of one, it remembers greetings from Raft nodes
// of another cluster.
func (b *bootstrap) noteForeignDial(g transport.Greeting) {
	if b.joinsAs.Load() == g.Target {
		return
	}
	if own := b.node.dir.Identity(); g.Stream == transport.StreamRaft && own.Alone && len(b.node.current.Load().members()) < 2 && g.From.Cluster != own.Cluster {
		b.foreign.Store(&foreignDial{time.Now(), g.From})
	}
}

// ForeignDialed returns an error while nodes of another cluster connect to this node as if it were one of theirs. This node has started
// alone. Most likely its disk was lost and cluster.join was not configured. The other cluster would not get the writes that this node
// accepts.
func (n *Node) ForeignDialed() error {
	dial := n.bootstrap.foreign.Load()
	if dial == nil || !n.dir.Identity().Alone || time.Since(dial.at) > foreignMemory {
		return nil
	}
	from := dial.from
	return fmt.Errorf("this node started alone, but %s (%s) of cluster %s lists it as a node of that cluster", from.Name, from.Address, from.Cluster)
}
