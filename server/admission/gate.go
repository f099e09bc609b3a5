// Package admission decides whether writes are accepted. Gate reports whether writes must be rejected now, and whether the
// node is ready. Limiter frees space while this node leads, by rejecting tenants and groups that exceed their share or
// by dropping the oldest batches. Retainer decides how much space delivered samples may use.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	stuck tenant  a tenant whose samples a destination keeps refusing while it accepts those of others
//	share         the part of a nearly full log that one tenant or group may hold (storage.max_share)
//	compaction    deleting the beginning of the log, up to the retention floor, which frees disk space
package admission

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/wal"
)

var (
	// ErrStopping is the reason to reject writes after Stop.
	ErrStopping      = cluster.ErrStopped
	errNoDestination = errors.New("no destination is registered: configure remote_write")
	errBelowLevel    = errors.New("the leader has not raised the cluster to feature level 10 yet; if this lasts, upgrade the leader")
	errUnregistered  = errors.New("the destinations of remote_write are not registered yet; try again")
	errTakingOver    = errors.New("this node has just become the leader")
)

// Node is the part of the cluster that a Gate and a Limiter use.
type Node interface {
	IsLeader() bool
	Ready() error
	ForeignDialed() error
	Nodes() []cluster.NodeStatus
	Compact()
}

// Log is the part of the write-ahead log that a Limiter uses.
type Log interface {
	Info() wal.Info
	BytesAfter(index uint64) int64
}

// Deps is what a Gate and a Limiter need of the node.
type Deps struct {
	Config      func() *config.Config // returns the configuration in force
	Identity    func() cluster.Identity
	Node        Node
	State       *fsm.FSM
	Log         Log
	Storage     *disk.Storage
	Egress      *egress.Egress
	IngestLeads func() bool // reports whether ingest has started its work as the leader
	Logger      *slog.Logger
}

// Gate tracks whether writes must currently be rejected, and why. Every node keeps that result up to date, because a
// new leader needs it immediately. A write only reads the result.
type Gate struct {
	deps      Deps
	stopping  atomic.Bool
	isRoomy   atomic.Bool   // see Changed
	compacted atomic.Uint64 // see cluster.Room.Compacted
	rejection periodic.Latest[error]
	shares    periodic.Latest[Shares] // tenants and groups whose writes are rejected; empty unless the log is nearly full
}

// New returns a gate that rejects writes until the destinations are registered.
func New(deps Deps) *Gate {
	g := &Gate{deps: deps}
	g.RejectUntilRegistered()
	return g
}

// RejectUntilRegistered rejects writes until a call of Check or Update finds that the destinations are registered.
func (g *Gate) RejectUntilRegistered() { g.rejection.Store(errUnregistered) }

// Stop rejects all writes from now on.
func (g *Gate) Stop() { g.stopping.Store(true) }

// IsStopping reports whether Stop was called.
func (g *Gate) IsStopping() bool { return g.stopping.Load() }

// Rejection returns the reason to reject all writes that the last Update has found, or nil.
func (g *Gate) Rejection() error { return g.rejection.Load() }

// Shares returns the tenants and groups whose writes are rejected.
func (g *Gate) Shares() Shares { return g.shares.Load() }

// Check returns the reason why all writes are rejected at the moment, or nil.
func (g *Gate) Check() error {
	if g.stopping.Load() {
		return ErrStopping
	}
	reason := g.rejection.Load()
	if errors.Is(reason, errNoDestination) || errors.Is(reason, errUnregistered) || errors.Is(reason, errBelowLevel) {
		g.Update() // writes are rejected until the log names all destinations, which may have happened just now
		reason = g.rejection.Load()
	}
	return reason
}

// CheckGroup returns an error if the writes of this group are rejected while other groups may write. That happens if
// the log is nearly full, and the group or its tenant holds more than its share.
func (g *Gate) CheckGroup(id fsm.GroupID) error { return g.shares.Load().Check(id) }

// Ready returns an error if this node should get no traffic. A node is ready if it is not stopping, votes, and has
// caught up with a leader. The destinations of its file must be registered. If it leads, ingest must have started its
// work as the leader. A full log does not make a node unready.
func (g *Gate) Ready() error {
	if g.stopping.Load() {
		return ErrStopping
	}
	if err := g.deps.Node.Ready(); err != nil {
		return err
	}
	if err := g.CheckLevel(); err != nil {
		return err
	}
	if err := g.checkRegistered(); errors.Is(err, errUnregistered) {
		return err // not registered yet: that happens only in the first moments of a new cluster
	}
	if g.deps.Node.IsLeader() && !g.deps.IngestLeads() {
		return errTakingOver
	}
	return nil
}

// Update looks for a reason to reject writes, and stores it for Check.
func (g *Gate) Update() {
	members := g.deps.Node.Nodes()
	rejection := g.findRejection(members)
	g.rejection.Store(rejection)
	hasLimit := slices.ContainsFunc(g.deps.Config().RemoteWrite, func(d config.RemoteWrite) bool { return d.MaxBacklogBytes > 0 })
	g.isRoomy.Store(rejection == nil && !hasLimit && !slices.ContainsFunc(members, mayFillSoon))
}

// roomyBytes is more than a log can grow in a few seconds.
const roomyBytes = 2 << 30

func mayFillSoon(m cluster.NodeStatus) bool {
	return m.Reachable && (m.Info.Room == nil || m.Info.NearlyFull || m.Info.Room.Capacity-m.Info.WALBytes < roomyBytes)
}

// Changed returns a channel that is closed at the next change of the state, for the loops that watch the log's limits.
// It returns nil while writes are accepted and every limit is far away, because a look once a second is then enough.
func (g *Gate) Changed() <-chan struct{} {
	if g.isRoomy.Load() {
		return nil
	}
	return g.deps.State.Changed()
}

// findRejection returns the first reason to reject all writes, or nil. The reasons are: another cluster counts this
// node as one of its own (ForeignDialed), the destinations are not registered, a node's log is full, or a backlog is
// above its max_backlog_bytes. A full log is a reason even with `when_full: drop_oldest`, until the oldest batches are
// dropped. With that setting, a backlog above its max_backlog_bytes is not a reason: the log has room, and other
// destinations should not wait.
func (g *Gate) findRejection(members []cluster.NodeStatus) error {
	if err := g.deps.Node.ForeignDialed(); err != nil {
		return err
	}
	if err := cmp.Or(g.CheckLevel(), g.checkRegistered()); err != nil {
		return err
	}
	if full := g.describeFullStorage(members); full != "" {
		return fmt.Errorf("storage is full: %s", full)
	}
	for _, over := range g.ListOversizedBacklogs() {
		if !g.deps.Config().DropsOldest(over.Destination) {
			return errors.New(over.String())
		}
	}
	return nil
}

// CheckLevel returns an error while the cluster is below fsm.BaseLevel.
func (g *Gate) CheckLevel() error {
	if g.deps.State.FeatureLevel() >= fsm.BaseLevel {
		return nil
	}
	return cmp.Or(g.CheckOutdated(), errBelowLevel)
}

// CheckOutdated returns an error that names the running nodes that keep the cluster below fsm.BaseLevel, if any do.
func (g *Gate) CheckOutdated() error {
	if g.deps.State.FeatureLevel() >= fsm.BaseLevel {
		return nil
	}
	var names []string
	for _, m := range g.deps.Node.Nodes() {
		if m.Reachable && m.Info.FeatureLevel < fsm.BaseLevel {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return fmt.Errorf("the cluster is below feature level %d: upgrade or stop %s, or remove cluster.max_feature_level there",
		fsm.BaseLevel, humanize.List(names))
}

// checkRegistered returns an error if no destination is registered, or while a new cluster is still registering them.
// The first leader registers them one after another, and the last one would miss any samples that were accepted before
// that. Once the state has a group, writes have begun, and a pending registration is not an error: a destination that a
// reload adds gets only the samples that arrive after its registration.
func (g *Gate) checkRegistered() error {
	switch none := len(g.deps.State.Destinations()) == 0; {
	case none && len(g.deps.Config().RemoteWrite) == 0:
		return errNoDestination
	case none, g.deps.Node.IsLeader() && g.deps.Egress.Registering() && len(g.deps.State.Groups()) == 0:
		return errUnregistered
	default:
		return nil
	}
}

// describeFullStorage describes why the log has no room, or returns "". One full node is enough to reject writes if it
// is among those that Limiting returns, because every node holds the same log.
func (g *Gate) describeFullStorage(members []cluster.NodeStatus) (reason string) {
	for _, member := range fullMembers(members) {
		if own := g.deps.Storage.State().Full; own != "" && member.UUID == g.deps.Identity().UUID {
			return own
		}
		reason = fmt.Sprintf("node %s is at its limit", member.Name)
		if missing := cluster.MissingFullVoters(members); member.IsWitness() && len(missing) > 0 {
			reason = fmt.Sprintf("the witness %s is at its limit, and waits for %s", member.Name, humanize.List(missing))
		}
	}
	return reason
}

// Room describes this node's disk space for the other nodes. state is the result of its last check.
func (g *Gate) Room(state disk.State) *cluster.Room {
	if state.Full != "" && g.deps.Config().Node.Witness {
		state.Shortage.Bytes = math.MaxInt64 // no drop is enough, which leaders that do not know witnesses understand too
	}
	return &cluster.Room{
		Capacity: state.Capacity, Shortfall: state.Shortage.Bytes, IsUnusable: state.Shortage.IsUnusable,
		HasShrunk: state.Shortage.HasShrunk, Retained: state.RetainedBytes, Compacted: g.compacted.Load(),
	}
}

// BacklogExcess is a destination whose backlog is larger than its max_backlog_bytes.
type BacklogExcess struct {
	Destination string
	bytes       uint64
	bound       uint64
}

func (e BacklogExcess) String() string {
	return fmt.Sprintf("the backlog of destination %s is at its max_backlog_bytes", e.Destination)
}

// ListOversizedBacklogs lists the destinations whose backlog is larger than their max_backlog_bytes, each with the
// number of bytes above that limit. The backlog of a replay does not count.
func (g *Gate) ListOversizedBacklogs() (list []BacklogExcess) {
	for _, destination := range g.deps.Config().RemoteWrite {
		bound := uint64(destination.MaxBacklogBytes)
		state, _ := g.deps.State.Destination(destination.Name)
		if bytes := state.WithoutReplay().Backlog.Bytes; bound > 0 && bytes > bound {
			list = append(list, BacklogExcess{destination.Name, bytes - bound, bound})
		}
	}
	return list
}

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
