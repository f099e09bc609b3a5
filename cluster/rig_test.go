package cluster_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/cluster/transport"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/leaks"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// The tests wait for elections most of the time, so more of them run in parallel than there are processors. A fuzzer does not wait.
	if flag.Lookup("test.fuzz").Value.String() == "" {
		if err := flag.Set("test.parallel", strconv.Itoa(12/raceFactor)); err != nil {
			panic(err)
		}
	}
	// Raft never answers a request that is still in a queue when it stops.
	leaks.Main(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

// patience is much longer than any step takes, also on an overloaded machine.
const patience = 3 * time.Minute

func patientContext(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// rig holds the nodes of one test.
type rig struct {
	t       testing.TB
	network *network
	logger  *slog.Logger
	slow    time.Duration // factor by which the nodes' timeouts are longer
}

func newRig(t testing.TB) *rig {
	if t, ok := t.(*testing.T); ok {
		t.Parallel()
	}
	logger := slog.New(slog.DiscardHandler)
	if os.Getenv("CLUSTER_TEST_LOG") != "" {
		logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return &rig{t: t, network: newNetwork(), logger: logger, slow: max(slowness(), raceFactor)}
}

// startCluster starts a cluster of nodes n1, n2, … and waits for its leader.
func startCluster(t testing.TB, count int, edit ...func(*node)) (*rig, []*node, *node) {
	t.Helper()
	r := newRig(t)
	nodes := r.nodes(count)
	for _, n := range nodes {
		for _, edit := range edit {
			edit(n)
		}
	}
	startAll(nodes)
	return r, nodes, r.waitForCluster(nodes...)
}

// startOne starts a cluster of one.
func startOne(t testing.TB, edit ...func(*node)) (*rig, *node) {
	t.Helper()
	r, _, one := startCluster(t, 1, edit...)
	return r, one
}

func startAll(nodes []*node) {
	for _, n := range nodes {
		n.start()
	}
}

func others(all []*node, not ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(all), func(n *node) bool { return slices.Contains(not, n) })
}

// node is a node with its disk and its configuration, which outlast a restart.
type node struct {
	isWarm        atomic.Bool
	*cluster.Node // nil while the node is stopped

	rig     *rig
	name    string
	address string
	join    []string
	rejoin  bool
	witness bool

	path    string
	log     *memoryLog
	fsm     *fsm
	dir     *cluster.Dir
	metrics *prometheus.Registry
	cancel  context.CancelFunc // ends Run
	ended   chan error
	lead    func(context.Context) // runs while the node leads
	edit    []func(*cluster.Options)
	sent    atomic.Int64 // number of snapshots that the node has sent; checkFloor counts them
}

func (r *rig) node(name string, join ...string) *node {
	n := &node{rig: r, name: name, address: name + ".test:6746", join: join, lead: func(ctx context.Context) { <-ctx.Done() }}
	n.wipe()
	r.t.Cleanup(n.kill)
	return n
}

// nodes returns nodes that have each other in their join lists. A single node has no list.
func (r *rig) nodes(count int) (all []*node) {
	if count == 1 {
		return []*node{r.node("n1")}
	}
	var join []string
	for i := range count {
		join = append(join, fmt.Sprintf("n%d.test:6746", i+1))
	}
	for i := range count { // their order does not matter
		all = append(all, r.node(fmt.Sprintf("n%d", i+1), append(slices.Clone(join[i:]), join[:i]...)...))
	}
	return all
}

// withOptions changes the options with which a node starts.
func withOptions(edit func(*cluster.Options)) func(*node) {
	return func(n *node) { n.edit = append(n.edit, edit) }
}

// wipe replaces the disk of the node by an empty one.
func (n *node) wipe() { n.path, n.log = n.rig.t.TempDir(), newMemoryLog() }

func (n *node) options() cluster.Options {
	n.fsm, n.metrics = &fsm{}, prometheus.NewRegistry()
	slow := n.rig.slow
	opts := cluster.Options{
		Dir: n.dir, BindAddress: "127.0.0.1:0", AdvertiseAddress: n.address, Join: n.join,
		Log: n.log, FSM: n.fsm, Floor: n.fsm.floor, SnapshotBytes: 1 << 20,
		HoldsBatches: func() bool { return n.fsm.now().Batches > 0 },
		Info:         func() cluster.Info { return cluster.Info{Version: "test", IsWarm: n.isWarm.Load()} },
		ReloadedJoin: func() []string { return n.join },
		Logger:       n.rig.logger.With("node", n.name),
		Handler:      http.NotFoundHandler(), Registerer: n.metrics, Fatal: func(error) {},
		CheckFollowerRoom: hasRoom, CheckLeaderRoom: hasRoom, CheckCandidateRoom: func() error { return nil },
		HeartbeatTimeout: slow * 250 * time.Millisecond, LeaseTimeout: slow * 200 * time.Millisecond,
	}
	opts.SetDial(n.rig.network.dialer(n.address))
	opts.SetPollInterval(slow * 100 * time.Millisecond)
	for _, edit := range n.edit {
		edit(&opts)
	}
	return opts
}

func hasRoom([]*raft.Log) error { return nil }

func (n *node) open() (err error) {
	if n.dir, err = cluster.OpenDir(n.path, cluster.DirOptions{Name: n.name, Rejoin: n.rejoin, Witness: n.witness}); err != nil {
		return err
	}
	if n.Node, err = cluster.Open(n.rig.t.Context(), n.options()); err != nil {
		return errors.Join(err, n.dir.Close())
	}
	n.rig.network.place(n.address, n.BoundAddress())
	return nil
}

func (n *node) start() *node {
	n.rig.t.Helper()
	expect.NoError(n.rig.t, n.open())
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.ended = cancel, make(chan error, 1)
	go func() { n.ended <- n.Run(ctx, n.lead) }()
	return n
}

// stop shuts the node down in an orderly way.
func (n *node) stop() {
	n.rig.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	expect.NoError(n.rig.t, n.Shutdown(ctx), n.gone())
}

// kill isolates the node, then ends it.
func (n *node) kill() {
	if n.Node == nil {
		return
	}
	n.rig.network.isolate(n.address)
	n.cancel()
	_ = n.gone()
	n.rig.network.reconnect(n.address)
}

// gone waits until the node has ended, and returns the error of Run.
func (n *node) gone() (err error) {
	select {
	case err = <-n.ended:
		n.ended <- err
	case <-time.After(patience):
		n.rig.t.Errorf("%s goes on", n.name)
	}
	if err := n.dir.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		n.rig.t.Error(err)
	}
	n.Node = nil
	return err
}

func (n *node) uuid() string { return n.dir.Identity().UUID }

func (n *node) cluster() string { return n.dir.Identity().Cluster }

// statusOf returns the status that this node shows for a node. It is empty if that node is not listed.
func (n *node) statusOf(other *node) cluster.NodeStatus {
	for _, status := range n.Nodes() {
		if status.UUID == other.uuid() {
			return status
		}
	}
	return cluster.NodeStatus{}
}

// refusedForIdentity returns how many connections the node has refused because they were meant for another node or cluster.
func (n *node) refusedForIdentity() float64 {
	return n.counter("highlander_cluster_connections_refused_total", "identity")
}

func (n *node) electionsWon() float64 { return n.counter("highlander_raft_elections_won_total", "") }

// counter returns the value of a counter. If the counter has a label, label is its value.
func (n *node) counter(name, label string) float64 {
	for _, family := range expect.Value(n.metrics.Gather()) {
		for _, series := range family.GetMetric() {
			if family.GetName() == name && (label == "" || series.GetLabel()[0].GetValue() == label) {
				return series.GetCounter().GetValue()
			}
		}
	}
	return 0
}

// peerOptions let the test connect to cluster ports as another node does.
func (r *rig) peerOptions() transport.DialOptions {
	self := transport.Peer{Name: "peer", UUID: "peer"}
	return transport.DialOptions{Self: func() transport.Peer { return self }, Dir: r.t.TempDir(), DialNet: r.network.dialer("peer.test:1")}
}

// post sends one request to the node's cluster port. If the status is not 200, the error has the status and the body.
func (n *node) post(path, body string) error {
	locate := func(string) (transport.Peer, error) { return transport.Peer{Address: n.address}, nil }
	client := http.Client{Transport: expect.Value(transport.NewDialer(n.rig.peerOptions())).HTTPClient(locate), Timeout: patience}
	defer client.CloseIdleConnections()
	response, err := client.Post("http://node"+path, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return errors.Join(err, expect.ErrorUnless(response.StatusCode == http.StatusOK, "%s: %s", response.Status, text))
}

func (n *node) propose(text string) (uint64, error) {
	_, index, err := n.Propose([]byte(text), patience).Wait(n.rig.t.Context())
	return index, err
}

// missing returns how many acknowledged batches the node's log lacks.
func (n *node) missing(acked []string) (lost int) {
	n.rig.t.Helper()
	held := n.log.commands(n.rig.t)
	for _, text := range acked {
		if _, ok := held[text]; !ok {
			lost++
		}
	}
	return lost
}

func (n *node) mustHold(acked []string) {
	n.rig.t.Helper()
	if lost := n.missing(acked); lost > 0 {
		n.rig.t.Errorf("%s lacks %d of %d acknowledged entries", n.name, lost, len(acked))
	}
}

func (n *node) waitForStateOf(leader *node) {
	n.rig.t.Helper()
	expect.EventuallyWithin(n.rig.t, patience, n.name+" catches up", func() error {
		got, want := n.fsm.now(), leader.fsm.now()
		return expect.ErrorUnless(got == want, "state %+v, want %+v", got, want)
	})
}

func leaderOf(nodes ...*node) *node {
	for _, n := range nodes {
		if n.Node != nil && n.IsLeader() {
			return n
		}
	}
	return nil
}

// eventuallyLed calls check with the present leader, again and again until it returns nil. It returns the last leader.
func (r *rig) eventuallyLed(what string, nodes []*node, check func(leader *node) error) (leader *node) {
	r.t.Helper()
	expect.EventuallyWithin(r.t, patience, what, func() error {
		if leader = leaderOf(nodes...); leader == nil {
			return errors.New("nobody leads")
		}
		return check(leader)
	})
	return leader
}

func (r *rig) leader(nodes ...*node) *node {
	r.t.Helper()
	return r.eventuallyLed("leader", nodes, func(*node) error { return nil })
}

// waitForCluster waits until exactly these nodes are the voters of one cluster, and returns the leader.
func (r *rig) waitForCluster(nodes ...*node) *node {
	r.t.Helper()
	return r.eventuallyLed("one cluster", nodes, func(leader *node) error {
		for _, n := range nodes {
			members, ready := n.Nodes(), n.Ready()
			allVote := !slices.ContainsFunc(members, func(s cluster.NodeStatus) bool { return !s.Voter })
			if n.cluster() != leader.cluster() || !allVote || len(members) != len(nodes) || ready != nil {
				return fmt.Errorf("%s belongs to %q and knows %v: %w", n.name, n.cluster(), members, ready)
			}
		}
		return nil
	})
}

// proposeBatches proposes batches to the leader until all are acknowledged, and returns them. If the leader changes meanwhile, it proposes
// the remaining ones again.
func (r *rig) proposeBatches(prefix string, count, size int, nodes ...*node) (acked []string) {
	r.t.Helper()
	for i := range count {
		acked = append(acked, fmt.Sprintf("%s-%d-%s", prefix, i, strings.Repeat("x", size)))
	}
	left := acked
	r.eventuallyLed(prefix+" to be acknowledged", nodes, func(leader *node) (why error) {
		var futures []cluster.Future
		for _, text := range left {
			futures = append(futures, leader.Propose([]byte(text), patience))
		}
		var again []string
		for i, future := range futures {
			if _, _, err := future.Wait(r.t.Context()); err != nil {
				again, why = append(again, left[i]), err
			}
		}
		left = again
		return why
	})
	return acked
}

// makeLeader transfers leadership to a node.
func (r *rig) makeLeader(to *node, nodes ...*node) {
	r.t.Helper()
	r.eventuallyLed(to.name+" leads", nodes, func(leader *node) error {
		if leader == to {
			return nil
		}
		ctx, cancel := r.shortContext()
		defer cancel()
		return errors.Join(errors.New("not yet"), leader.TransferLeadership(ctx, to.name))
	})
}

// underOneLeader calls do with the leader. If another node leads afterwards, it calls do again, since an overloaded machine may cause an
// election. Only an error under one leader fails the test.
func (r *rig) underOneLeader(nodes []*node, do func(leader *node) error) (leader *node, token *cluster.Leadership) {
	r.t.Helper()
	var failure error
	leader = r.eventuallyLed("a leader that lasts", nodes, func(leader *node) error {
		if token = leader.Leadership(); token == nil || r.waitForCluster(nodes...) != leader {
			return errors.New("it is gone")
		}
		failure = do(leader)
		ctx, cancel := r.shortContext()
		defer cancel()
		return token.Confirm(ctx)
	})
	if failure != nil {
		r.t.Error(failure)
	}
	return leader, token
}

// shortContext returns a context for a request that may find no leader.
func (r *rig) shortContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(r.t.Context(), r.slow*2*time.Second)
}

// slowness returns the factor for the nodes' timeouts: half of the number of processes that wait for each processor. With short timeouts an
// overloaded machine would hold one election after another. With a factor above 6, several elections would take longer than patience.
func slowness() time.Duration {
	load := 0.0
	text, _ := os.ReadFile("/proc/loadavg") // without it the machine counts as idle
	_, _ = fmt.Sscan(string(text), &load)
	return time.Duration(min(max(load/float64(2*runtime.NumCPU()), 1), 6))
}
