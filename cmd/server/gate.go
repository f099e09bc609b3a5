package server

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

var (
	errStopping      = errors.New("this node is shutting down")
	errNoDestination = errors.New("no destination is registered: configure remote_write")
	errUnregistered  = errors.New("the destinations of remote_write are not registered yet; try again")
	errTakingOver    = errors.New("this node has just become the leader")
)

// gate knows whether writes must be rejected at the moment, and why. Every node looks for reasons all the time, because a new leader needs
// the result at once. A write only reads the result.
type gate struct {
	*core
	stopping  atomic.Bool
	rejection latest[error]
	shares    latest[shares] // tenants and groups whose writes are rejected; empty while the log is not nearly full
}

// Check returns the reason why all writes are rejected at the moment, or nil.
func (g *gate) Check() error {
	if g.stopping.Load() {
		return errStopping
	}
	reason := g.rejection.Load()
	if errors.Is(reason, errNoDestination) || errors.Is(reason, errUnregistered) {
		g.update() // writes are rejected until the log names all destinations, which may have happened just now
		reason = g.rejection.Load()
	}
	return reason
}

// CheckGroup returns an error if the writes of this group are rejected while other groups may write.
func (g *gate) CheckGroup(id fsm.GroupID) error { return g.shares.Load().Check(id) }

// Ready returns an error if this node should get no traffic. A node is ready if it is not stopping, votes, and has caught up with a
// leader. The destinations of its file must be registered. If it leads, it must accept writes.
func (g *gate) Ready() error {
	if g.stopping.Load() {
		return errStopping
	}
	if err := g.node.Ready(); err != nil {
		return err
	}
	if err := g.checkRegistered(); errors.Is(err, errUnregistered) {
		return err // not registered yet: that happens only in the first moments of a new cluster
	}
	if g.node.IsLeader() && !g.ingest.Leads() {
		return errTakingOver
	}
	return nil
}

// update looks for a reason to reject writes, and stores it for Check.
func (g *gate) update() { g.rejection.Store(g.findRejection()) }

// findRejection returns the first reason to reject writes, or nil. A full log is a reason even with `when_full: drop_oldest`, until the
// oldest batches are dropped. With that setting, a backlog above its max_backlog_bytes is no reason: the log has room, and other
// destinations should not wait.
func (g *gate) findRejection() error {
	if err := g.node.ForeignDialed(); err != nil {
		return err
	}
	if err := g.checkRegistered(); err != nil {
		return err
	}
	if full := g.describeFullStorage(); full != "" {
		return fmt.Errorf("storage is full: %s", full)
	}
	if over := g.listOversizedBacklogs(); len(over) > 0 && g.Config().Storage.WhenFull != config.DropOldest {
		return errors.New(over[0].String())
	}
	return nil
}

// checkRegistered returns an error until the first destinations are registered. The first leader of a cluster registers the destinations of
// its file one after another. Writes are rejected until all are registered: otherwise the last one would miss samples. A destination that a
// reload adds gets only the samples that arrive after its registration.
func (g *gate) checkRegistered() error {
	switch none := len(g.state.Destinations()) == 0; {
	case none && len(g.Config().RemoteWrite) == 0:
		return errNoDestination
	case none, g.node.IsLeader() && g.egress.Registering() && len(g.state.Groups()) == 0:
		return errUnregistered
	default:
		return nil
	}
}

// describeFullStorage says why the storage of a node is full. It returns an empty text if no node's storage is full. One full node is
// enough to reject writes, because every node holds the same log.
func (g *gate) describeFullStorage() string {
	if own := g.storage.State().full; own != "" {
		return own
	}
	for _, member := range g.node.Nodes() {
		if member.Reachable && member.Info.Full && member.UUID != g.dir.Identity().UUID {
			return fmt.Sprintf("node %s is at its limit", member.Name)
		}
	}
	return ""
}

// backlogExcess is a destination whose backlog is larger than its max_backlog_bytes.
type backlogExcess struct {
	destination string
	bytes       uint64
	bound       uint64
}

func (e backlogExcess) String() string {
	return fmt.Sprintf("the backlog of destination %s is at its max_backlog_bytes", e.destination)
}

// listOversizedBacklogs lists the destinations whose backlog is larger than their max_backlog_bytes.
func (g *gate) listOversizedBacklogs() (list []backlogExcess) {
	for _, destination := range g.Config().RemoteWrite {
		bound := uint64(destination.MaxBacklogBytes)
		if state, known := g.state.Destination(destination.Name); known && bound > 0 && state.Backlog.Bytes > bound {
			list = append(list, backlogExcess{destination.Name, state.Backlog.Bytes - bound, bound})
		}
	}
	return list
}
