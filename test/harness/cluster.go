package harness

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// Cluster is a set of nodes that know each other by the same join list.
type Cluster struct {
	T     testing.TB
	Nodes []*Node
}

// NewCluster prepares n nodes, n1 to nN, that join each other. It starts none of them.
func NewCluster(t testing.TB, n int, destinations ...Map) *Cluster {
	var nodes []*Node
	for i := range n {
		nodes = append(nodes, NewNode(t, fmt.Sprintf("n%d", i+1), destinations...))
	}
	return ClusterOf(t, nodes...)
}

// ClusterOf gives the nodes one join list. A single node gets none.
func ClusterOf(t testing.TB, nodes ...*Node) *Cluster {
	c := &Cluster{T: t, Nodes: nodes}
	join := []any{}
	for _, node := range nodes {
		join = append(join, node.ClusterAddr)
	}
	if len(nodes) == 1 {
		join = nil
	}
	return c.Set("cluster", "join", join)
}

// Set sets a key of every node's configuration.
func (c *Cluster) Set(section, key string, value any) *Cluster {
	for _, n := range c.Nodes {
		n.Set(section, key, value)
	}
	return c
}

// SetDestinations replaces remote_write in every node's configuration.
func (c *Cluster) SetDestinations(destinations ...Map) {
	for _, n := range c.Nodes {
		n.SetDestinations(destinations...)
	}
}

// CreateCertificates makes a certificate for each node with `highlander tls`, and switches TLS on between the nodes.
func (c *Cluster) CreateCertificates() {
	dir := c.T.TempDir()
	MustRun(c.T, "tls", "ca", "--dir", dir)
	for _, n := range c.Nodes {
		MustRun(c.T, "tls", "node", n.ID, "--host", "127.0.0.1", "--dir", dir)
		file := filepath.Join(dir, n.ID)
		n.Set("cluster", "tls", Map{"ca_file": filepath.Join(dir, "ca.crt"), "cert_file": file + ".crt", "key_file": file + ".key"})
	}
}

// Start starts every node that does not run.
func (c *Cluster) Start() *Cluster {
	for _, n := range c.Nodes {
		if !n.Running() {
			n.Start()
		}
	}
	return c
}

// WaitReady waits until every node is ready.
func (c *Cluster) WaitReady() *Cluster {
	for _, n := range c.Nodes {
		n.WaitReady()
	}
	return c
}

// Kill ends every node with SIGKILL.
func (c *Cluster) Kill() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// Replace kills a node, gives it an empty disk, and waits until it votes again.
func (c *Cluster) Replace(n *Node, whileItIsDown ...func()) {
	n.Kill()
	n.Wipe()
	for _, do := range whileItIsDown {
		do()
	}
	n.Start().WaitReady()
	c.WaitVoters(len(c.Nodes))
}

// Running returns the nodes whose process runs.
func (c *Cluster) Running() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Running() })
}

// Others returns all nodes but the given one.
func (c *Cluster) Others(not *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == not })
}

// Node returns the node with this ID, or nil.
func (c *Cluster) Node(id string) *Node {
	n, _ := findFirst(c.Nodes, func(n *Node) bool { return n.ID == id })
	return n
}

// Leader waits until all running nodes agree on the leader, and returns it.
func (c *Cluster) Leader() (leader *Node) {
	expect.Eventually(c.T, "a leader", func() (err error) {
		leader, err = c.agreedLeader()
		return err
	})
	return leader
}

// agreedLeader returns the leader, or an error if the running nodes do not agree on one.
func (c *Cluster) agreedLeader() (leader *Node, err error) {
	for _, n := range c.Running() {
		s, err := n.Status()
		if err != nil {
			return nil, err
		}
		if leader == nil {
			leader = c.Node(s.Cluster.Leader)
		}
		if leader == nil || !leader.Running() || s.Cluster.Leader != leader.ID || (s.Node.Role == "leader") != (n == leader) {
			return nil, fmt.Errorf("%s is %s and sees leader %q, as others may not", n.ID, s.Node.Role, s.Cluster.Leader)
		}
	}
	return leader, expect.ErrorUnless(leader != nil, "no node runs")
}

// MakeLeader transfers the leadership to a node. It tries again until all nodes agree that this node leads.
func (c *Cluster) MakeLeader(n *Node) {
	expect.Eventually(c.T, n.ID+" to lead", func() error {
		if err := n.TryLead(); err != nil {
			return err
		}
		_, err := c.agreedLeader()
		return err
	})
}

// Followers returns all running nodes but the leader.
func (c *Cluster) Followers() []*Node {
	leader := c.Leader()
	return slices.DeleteFunc(c.Running(), func(n *Node) bool { return n == leader })
}

// WebAddresses returns the address of each node's web port.
func (c *Cluster) WebAddresses() (list []string) {
	for _, n := range c.Nodes {
		list = append(list, n.Web)
	}
	return list
}

// Status returns the status document of the leader. It waits for a leader whose leadership the other nodes confirm.
func (c *Cluster) Status() Status {
	return c.WaitStatus("the leader's status", func(Status) error { return nil })
}

// WaitStatus waits until check accepts the leader's status, and returns the status.
func (c *Cluster) WaitStatus(what string, check func(Status) error) (s Status) {
	expect.Eventually(c.T, what, func() error {
		var failed error
		for _, n := range c.Running() {
			var err error
			if s, err = n.Status(); err == nil && s.Node.Role == "leader" && !s.Stale {
				return check(s)
			}
			failed = errors.Join(failed, err, fmt.Errorf("node %s is %s, its leader is %q, stale %v", n.ID, s.Node.Role, s.Cluster.Leader, s.Stale))
		}
		return errors.Join(errors.New("no node leads"), failed)
	})
	return s
}

// WaitEverywhere waits until check accepts the status of every running node.
func (c *Cluster) WaitEverywhere(what string, check func(Status) error) {
	expect.Eventually(c.T, what+" on every node", func() error {
		for _, n := range c.Running() {
			s, err := n.Status()
			if err == nil {
				err = check(s)
			}
			if err != nil {
				return fmt.Errorf("node %s: %w", n.ID, err)
			}
		}
		return nil
	})
}

// WaitMetrics waits until check accepts the metrics of every running node.
func (c *Cluster) WaitMetrics(what string, check func(Metrics) error) {
	for _, n := range c.Running() {
		expect.Eventually(c.T, what+" on "+n.ID, func() error {
			m, err := n.Metrics()
			if err != nil {
				return err
			}
			return check(m)
		})
	}
}

// WaitSameCluster waits until all running nodes belong to one cluster.
func (c *Cluster) WaitSameCluster() {
	uuid := c.Status().Cluster.UUID
	c.WaitEverywhere("one cluster UUID", func(s Status) error {
		return expect.ErrorUnless(uuid != "" && s.Cluster.UUID == uuid, "%q and %q", s.Cluster.UUID, uuid)
	})
}

// WaitSameLog waits until every running node has the log up to the leader's last entry. Entries that come later do not count.
func (c *Cluster) WaitSameLog() {
	index := c.Status().Storage.LastIndex
	c.WaitEverywhere("the whole log", func(s Status) error {
		return expect.ErrorUnless(s.Storage.LastIndex >= index, "its log ends at %d, the leader's at %d", s.Storage.LastIndex, index)
	})
}

// WaitVoters waits until the cluster has n nodes and all of them vote.
func (c *Cluster) WaitVoters(n int) {
	c.WaitStatus(fmt.Sprintf("%d voters", n), func(s Status) error {
		idle := slices.ContainsFunc(s.Cluster.Nodes, func(m NodeStatus) bool { return !m.Voter })
		return expect.ErrorUnless(len(s.Cluster.Nodes) == n && !idle, "nodes %+v", s.Cluster.Nodes)
	})
}

// WaitGroup waits until the function accepts the state of a group without a tenant, and returns the group.
func (c *Cluster) WaitGroup(name, what string, is func(Group) bool) (g Group) {
	c.WaitStatus("group "+name+" "+what, func(s Status) error {
		g, _ = s.Group(name)
		return expect.ErrorUnless(is(g), "%+v", g)
	})
	return g
}

// WaitCurrent waits until this source is the current one of its group.
func (c *Cluster) WaitCurrent(group, source string) {
	c.WaitGroup(group, "to have the current source "+source, func(g Group) bool { return g.Current == source })
}

// WaitDestination waits until the function accepts the state of a destination, and returns the destination.
func (c *Cluster) WaitDestination(name, what string, is func(Destination) bool) (d Destination) {
	c.WaitStatus("destination "+name+" "+what, func(s Status) error {
		found := false
		d, found = s.Destination(name)
		return expect.ErrorUnless(found && is(d), "%+v among %d", d, len(s.Destinations))
	})
	return d
}

// Destination returns the state of a destination as the leader shows it.
func (c *Cluster) Destination(name string) Destination {
	return c.WaitDestination(name, "to exist", func(Destination) bool { return true })
}

// WaitDrained waits until a destination has no backlog. The sources must have stopped: otherwise a slow machine always has some backlog.
// While sources write, use WaitArrived.
func (c *Cluster) WaitDrained(destination string) {
	c.WaitDestination(destination, "to have no backlog", func(d Destination) bool { return d.Backlog.Samples == 0 })
}

// WaitArrived waits until a destination has everything that was accepted before the call. Sources may go on.
func (c *Cluster) WaitArrived(destination string) {
	goal := c.Status().Storage.LastIndex
	c.WaitDestination(destination, "to have what was accepted", func(d Destination) bool { return d.Cursor >= goal || d.Backlog.Samples == 0 })
}

// WaitCounters waits until the replicated counters add up and are the same on every running node. It reads them from each node's metrics,
// since a follower shows the leader's status document.
func (c *Cluster) WaitCounters() {
	expect.Eventually(c.T, "counters that add up, the same on every node", func() error {
		first := ""
		for i, n := range c.Running() {
			m, err := n.Metrics()
			s, err2 := n.Status()
			if err := errors.Join(err, err2, m.CheckBalance(), s.CheckBalance()); err != nil {
				return fmt.Errorf("node %s: %w", n.ID, err)
			}
			text := m.ReplicatedText()
			if i == 0 {
				first = text
			}
			if text != first {
				return fmt.Errorf("node %s shows\n%s\nand %s\n%s", c.Running()[0].ID, first, n.ID, text)
			}
		}
		return nil
	})
}

// CommandUntilDone runs an admin command on a running node until it succeeds. At first it may fail, since there is no leader, or the leader
// does not know a source yet.
func (c *Cluster) CommandUntilDone(args ...string) {
	expect.Eventually(c.T, fmt.Sprintf("highlander %v", args), func() error {
		result := c.Running()[0].Command(args...)
		return expect.ErrorUnless(result.Code == 0, "exit status %d: %s", result.Code, result.Stderr)
	})
}
