package main

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

func destinationCommand(p *program) *cli.Command {
	return &cli.Command{
		Name:  "destination",
		Usage: "the storages that samples go to",
		Subcommands: []*cli.Command{
			{Name: "list", Aliases: []string{"ls"}, Usage: "all destinations, their backlogs and counters",
				Flags: readFlags(), Action: p.action(listDestinations)},
			{Name: "history", ArgsUsage: "NAME", Usage: "uptime and outages of the last week, and the bytes sent each day",
				Flags: readFlags(), Action: p.action(showDestinationHistory)},
			{Name: "pause", ArgsUsage: "NAME", Usage: "pause delivery; the backlog grows",
				Flags: adminFlags(), Action: p.action(changeDestination("pause", "Destination %s is paused. To resume: highlander destination resume %[2]s"))},
			{Name: "resume", ArgsUsage: "NAME", Usage: "resume delivery after a pause",
				Flags: adminFlags(), Action: p.action(changeDestination("resume", "Destination %[1]s receives samples again."))},
			replayCommand(p),
			{Name: "skip", ArgsUsage: "NAME", Usage: "drop the backlog: the destination never gets it",
				Flags: adminFlags(yesFlag(), &cli.Uint64Flag{Name: "to", Usage: "`INDEX` last entry of the log to skip (default: the whole backlog)"},
					&cli.BoolFlag{Name: "moved", Usage: "drop only the series that have moved to another destination"}),
				Action: p.action(skipBacklog)},
			{Name: "forget", ArgsUsage: "NAME...", Usage: "forget destinations that no configuration file names any more",
				Description: "An unknown name is reported, but is not an error, so the command can be repeated. With --output json, it\n" +
					"prints one object for each name.",
				Flags: adminFlags(yesFlag()), Action: p.action(dropBacklog("forget", "Dropped %s. Destination %s is forgotten."))},
		},
	}
}

func listDestinations(c *invocation) error {
	doc, err := c.readReplicatedState()
	if err != nil {
		return err
	}
	return c.out.print(doc.Destinations, func() { printDestinations(c.out, &doc, len(doc.Destinations)) })
}

// changeDestination returns the function of a command. done is a format for the name, and for the name as an argument.
func changeDestination(op, done string) func(*invocation) error {
	return func(c *invocation) error {
		name := c.Args().First()
		return c.sendChange(api.DestinationChange{Op: op, Name: name}, done, name, humanize.Arguments(name))
	}
}

// sendChange sends a command about a destination to the node, and prints done when it has succeeded.
func (c *invocation) sendChange(command api.DestinationChange, done string, args ...any) error {
	result := struct {
		api.DestinationChange
		api.ChangeResult
	}{DestinationChange: command}
	if err := c.nodeClient().post("/v1/destination", command, &result.ChangeResult); err != nil {
		return err
	}
	return c.out.printDone(result, done, args...)
}

func skipBacklog(c *invocation) error {
	if !c.Bool("moved") {
		return dropBacklog("skip", "Dropped %s of the backlog of %s.")(c)
	}
	if c.IsSet("to") {
		return usageErrorf(c.Context, "--moved and --to cannot be combined")
	}
	name := c.Args().First()
	if err := c.confirm("The waiting samples of the series that have moved from %s will reach no destination.", name); err != nil {
		return err
	}
	return c.sendChange(api.DestinationChange{Op: api.OpSkipMoved, Name: name},
		"The moved series are dropped from the backlog of %s. `highlander gap list` shows what is missing.", name)
}

// dropBacklog returns the function of `destination skip` or `destination forget`, which drop a backlog or a part of it. done is the message
// after success. It changes nothing until the loss at every named destination is confirmed.
func dropBacklog(op, done string) func(*invocation) error {
	return func(c *invocation) error {
		command := api.DestinationChange{Op: op, To: c.Uint64("to")}
		doc, err := c.readReplicatedState()
		if err != nil {
			return err
		}
		var losses []string
		for _, d := range doc.Destinations {
			// An empty backlog loses nothing, and the node reports a wrong name.
			if slices.Contains(c.Args().Slice(), d.Name) && d.Backlog.Samples+d.Samples.DeadLetter > 0 {
				losses = append(losses, describeLoss(&d, command))
			}
		}
		if len(losses) > 0 {
			if err := c.confirm("%s", strings.Join(losses, " ")); err != nil {
				return err
			}
		}
		for _, name := range c.Args().Slice() {
			command.Name = name
			if err := c.sendDrop(command, done); err != nil {
				return err
			}
		}
		return nil
	}
}

// sendDrop sends a command of dropBacklog, and prints its effect. Forgetting an unknown destination succeeds, so that the
// command can be repeated. The name may also be misspelled, so it prints the node's error, which lists the known ones.
func (c *invocation) sendDrop(command api.DestinationChange, done string) error {
	result := struct {
		api.DestinationChange
		api.DestinationResult
	}{DestinationChange: command}
	err := c.nodeClient().post("/v1/destination", command, &result.DestinationResult)
	if isNotFound(err) && command.Op == "forget" {
		result.Changed = new(false)
		return c.out.printDone(result, "Nothing to forget: %s", err)
	}
	if err != nil {
		return err
	}
	return c.out.printDone(result, done, humanize.Count(result.Samples, "sample"), command.Name)
}

// describeLoss says which samples the destination will never get if the command is carried out.
func describeLoss(d *api.DestinationStatus, command api.DestinationChange) string {
	backlog := fmt.Sprintf("%s (%s)", humanize.Count(d.Backlog.Samples, "sample"), humanize.Size(d.Backlog.Bytes))
	switch {
	case command.Op == "forget":
		return fmt.Sprintf("This drops the backlog of %s, %s, and its dead letters with %s. %[1]s never gets them.",
			d.Name, backlog, humanize.Count(d.Samples.DeadLetter, "sample"))
	case command.To > 0:
		return fmt.Sprintf("This drops the backlog of %s up to entry %d, at most %s. %[1]s never gets them.", d.Name, command.To, backlog)
	default:
		return fmt.Sprintf("This drops the backlog of %s, %s. %[1]s never gets them.", d.Name, backlog)
	}
}

func showDestinationHistory(c *invocation) error {
	var history api.DestinationHistory
	if err := c.nodeClient().read(api.DestinationHistoryPath+"?name="+url.QueryEscape(c.Args().First()), &history); err != nil {
		return err
	}
	return c.out.print(history, func() { printDestinationHistory(c.out, &history) })
}

// printDestinationHistory prints a storage's uptime, a table of its traffic and downtime per day, and its latest
// outages. If no request or outage has been recorded yet (NotTried), it prints only the summary.
func printDestinationHistory(out *printer, h *api.DestinationHistory) {
	out.printWrapped("", "", h.Summary())
	if h.NotTried {
		return
	}
	days := newTable("DAY", "SENT", "UPTIME", "OUTAGES", "DOWN")
	for _, d := range h.Days {
		down := ""
		if d.DownSeconds > 0 {
			down = humanize.Seconds(d.DownSeconds)
		}
		days.addRow(d.Date, humanize.Size(d.SentBytes), api.UptimeText(d.Uptime), humanize.Number(d.Outages), down)
	}
	fmt.Fprintln(out)
	out.printTable(days)
	if len(h.Outages) == 0 {
		return
	}
	outages := newTable("OUTAGE BEGAN", "LASTED", "CAUSE")
	for _, o := range h.Outages {
		outages.addRow(timeText(o.From), o.LengthText(), o.Cause)
	}
	fmt.Fprintln(out)
	out.printTable(outages)
	if h.OutageCount > uint64(len(h.Outages)) {
		fmt.Fprintf(out, "These are the last %d of %s outages.\n", len(h.Outages), humanize.Number(h.OutageCount))
	}
}
