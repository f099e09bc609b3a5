package main

import (
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// leaveCluster runs `cluster leave`, which takes this node out of its cluster. If Prometheus servers have a
// remote_write entry of their own for the node (a path), it then explains how to remove that entry.
func leaveCluster(c *invocation) error {
	doc, _ := c.readStatus() // only for the advice; the command has an error of its own if the node does not respond
	const done = "This node has left its cluster. To start it again, use --cluster.rejoin."
	if err := c.sendChange("/v1/cluster/leave", api.ClusterChange{}, done); err != nil {
		return err
	}
	c.advise(describePathRemoval(doc.Groups, doc.Node.ID))
	return nil
}

// removeNode runs `cluster remove` for the node with the given name or UUID. If Prometheus servers have a remote_write
// entry of their own for the node (a path), it then explains how to remove that entry.
func removeNode(c *invocation) error {
	name := c.Args().First()
	doc, _ := c.readStatus() // as above
	change := api.ClusterChange{Node: name, Force: c.Bool("force")}
	if err := c.sendChange("/v1/cluster/remove", change, "Node %s is removed.", name); err != nil {
		return err
	}
	if i := slices.IndexFunc(doc.Cluster.Nodes, func(m api.MemberStatus) bool { return m.UUID == name }); i >= 0 {
		name = doc.Cluster.Nodes[i].ID
	}
	c.advise(describePathRemoval(doc.Groups, name))
	return nil
}

// describePathRemoval returns instructions for the Prometheus servers that have a remote_write entry (a path) for a
// removed node, or an empty string if there are none. When such an entry is removed, the reload blocks while Prometheus
// tries to flush its queue to the node. Reloading both servers of a pair at the same time would interrupt monitoring.
func describePathRemoval(groups []api.GroupStatus, node string) string {
	hasPath := func(s api.SourceStatus) bool {
		return slices.ContainsFunc(s.Paths, func(p api.PathStatus) bool { return p.Name == node })
	}
	var names []string
	for i := range groups {
		if slices.ContainsFunc(groups[i].Sources, hasPath) {
			names = append(names, printable(groups[i].Name))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf(`
Servers of %s have a path to %s. If they still have its remote_write entry, remove it from one server at a time,
because that reload stops a server's scrapes or alerts for up to two minutes:
  1. Remove the entry from the standby, reload it, and wait until it logs "Completed loading of configuration file".
  2. highlander source promote GROUP STANDBY
  3. Do the same with the other server, which is the standby now.
  4. For each server: highlander source forget --path %s GROUP SOURCE
`, humanize.List(names), printable(node), humanize.ShellWord(printable(node)))
}

// advise prints advice after the result of a command. With JSON output it prints to standard error instead.
func (c *invocation) advise(advice string) {
	if c.out.json {
		fmt.Fprint(c.errOut, advice)
		return
	}
	fmt.Fprint(c.out, advice)
}
