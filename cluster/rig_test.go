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
		if err := flag.Set("test.parallel", "12"); err != nil {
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
	return &rig{t: t, network: newNetwork(), logger: logger, slow: slowness()}
}

// startCluster starts a cluster of boxes n1, n2, … and waits for its leader.
func startCluster(t testing.TB, count int, edit ...func(*box)) (*rig, []*box, *box) {
	t.Helper()
	r := newRig(t)
	boxes := r.boxes(count)
	for _, b := range boxes {
		for _, edit := range edit {
			edit(b)
		}
	}
	startAll(boxes)
	return r, boxes, r.waitForCluster(boxes...)
}

// startOne starts a cluster of one.
func startOne(t testing.TB, edit ...func(*box)) (*rig, *box) {
	t.Helper()
	r, _, one := startCluster(t, 1, edit...)
	return r, one
}

func startAll(boxes []*box) {
	for _, b := range boxes {
		b.start()
	}
}

func others(all []*box, not ...*box) []*box {
	return slices.DeleteFunc(slices.Clone(all), func(b *box) bool { return slices.Contains(not, b) })
}

// box is one machine: its disk, and the node that runs on it, if any.
type box struct {
	rig     *rig
	name    string
	address string
	join    []string
	rejoin  bool

	path    string
	log     *memoryLog
	fsm     *fsm
	node    *cluster.Node
	dir     *cluster.Dir
	metrics *prometheus.Registry
	cancel  context.CancelFunc // ends Run
	ended   chan error
	lead    func(context.Context) // runs while the node leads
	edit    []func(*cluster.Options)
	sent    atomic.Int64 // number of snapshots that the node has sent; audit counts them
}

func (r *rig) box(name string, join ...string) *box {
	b := &box{rig: r, name: name, address: name + ".test:6746", join: join, lead: func(ctx context.Context) { <-ctx.Done() }}
	b.wipe()
	r.t.Cleanup(b.kill)
	return b
}

// boxes returns boxes that have each other in their join lists. A single box has no list.
func (r *rig) boxes(count int) (all []*box) {
	if count == 1 {
		return []*box{r.box("n1")}
	}
	var join []string
	for i := range count {
		join = append(join, fmt.Sprintf("n%d.test:6746", i+1))
	}
	for i := range count { // their order does not matter
		all = append(all, r.box(fmt.Sprintf("n%d", i+1), append(slices.Clone(join[i:]), join[:i]...)...))
	}
	return all
}

// withOptions changes the options of a box's nodes.
func withOptions(edit func(*cluster.Options)) func(*box) {
	return func(b *box) { b.edit = append(b.edit, edit) }
}

// wipe replaces the disk of the box by an empty one.
func (b *box) wipe() { b.path, b.log = b.rig.t.TempDir(), newMemoryLog() }

func (b *box) options() cluster.Options {
	b.fsm, b.metrics = &fsm{}, prometheus.NewRegistry()
	slow := b.rig.slow
	opts := cluster.Options{
		Dir: b.dir, BindAddress: "127.0.0.1:0", AdvertiseAddress: b.address, Join: b.join,
		Log: b.log, FSM: b.fsm, Floor: b.fsm.floor, SnapshotBytes: 1 << 20,
		HoldsBatches: func() bool { return b.fsm.now().Batches > 0 },
		Info:         func() cluster.Info { return cluster.Info{Version: "test"} },
		Logger:       b.rig.logger.With("node", b.name),
		Handler:      http.NotFoundHandler(), Registerer: b.metrics, Fatal: func(error) {},
		CheckFollowerRoom: hasRoom, CheckLeaderRoom: hasRoom, CheckCandidateRoom: func() error { return nil },
		HeartbeatTimeout: slow * 250 * time.Millisecond, LeaseTimeout: slow * 200 * time.Millisecond,
	}
	opts.SetDial(b.rig.network.dialer(b.address))
	opts.SetPollInterval(slow * 100 * time.Millisecond)
	for _, edit := range b.edit {
		edit(&opts)
	}
	return opts
}

func hasRoom([]*raft.Log) error { return nil }

func (b *box) open() (err error) {
	if b.dir, err = cluster.OpenDir(b.path, b.name, b.rejoin); err != nil {
		return err
	}
	if b.node, err = cluster.Open(b.rig.t.Context(), b.options()); err != nil {
		return errors.Join(err, b.dir.Close())
	}
	b.rig.network.place(b.address, b.node.BoundAddress())
	return nil
}

func (b *box) start() *box {
	b.rig.t.Helper()
	expect.NoError(b.rig.t, b.open())
	ctx, cancel := context.WithCancel(context.Background())
	b.cancel, b.ended = cancel, make(chan error, 1)
	go func() { b.ended <- b.node.Run(ctx, b.lead) }()
	return b
}

// stop shuts the node down in an orderly way.
func (b *box) stop() {
	b.rig.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	expect.NoError(b.rig.t, b.node.Shutdown(ctx), b.gone())
}

// kill isolates the node, then ends it.
func (b *box) kill() {
	if b.node == nil {
		return
	}
	b.rig.network.isolate(b.address)
	b.cancel()
	_ = b.gone()
	b.rig.network.reconnect(b.address)
}

// gone waits until the node has ended, and returns the error of Run.
func (b *box) gone() (err error) {
	select {
	case err = <-b.ended:
		b.ended <- err
	case <-time.After(patience):
		b.rig.t.Errorf("%s goes on", b.name)
	}
	if err := b.dir.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		b.rig.t.Error(err)
	}
	b.node = nil
	return err
}

func (b *box) uuid() string { return b.dir.Identity().UUID }

func (b *box) cluster() string { return b.dir.Identity().Cluster }

// statusOf returns the status that this node shows for a node. It is empty if that node is not listed.
func (b *box) statusOf(other *box) cluster.NodeStatus {
	for _, status := range b.node.Nodes() {
		if status.UUID == other.uuid() {
			return status
		}
	}
	return cluster.NodeStatus{}
}

// refusedForIdentity returns how many connections the node has refused because they were meant for another node or cluster.
func (b *box) refusedForIdentity() float64 {
	for _, family := range expect.Value(b.metrics.Gather()) {
		for _, series := range family.GetMetric() {
			if family.GetName() == "highlander_cluster_connections_refused_total" && series.GetLabel()[0].GetValue() == "identity" {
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
func (b *box) post(path, body string) error {
	locate := func(string) (transport.Peer, error) { return transport.Peer{Address: b.address}, nil }
	client := http.Client{Transport: expect.Value(transport.NewDialer(b.rig.peerOptions())).HTTPClient(locate), Timeout: patience}
	defer client.CloseIdleConnections()
	response, err := client.Post("http://node"+path, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return errors.Join(err, expect.ErrorUnless(response.StatusCode == http.StatusOK, "%s: %s", response.Status, text))
}

func (b *box) propose(text string) (uint64, error) {
	_, index, err := b.node.Propose([]byte(text), patience).Wait(b.rig.t.Context())
	return index, err
}

// missing returns how many acknowledged batches the node's log lacks.
func (b *box) missing(acked []string) (lost int) {
	b.rig.t.Helper()
	held := b.log.commands(b.rig.t)
	for _, text := range acked {
		if _, ok := held[text]; !ok {
			lost++
		}
	}
	return lost
}

func (b *box) mustHold(acked []string) {
	b.rig.t.Helper()
	if lost := b.missing(acked); lost > 0 {
		b.rig.t.Errorf("%s lacks %d of %d acknowledged entries", b.name, lost, len(acked))
	}
}

func (b *box) waitForStateOf(leader *box) {
	b.rig.t.Helper()
	expect.Eventually(b.rig.t, b.name+" catches up", func() error {
		got, want := b.fsm.now(), leader.fsm.now()
		return expect.ErrorUnless(got == want, "state %+v, want %+v", got, want)
	})
}

func leaderOf(boxes ...*box) *box {
	for _, b := range boxes {
		if b.node != nil && b.node.IsLeader() {
			return b
		}
	}
	return nil
}

// eventuallyLed calls check with the present leader, again and again until it returns nil. It returns the last leader.
func (r *rig) eventuallyLed(what string, boxes []*box, check func(leader *box) error) (leader *box) {
	r.t.Helper()
	expect.EventuallyWithin(r.t, patience, what, func() error {
		if leader = leaderOf(boxes...); leader == nil {
			return errors.New("nobody leads")
		}
		return check(leader)
	})
	return leader
}

func (r *rig) leader(boxes ...*box) *box {
	r.t.Helper()
	return r.eventuallyLed("leader", boxes, func(*box) error { return nil })
}

// waitForCluster waits until exactly these boxes are the voters of one cluster, and returns the leader.
func (r *rig) waitForCluster(boxes ...*box) *box {
	r.t.Helper()
	return r.eventuallyLed("one cluster", boxes, func(leader *box) error {
		for _, b := range boxes {
			members, ready := b.node.Nodes(), b.node.Ready()
			allVote := !slices.ContainsFunc(members, func(s cluster.NodeStatus) bool { return !s.Voter })
			if b.cluster() != leader.cluster() || !allVote || len(members) != len(boxes) || ready != nil {
				return fmt.Errorf("%s belongs to %q and knows %v: %w", b.name, b.cluster(), members, ready)
			}
		}
		return nil
	})
}

// proposeBatches proposes batches to the leader until all are acknowledged, and returns them. If the leader changes meanwhile, it proposes
// the remaining ones again.
func (r *rig) proposeBatches(prefix string, count, size int, boxes ...*box) (acked []string) {
	r.t.Helper()
	for i := range count {
		acked = append(acked, fmt.Sprintf("%s-%d-%s", prefix, i, strings.Repeat("x", size)))
	}
	left := acked
	r.eventuallyLed(prefix+" to be acknowledged", boxes, func(leader *box) (why error) {
		var futures []cluster.Future
		for _, text := range left {
			futures = append(futures, leader.node.Propose([]byte(text), patience))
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

// makeLeader transfers leadership to a box.
func (r *rig) makeLeader(to *box, boxes ...*box) {
	r.t.Helper()
	r.eventuallyLed(to.name+" leads", boxes, func(leader *box) error {
		if leader == to {
			return nil
		}
		ctx, cancel := r.shortContext()
		defer cancel()
		return errors.Join(errors.New("not yet"), leader.node.TransferLeadership(ctx, to.name))
	})
}

// underOneLeader calls do with the leader. If another node leads afterwards, it calls do again, since an overloaded machine may cause an
// election. Only an error under one leader fails the test.
func (r *rig) underOneLeader(boxes []*box, do func(leader *box) error) (leader *box, token *cluster.Leadership) {
	r.t.Helper()
	var failure error
	leader = r.eventuallyLed("a leader that lasts", boxes, func(leader *box) error {
		if token = leader.node.Leadership(); token == nil || r.waitForCluster(boxes...) != leader {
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
