package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// planTimeout is the answerTimeout of `destination replay`, for which the leader reads the retained part of the log.
const planTimeout = 2 * time.Hour

func replayCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "replay", ArgsUsage: "NAME", Usage: "send the samples that are still in the log again",
		Flags: adminFlags(yesFlag(),
			&cli.StringFlag{Name: "since", Usage: "`TIME` begin with the samples of this age or date, for example 6h (default: all)"},
			&cli.BoolFlag{Name: "detach", Usage: "start the replay, and do not wait until it finishes"},
			&cli.BoolFlag{Name: "cancel", Usage: "cancel the running replay"},
			&cli.BoolFlag{Name: "give-up", Usage: "stop keeping the samples that were refused as too old"}),
		Action: p.action(replayDestination),
	}
}

// replayDestination runs `destination replay`, which sends a destination the delivered samples that the log still has.
// It starts the replay and follows it until it ends. --cancel stops a replay instead, and --give-up releases the
// samples that are kept for one.
func replayDestination(c *invocation) error {
	command := api.ReplayChange{Op: api.ReplayOpPlan, Name: c.Args().First()}
	switch starts := c.IsSet("since") || c.Bool("detach"); {
	case c.Bool("cancel") && c.Bool("give-up"), (c.Bool("cancel") || c.Bool("give-up")) && starts:
		return usageErrorf(c.Context, "--cancel and --give-up cannot be combined with each other, or with --since or --detach")
	case c.Bool("cancel"):
		command.Op = api.ReplayOpCancel
		return c.endReplay(command, "The replay is cancelled: %s were not sent to %s again.")
	case c.Bool("give-up"):
		return c.giveUpHeld(command.Name)
	case c.IsSet("since"):
		now := c.now()
		since, isValid := parseTime(c.String("since"), now)
		if !isValid || !since.Before(now) {
			return usageErrorf(c.Context, "--since: expected a duration such as 30m, 6h or 2d, or a past date, got %q", c.String("since"))
		}
		command.SinceSeconds = now.Sub(since).Seconds()
	}
	started, err := c.startReplay(command)
	if err != nil {
		return err
	}
	if c.Bool("detach") || !c.out.json {
		if err := c.out.printDone(started, "Sending %s to %s again.", describePlan(started), command.Name); err != nil {
			return err
		}
	}
	if c.Bool("detach") {
		return nil
	}
	return c.followReplay(command.Name, started.ID)
}

// startReplay starts a replay, which sends a destination the delivered samples that the log still has. command arrives
// as a dry run (ReplayOpPlan), whose result is shown for confirmation first. With --yes the dry run is skipped, so that
// the leader reads the log only once.
func (c *invocation) startReplay(command api.ReplayChange) (effect api.ReplayEffect, err error) {
	yes, err := c.flagIsOn("yes")
	if err != nil {
		return effect, err
	}
	if !yes {
		if err := c.nodeClient().post(api.ReplayPath, command, &effect); err != nil {
			return effect, err
		}
		err := c.confirm("This sends %s to %s again. The storage must accept samples of that age, and samples that "+
			"it has already.", describePlan(effect), command.Name)
		if err != nil {
			return effect, err
		}
	}
	command.Op = api.ReplayOpStart
	err = c.nodeClient().post(api.ReplayPath, command, &effect)
	return effect, err
}

// describePlan says what a replay sends to a destination again: the number of samples, their size and their time range.
func describePlan(e api.ReplayEffect) string {
	return fmt.Sprintf("%s (%s, from %s to %s UTC)", humanize.Count(e.Samples, "sample"), humanize.Size(e.Bytes),
		timeText(e.OldestAt), timeText(e.NewestAt))
}

// giveUpHeld releases the samples that a destination has refused as too old, and that the log keeps for a replay. If
// there are any, it asks for confirmation first.
func (c *invocation) giveUpHeld(name string) error {
	doc, err := c.readReplicatedState()
	if err != nil {
		return err
	}
	if held := findDestination(&doc, name).Held; held != nil {
		err := c.confirm("This gives up %s that %s has refused as too old.", humanize.Count(held.Samples, "sample"), name)
		if err != nil {
			return err
		}
	}
	return c.endReplay(api.ReplayChange{Op: api.ReplayOpGiveUp, Name: name}, "Gave up %s that %s has refused as too old.")
}

// endReplay asks the cluster to cancel a running replay (a second delivery of samples from the log), or to give up the
// refused samples that the log keeps for one. done is the format of the message to print, and gets the number of
// samples and the destination's name.
func (c *invocation) endReplay(command api.ReplayChange, done string) error {
	var effect api.ReplayEffect
	if err := c.nodeClient().post(api.ReplayPath, command, &effect); err != nil {
		return err
	}
	return c.out.printDone(effect, done, humanize.Count(effect.Samples, "sample"), command.Name)
}

// findDestination returns the destination with this name, or the zero value.
func findDestination(doc *api.Document, name string) api.DestinationStatus {
	if i := slices.IndexFunc(doc.Destinations, func(d api.DestinationStatus) bool { return d.Name == name }); i >= 0 {
		return doc.Destinations[i]
	}
	return api.DestinationStatus{}
}

// followReplay prints the progress of a replay, which sends delivered samples to the destination name again, until it
// finishes. The status shows only a destination's latest replay, and a later one has a higher id. The replay continues
// if this command exits.
func (c *invocation) followReplay(name string, id uint64) error {
	ctx, restore := contextUntilSignal(c.ctx)
	defer restore()
	c.ctx = ctx
	shown := ""
	for {
		doc, err := c.readStatus()
		if ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		d := findDestination(&doc, name)
		switch r := d.Replay; {
		case err != nil:
			return fmt.Errorf("the replay continues, and `highlander status` shows it: %w", err)
		case doc.Stale && (r == nil || r.ID < id): // this node has not applied the start yet
		case r == nil || r.ID != id:
			return fmt.Errorf("the replay has ended: %s was forgotten, or has another replay", printable(name))
		case !r.Running:
			return c.printReplayResult(name, r)
		case describeProgress(&d) != shown:
			shown = describeProgress(&d)
			fmt.Fprintln(c.errOut, shown)
		}
		select {
		case <-ctx.Done():
		case <-time.After(c.watchInterval):
		}
	}
}

// describeProgress describes the progress of a destination's running replay, and why it is waiting, if it is.
func describeProgress(d *api.DestinationStatus) string {
	r := d.Replay
	done := r.Samples - r.Remaining
	line := fmt.Sprintf("Replay to %s: %d %%, %s of %s", printable(d.Name), 100*done/max(r.Samples, 1), humanize.Number(done),
		humanize.Count(r.Samples, "sample"))
	if len(r.Dropped) > 0 {
		line += "; dropped " + reasonsText(r.Dropped)
	}
	switch {
	case d.State == "paused":
		line += "; the destination is paused"
	case r.Error != "":
		line += "; waiting: " + printable(r.Error)
	}
	return line
}

// printReplayResult prints the result of a replay. It returns an error unless the storage has confirmed all samples
// that relabelling did not drop.
func (c *invocation) printReplayResult(name string, r *api.ReplayStatus) error {
	err := c.out.withChanged(true).printDone(r, "The replay to %s has ended: %s of %s delivered, %s in dead letters, dropped %s.", name,
		humanize.Number(r.Delivered), humanize.Count(r.Samples, "sample"), humanize.Number(r.DeadLetter), reasonsText(r.Dropped))
	if missing := r.Samples - r.Delivered - r.Dropped["relabel"]; err == nil && missing > 0 {
		return fmt.Errorf("the storage has not confirmed %s; `highlander status` shows what to do", humanize.Count(missing, "sample"))
	}
	return err
}

// printReplays prints a line for each running replay.
func printReplays(out *printer, destinations []api.DestinationStatus) {
	for i := range destinations {
		if d := &destinations[i]; d.Replay != nil && d.Replay.Running {
			out.printWrapped("", "", describeProgress(d))
		}
	}
}
