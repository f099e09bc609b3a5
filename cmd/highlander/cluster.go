package main

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/common/model"
	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/internal/humanize"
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
				Flags: adminFlags(ignoreNotFoundFlag("this node has already left")), Action: p.action(leaveCluster)},
			{Name: "remove", ArgsUsage: "NAME|UUID", Usage: "remove a lost node from the cluster",
				Flags: adminFlags(&cli.BoolFlag{Name: "force", Usage: "remove it even if it still responds"},
					ignoreNotFoundFlag("the cluster has no such node")),
				Action: p.action(removeNode)},
			{Name: "transfer-leadership", ArgsUsage: "[NAME]", Usage: "make another node the leader: NAME, or the most up-to-date node",
				Flags: adminFlags(), Action: p.action(transferLeadership)},
			{Name: "recover", Usage: "continue with this stopped node alone, after the majority of the nodes was lost",
				Description: "This node becomes a cluster of one, with every batch that it holds. Data that only the lost nodes had is lost.\n" +
					"The other nodes are asked first, for five seconds. If they have a leader the command fails: start this node\n" +
					"instead. Nodes of the old cluster that come back are refused; they can join with an empty data directory.\n" +
					"Give this command the flags or the configuration file that the node runs with.",
				Flags: append(nodeFlags(
					&cli.BoolFlag{Name: "force", Category: "cluster", Usage: "continue unless other nodes have a leader or a newer log"},
					&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Category: "cluster", Usage: "do not ask for confirmation"},
				), outputFlag()),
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
	result := struct {
		api.ChangeResult
		api.ClusterChange
	}{Node: name}
	if err := c.nodeClient().post("/v1/cluster/transfer-leadership", result.ClusterChange, &result.ChangeResult); err != nil {
		return err
	}
	return c.out.printDone(result, "%s is the leader now.", next)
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
	return c.out.withChanged(true).print(struct{}{}, func() {
		fmt.Fprintf(c.out, "The node in %s is a cluster of one now. Start it with \"highlander run\".\n", printable(dir))
	})
}

const (
	okToStopInterval     = time.Second
	joinProgressInterval = 5 * time.Second
)

func okToStopCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "ok-to-stop", ArgsUsage: "[NAME]", Usage: "check that the other nodes can accept writes without this node, or NAME",
		Description: "Exits with 0 only if a majority of the nodes would remain that can connect to each other,\n" +
			"have caught up and have disk space. A log that is full with or without the node passes.\n" +
			"The result is not a lock, so stop one node at a time.\n" +
			"\n" +
			"    highlander cluster ok-to-stop --wait 10m && systemctl restart highlander",
		Flags:  adminFlags(&cli.StringFlag{Name: "wait", Value: "0s", Usage: "`DURATION` repeat the check for this long until it passes"}),
		Action: p.action(checkOKToStop),
	}
}

// checkOKToStop runs `cluster ok-to-stop`. With --wait it also waits for the local node, which may just be starting.
func checkOKToStop(c *invocation) error {
	wait, err := model.ParseDuration(c.String("wait"))
	if err != nil {
		return usageErrorf(c.Context, "--wait: expected a duration such as 10m, got %q", c.String("wait"))
	}
	shown := ""
	for deadline := time.Now().Add(time.Duration(wait)); ; {
		var checked api.StopResult
		err := c.nodeClient().post(api.OKToStopPath, api.ClusterChange{Node: c.Args().First()}, &checked)
		failed, wasSent := errors.AsType[*apiclient.Error](err)
		switch {
		case err == nil && checked.IsLogFull:
			return c.out.printDone(checked, "%s may be stopped. Writes are rejected anyway, because the log is full.",
				checked.Node)
		case err == nil && len(checked.Witnesses) > 0:
			return c.out.printDone(checked, "The cluster can accept writes without %s, until new undelivered samples fill the witness %s. "+
				"Do not empty its data directory: a witness has no copy of the present backlog.", checked.Node, humanize.List(checked.Witnesses))
		case err == nil:
			return c.out.printDone(checked, "The cluster can accept writes without %s.", checked.Node)
		case !wasSent, failed.Status == http.StatusNotFound, !time.Now().Before(deadline):
			return err
		case failed.Status == http.StatusConflict && c.isSingleNode():
			return err
		}
		if reason := c.describeWait(err); reason != shown {
			shown = reason
			fmt.Fprintf(c.errOut, "waiting: %s\n", shown)
		}
		select {
		case <-c.ctx.Done():
			return err
		case <-time.After(okToStopInterval):
		}
	}
}

// describeWait returns what `cluster ok-to-stop --wait` is waiting for after a check has failed.
func (c *invocation) describeWait(err error) string {
	if errors.Is(err, apiclient.ErrNoNode) {
		return "the node on this machine is not running; if that lasts, read its log (journalctl -u highlander), " +
			"or check that its socket is " + c.nodeClient().Where() + " (--storage.path)"
	}
	return err.Error()
}

// isSingleNode reports whether the node is known to be the only member of its cluster.
func (c *invocation) isSingleNode() bool {
	doc, err := c.readStatus()
	return err == nil && !doc.Stale && len(doc.Cluster.Nodes) == 1
}

// joinCluster runs `cluster join`, and shows the progress while the node receives the log.
func joinCluster(c *invocation) error {
	change, node := api.ClusterChange{Address: c.Args().First()}, c.nodeClient()
	done := make(chan error, 1)
	var result api.JoinResult
	go func() { done <- node.post(joinPath, change, &result) }()
	for {
		select {
		case err := <-done:
			if err != nil {
				return err
			}
			text := "This node has joined the cluster at %s."
			if result.WasMember {
				text = "This node already belongs to the cluster at %s; nothing was changed."
			}
			err = c.out.withChanged(!result.WasMember).printDone(change, text, change.Address)
			c.adviseJoinList()
			return err
		case <-time.After(joinProgressInterval):
			doc, _ := c.readStatus() // the join has its own error if the node does not respond
			for _, m := range doc.Cluster.Nodes {
				if m.UUID == doc.Node.UUID && m.Progress() != "" {
					fmt.Fprintf(c.errOut, "joining: %s\n", m.Progress())
				}
			}
		}
	}
}

// adviseJoinList prints the lines without which the status reports join_unconfigured.
func (c *invocation) adviseJoinList() {
	doc, _ := c.readStatus() // the join has succeeded, whether or not the node responds now
	advice := "\nSet this list on every node that lacks it, and run \"highlander config reload\" there.\n" +
		"Without it, a node cannot rejoin after its disk is replaced:\n  cluster:\n    join:\n"
	for _, m := range doc.Cluster.Nodes {
		advice += fmt.Sprintf("      - %q\n", m.Address)
	}
	c.advise(advice)
}

// leaveCluster runs `cluster leave`, which takes this node out of its cluster. If Prometheus servers have a
// remote_write entry of their own for the node (a path), it then explains how to remove that entry.
func leaveCluster(c *invocation) error {
	var change api.ClusterChange
	node := c.nodeClient()
	if c.Bool(ignoreNotFound) && node.hasLeft() {
		return c.out.withChanged(false).printDone(change, "This node has already left its cluster; nothing was changed.")
	}
	doc, _ := c.readStatus() // only for the advice; the command has an error of its own if the node does not respond
	if err := node.post("/v1/cluster/leave", change, nil); err != nil {
		return err
	}
	err := c.out.withChanged(true).printDone(change, "This node has left its cluster. To start it again, use --cluster.rejoin.")
	c.advise(describePathRemoval(doc.Groups, doc.Node.ID))
	return err
}

// hasLeft reports whether the node has left its cluster, or has learned that it was removed. Such a node exits, so only
// its data directory can tell it from a member that is down.
func (n *nodeClient) hasLeft() bool {
	if n.unfit != nil {
		return false
	}
	identity, err := cluster.PeekIdentity(filepath.Dir(n.socket))
	return err == nil && identity.Left
}

// removeNode runs `cluster remove` for the node with the given name or UUID. If Prometheus servers have a remote_write
// entry of their own for the node (a path), it then explains how to remove that entry.
func removeNode(c *invocation) error {
	name := c.Args().First()
	doc, _ := c.readStatus() // as above
	change := api.ClusterChange{Node: name, Force: c.Bool("force")}
	err := c.nodeClient().post("/v1/cluster/remove", change, nil)
	if c.Bool(ignoreNotFound) && isNotFound(err) {
		return c.out.withChanged(false).printDone(change, "Nothing to remove: %s", err)
	}
	if err != nil {
		return err
	}
	if err := c.out.withChanged(true).printDone(change, "Node %s is removed.", name); err != nil {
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
