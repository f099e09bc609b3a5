package main

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/text"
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
				Flags:  adminFlags(yesFlag(), &cli.Uint64Flag{Name: "to", Usage: "`INDEX` last entry of the log to skip (default: the whole backlog)"}),
				Action: p.action(dropBacklog("skip", "Dropped %s of the backlog of %s."))},
			{Name: "forget", ArgsUsage: "NAME", Usage: "forget a destination that no configuration file names any more",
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
		return c.sendChange("/v1/destination", api.DestinationChange{Op: op, Name: name}, done, name, text.Arguments(name))
	}
}

// dropBacklog returns the function of `destination skip` or `destination forget`, which drop a backlog or a part of it. done is the message
// after success.
func dropBacklog(op, done string) func(*invocation) error {
	return func(c *invocation) error {
		command := api.DestinationChange{Op: op, Name: c.Args().First(), To: c.Uint64("to")}
		doc, err := c.readReplicatedState()
		if err != nil {
			return err
		}
		for _, d := range doc.Destinations {
			if d.Name != command.Name || d.Backlog.Samples+d.Samples.DeadLetter == 0 {
				continue // no question is needed: an empty backlog loses nothing, and the node reports a wrong name
			}
			if err := c.confirm("%s", describeLoss(&d, command)); err != nil {
				return err
			}
		}
		var effect api.Effect
		if err := c.nodeClient().post("/v1/destination", command, &effect); err != nil {
			return err
		}
		return c.out.printDone(struct {
			api.DestinationChange
			api.Effect
		}{command, effect}, done, text.Count(effect.Samples, "sample"), command.Name)
	}
}

// describeLoss says which samples the destination will never get if the command is carried out.
func describeLoss(d *api.DestinationStatus, command api.DestinationChange) string {
	backlog := fmt.Sprintf("%s (%s)", text.Count(d.Backlog.Samples, "sample"), text.Size(d.Backlog.Bytes))
	switch {
	case command.Op == "forget":
		return fmt.Sprintf("This drops the backlog of %s, %s, and its dead letters with %s. %[1]s never gets them.",
			d.Name, backlog, text.Count(d.Samples.DeadLetter, "sample"))
	case command.To > 0:
		return fmt.Sprintf("This drops the backlog of %s up to entry %d, at most %s. %[1]s never gets them.", d.Name, command.To, backlog)
	default:
		return fmt.Sprintf("This drops the backlog of %s, %s. %[1]s never gets them.", d.Name, backlog)
	}
}
