package main

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
)

func clusterCommand(p *program) *cli.Command {
	return &cli.Command{
		Name:  "cluster",
		Usage: "the nodes of the cluster",
		Subcommands: []*cli.Command{
			initCommand(p),
			{Name: "status", Aliases: []string{"members", "nodes", "list", "ls"}, Usage: "all nodes, and which one leads",
				Flags: readFlags(), Action: p.action(showNodes)},
			{Name: "join", ArgsUsage: "ADDRESS", Usage: "make this node a member of another node's cluster",
				Description: "ADDRESS is the cluster port of any of its nodes, for example 10.0.0.1:6746. This node must not have accepted any\n" +
					"writes yet. The command returns when this node has caught up.",
				Flags: adminFlags(), Action: p.action(joinCluster)},
			okToStopCommand(p),
			{Name: "leave", Usage: "take this node out of its cluster",
				Description: "A leader hands leadership over first. Afterwards this node starts only with\n" +
					"\"highlander run --cluster.rejoin\".",
				Flags: adminFlags(), Action: p.action(leaveCluster)},
			{Name: "remove", ArgsUsage: "NAME|UUID", Usage: "remove a lost node from the cluster",
				Flags: adminFlags(&cli.BoolFlag{Name: "force", Usage: "remove it even if it still responds"}), Action: p.action(removeNode)},
			{Name: "transfer-leadership", ArgsUsage: "[NAME]", Usage: "make another node the leader: NAME, or the most up-to-date node",
				Flags: adminFlags(), Action: p.action(transferLeadership)},
			{Name: "recover", Usage: "continue with this stopped node alone, after the majority of the nodes was lost",
				Description: "This node becomes a cluster of one, with every batch that it holds. Data that only the lost nodes had is lost.\n" +
					"The other nodes are asked first, for five seconds. If they have a leader the command fails: start this node\n" +
					"instead. Nodes of the old cluster that come back are refused; they can join with an empty data directory.\n" +
					"Give this command the flags or the configuration file that the node runs with.",
				Flags: nodeFlags(
					&cli.BoolFlag{Name: "force", Category: "cluster", Usage: "continue unless other nodes have a leader or a newer log"},
					&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Category: "cluster", Usage: "do not ask for confirmation"},
				),
				Action: p.action(recoverCluster)},
		},
	}
}

func showNodes(c *invocation) error {
	doc, err := c.readStatus()
	if err != nil {
		return err
	}
	return c.out.print(doc.Cluster, func() {
		printNodes(c.out, &doc, true)
		for _, m := range doc.Cluster.Nodes {
			if progress := m.Progress(); progress != "" {
				fmt.Fprintf(c.out, "%s: %s\n", printable(m.ID), progress)
			}
		}
		if note := doc.Cluster.HandoverNote(); note != "" {
			c.out.printWrapped("", "", printable(note))
		}
		if doc.Stale && len(doc.Cluster.Nodes) > 0 {
			fmt.Fprintln(c.out, "This node gets no status from a leader, so this list may be wrong or out of date.")
		}
	})
}

func transferLeadership(c *invocation) error {
	name := c.Args().First()
	next := "Another node"
	if name != "" {
		next = "Node " + name
	}
	return c.sendChange("/v1/cluster/transfer-leadership", api.ClusterChange{Node: name}, "%s is the leader now.", next)
}

func recoverCluster(c *invocation) error {
	options, err := c.readServerOptions()
	if err != nil {
		return err
	}
	dir := options.Config.Storage.Path
	if err := c.confirm("This makes the node in %s a cluster of one. Data that only the other nodes have is lost, and they cannot rejoin with it.", dir); err != nil {
		return err
	}
	if err := c.recover(c.ctx, options.Config, c.Bool("force"), options.Logger); err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.out, "The node in %s is a cluster of one now. Start it with \"highlander run\".\n", printable(dir))
	return err
}
