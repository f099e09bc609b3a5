package server

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/internal/periodic"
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

// listRepairLoss keeps the cluster's list of gaps (periods of missing samples) in sync with the loss file, in which
// `wal repair` records the samples that it could not save. It adds the gap if the repair could not, because the
// directory was below feature level 5. It acknowledges the gap after `wal acknowledge` has removed the file. It checks
// periodically, and returns once there is no such file and no gap is left to acknowledge.
func (s *Server) listRepairLoss(ctx context.Context) error {
	for range periodic.Ticks(ctx, upkeepInterval) {
		loss, err := datadir.ReadLoss(s.Config().Storage.Path)
		if err != nil {
			continue // the status logs a loss file that cannot be read
		}
		listed, _ := s.state.Gaps()
		op := lossCommand(loss, s.dir.Identity().Name, listed)
		if op == nil && loss.Entries == 0 {
			return nil // only the repair of a stopped node writes a loss file
		}
		if op == nil {
			continue
		}
		op.Time = s.options.Now().UnixMilli()
		if err := s.proposer().commit(ctx, op); err != nil && ctx.Err() == nil {
			s.logger.Debug("cannot record the samples lost in a repair as a gap; the leader tries again", "err", err)
		}
	}
	return nil
}

// lossCommand returns the command that brings the list of gaps (periods of missing samples) in sync with a node's loss
// file, or nil if none is needed. `wal repair` records in that file what it could not save. While the file records a
// loss, the command adds its gap unless that is listed. Once `wal acknowledge` has removed the file, the command
// acknowledges the node's gap; the Source of such a gap is the repaired node.
func lossCommand(loss datadir.Loss, node string, listed []fsm.GapRecord) *fsm.GapOp {
	if loss.Entries > 0 {
		gap := loss.Gap(node)
		isListed := slices.ContainsFunc(listed, func(g fsm.GapRecord) bool {
			return g.Group == nil && g.Destination == "" && (g.Found == gap.Found || g.From <= gap.From && g.To >= gap.To)
		})
		if isListed {
			return nil
		}
		return &fsm.GapOp{Op: fsm.OpAdd, Gaps: []fsm.GapRecord{gap}}
	}
	for i := range listed {
		if g := &listed[i]; g.Cause == fsm.CauseRepair && g.Source == node && !g.Acknowledged && !g.IsClosed() {
			return &fsm.GapOp{Op: fsm.OpAcknowledge, Gaps: []fsm.GapRecord{{ID: g.ID}}}
		}
	}
	return nil
}
