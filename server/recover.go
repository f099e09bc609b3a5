package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/wal"
)

// Recover makes a stopped node a cluster of one. This cluster has a new UUID, and every batch that the node holds. It is for a cluster that
// has lost most of its nodes. If lost nodes come back, the new cluster refuses them. Recover fails while other nodes answer. With force it
// goes on, unless they have a leader or a newer log.
func Recover(ctx context.Context, c config.Config, force bool, logger *slog.Logger) (err error) {
	if !cluster.HasNode(c.Storage.Path) { // a mistyped path must not become a new data directory
		return fmt.Errorf("recover: there is no node data in %s (set the data directory with --storage.path)", c.Storage.Path)
	}
	if err := checkOwner(c.Storage.Path); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	if err := checkRepairComplete(c.Storage.Path); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	if err := cmp.Or(datadir.CheckFormat(c.Storage.Path), datadir.CheckConverted(c.Storage.Path)); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	alone := c
	alone.Cluster.Join = nil // no other node is left that could send its data to this one
	defer func() { err = explainDamage(err, &alone) }()
	own, _ := cluster.PeekIdentity(c.Storage.Path) // OpenDir reports a damaged identity
	dir, err := cluster.OpenDir(c.Storage.Path, cluster.DirOptions{Name: c.Node.ID, Witness: own.IsWitness()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	if c.Storage.MaxBytes, err = disk.ResolveMaxBytes(c.Storage); err != nil {
		return err
	}
	log, err := wal.Open(wal.Options{
		Dir: filepath.Join(c.Storage.Path, "wal"), Held: dir.Identity().HasEntries, SegmentBytes: segmentBytes(c.Storage), Logger: logger,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	return cluster.Recover(ctx, dir, log, cluster.RecoverOptions{
		AdvertiseAddress: cmp.Or(c.Cluster.AdvertiseAddress, c.Cluster.BindAddress),
		Join:             c.Cluster.Join,
		TLS:              cluster.TLSFiles(c.Cluster.TLS),
		Insecure:         c.Cluster.Insecure,
		Force:            force,
		Logger:           logger,
	})
}

// checkOwner returns an error if the node's files belong to another user. That user could not open the files that this process makes.
func checkOwner(dir string) error {
	var log unix.Stat_t
	if unix.Stat(filepath.Join(dir, "wal"), &log) != nil || int(log.Uid) == os.Geteuid() {
		return nil // opening the directory reports a missing log
	}
	name := fmt.Sprint("#", log.Uid)
	if owner, err := user.LookupId(fmt.Sprint(log.Uid)); err == nil {
		name = owner.Username
	}
	return fmt.Errorf("the files in %s belong to user %s: put `sudo -u %s` before this command", dir, name, humanize.ShellWord(name))
}

// explainDamage adds advice to an error about damaged files in a data directory, if no crash can have caused the damage.
// It also explains files that belong to another user.
func explainDamage(err error, c *config.Config) error {
	var corrupt *wal.CorruptError
	if !errors.As(err, &corrupt) && !errors.Is(err, cluster.ErrDamaged) {
		return explainOwner(err, c.Storage.Path)
	}
	dir := humanize.ShellWord(c.Storage.Path)
	if len(c.Cluster.Join) > 0 {
		return fmt.Errorf("%w; this node cannot run with these files: move %s away and start again with the same configuration; then it gets "+
			"its data from the other nodes, if they have it; keep the old directory until then", err, dir)
	}
	return fmt.Errorf("%w; this node cannot run with these files. If no other node has its backlog, "+
		"`highlander wal repair --storage.path %s` keeps every batch that can be read. If it is a node of a cluster, "+
		"move %[2]s away instead, and start it with cluster.join", err, dir)
}
