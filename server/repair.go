package server

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/server/repair"
)

// Repair rebuilds the damaged data directory of a stopped single node from all batches that can still be read, and
// moves the old files aside. Without force it refuses a node of a cluster, and a directory without damage.
func Repair(ctx context.Context, c config.Config, force bool) (result api.Repair, err error) {
	dir := c.Storage.Path
	if !cluster.HasNode(dir) && !repair.IsInterrupted(dir) {
		return result, fmt.Errorf("there is no node data in %s (set the data directory with --storage.path)", dir)
	}
	if err := checkOwner(dir); err != nil {
		return result, err
	}
	if !repair.IsInterrupted(dir) {
		if err := cmp.Or(datadir.CheckFormat(dir), datadir.CheckConverted(dir)); err != nil {
			return result, err
		}
	}
	if c.Storage.MaxBytes, err = disk.ResolveMaxBytes(c.Storage); err != nil {
		return result, err
	}
	return repair.Run(ctx, repair.Options{Config: &c, SegmentBytes: segmentBytes(c.Storage), Force: force, Now: time.Now()})
}

// completeRepair restores the backlog of configured destinations that the last `wal repair` did not know about, because
// the damaged log had no record of them. Each gets all batches in the log.
func (s *Server) completeRepair(ctx context.Context) (err error) {
	c := *s.Config()
	if !cluster.HasNode(c.Storage.Path) {
		return nil
	}
	if c.Storage.MaxBytes, err = disk.ResolveMaxBytes(c.Storage); err != nil {
		return err
	}
	added, err := repair.Complete(ctx, repair.Options{Config: &c, SegmentBytes: segmentBytes(c.Storage), Now: time.Now()})
	for _, name := range added {
		s.logger.Warn("the repaired log has no record of this destination, so it gets all batches in the log", "destination", name)
	}
	return err
}

// checkRepairComplete returns an error if an interrupted repair may have left a mix of old and new files in dir.
func checkRepairComplete(dir string) error {
	if repair.IsInterrupted(dir) {
		return fmt.Errorf("a repair was interrupted: `highlander wal repair --storage.path %s` completes it", humanize.ShellWord(dir))
	}
	return nil
}
