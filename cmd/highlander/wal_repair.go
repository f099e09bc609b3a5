package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server"
	"github.com/highlander-io/highlander/server/datadir"
)

func repairCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "repair", Usage: "rebuild the damaged data directory of a stopped single node from all that can be read",
		Description: "It keeps every readable batch, with the cursors, pauses, dead letters, pins and weights. Counters are reset.\n" +
			"It needs room for a second copy of the log, and moves the damaged files into a subdirectory. A node of a\n" +
			"cluster needs no repair: start it on an empty data directory.",
		Flags: append(configFileFlags(), storagePathFlag(), outputFlag(),
			&cli.StringSliceFlag{Name: remoteWriteURL, Usage: "`URL` a destination, as for run; needed only if the log has lost its destinations"},
			&cli.BoolFlag{Name: "force", Usage: "repair even the last node of a cluster, or a directory that seems intact"}),
		Action: p.action(repairWAL),
	}
}

func acknowledgeCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "acknowledge", Usage: "stop reporting the samples that a repair could not save as a problem",
		Description: "The node may be running. Without this command, the problem is reported for a day after the repair.",
		Flags:       append(configFileFlags(), storagePathFlag(), outputFlag()),
		Action:      p.action(acknowledgeLoss),
	}
}

// acknowledgeLoss runs `wal acknowledge`. It removes the file in which a repair has recorded lost samples, so that the
// node stops reporting them as a problem.
func acknowledgeLoss(c *invocation) error {
	dir, err := c.dataDir()
	if err != nil {
		return err
	}
	loss, _ := datadir.ReadLoss(dir) // a damaged file is removed too
	err = os.Remove(filepath.Join(dir, datadir.LossFile))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("no loss from a repair is recorded in %s; if the data directory is elsewhere, set --storage.path", dir)
	}
	if err != nil {
		return err
	}
	return c.out.withChanged(true).printDone(loss, "Acknowledged that samples are missing %s.", loss.Period())
}

// repairWAL runs `wal repair`, which rebuilds the damaged data directory of a stopped node from all that can be read.
func repairWAL(c *invocation) error {
	cfg, err := c.configOfRepair()
	if err != nil {
		return err
	}
	ctx, restore := contextUntilSignal(c.ctx)
	defer restore()
	result, err := server.Repair(ctx, cfg, c.Bool("force"))
	if err != nil {
		return err
	}
	return c.out.withChanged(true).print(result, func() { printRepair(c.out, &result) })
}

// configOfRepair returns the node's configuration, as far as it is known from the flags and environment variables.
func (c *invocation) configOfRepair() (cfg config.Config, err error) {
	cfg = config.Default()
	override, err := c.readOverrides()
	if file := c.flagValue("config.file"); file != "" {
		cfg, _, err = c.loadConfig(file, false)
	} else if err == nil {
		err = override(&cfg)
	}
	if err == nil {
		cfg.Storage.Path, err = c.dataDir()
	}
	return cfg, err
}

// printRepair prints what `wal repair` has saved and lost, and what each destination has yet to receive. A batch is a
// log entry with samples. After an interrupted repair was completed (Resumed), the counts of entries are unknown.
func printRepair(out *printer, r *api.Repair) {
	if r.Resumed {
		fmt.Fprintln(out, "Completed the repair that was interrupted.")
	} else {
		fmt.Fprintf(out, "Batches kept: %s\nEntries that cannot be read: %s\n", humanize.Number(r.Batches), humanize.Number(r.LostEntries))
	}
	if r.LostUndelivered > 0 {
		fmt.Fprintf(out, "Of these, not delivered yet: %s. Any samples in them are lost.\n", humanize.Number(r.LostUndelivered))
		fmt.Fprintf(out, "Samples are missing %s.\n", datadir.Loss{From: r.MissingFrom, To: r.MissingTo}.Period())
	}
	for _, name := range slices.Sorted(maps.Keys(r.Backlogs)) {
		fmt.Fprintf(out, "Backlog of %s: %s\n", printable(name), humanize.Count(r.Backlogs[name], "sample"))
	}
	fmt.Fprintf(out, "Start the node. The damaged files are in %s: delete them when the backlog is delivered.\n", printable(r.Aside))
}
