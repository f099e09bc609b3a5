package server

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

// logLimiter makes room in the log while this node leads. With `when_full: drop_oldest` it drops the oldest batches. With `when_full:
// reject` it finds the tenants and groups that hold more than their share of the log. Their writes are rejected.
type logLimiter struct {
	*core
	gate *gate
}

// compactionInterval is how often a full log is compacted.
const compactionInterval = time.Second

func (l *logLimiter) runOnLeader(ctx context.Context) error {
	defer l.gate.shares.Store(shares{})
	var last lastDrop
	var tenantsDropped time.Time
	for now := range ticks(ctx, storageInterval) { // a flood of samples may fill the rest of a small log within a second
		disk, found := l.storage.State(), shares{}
		if l.Config().Storage.WhenFull == config.DropOldest {
			l.dropOldest(ctx, &last, now)
		} else if disk.nearlyFull || isAnyNearlyFull(l.node.Nodes()) {
			found = findShares(l.logUsage(now), float64(disk.walBytes), float64(l.Config().Storage.MaxShare)/100)
			if now.Sub(tenantsDropped) >= compactionInterval { // a compaction has freed the space of the last drop
				l.dropStuckTenants(ctx, found)
				tenantsDropped = now
			}
		}
		l.gate.shares.Store(found)
	}
	return nil
}

// isAnyNearlyFull says whether the log of a node that answers is nearly full. Every node holds the same log, and their disks may have
// different sizes.
func isAnyNearlyFull(members []cluster.NodeStatus) bool {
	return slices.ContainsFunc(members, func(m cluster.NodeStatus) bool { return m.Reachable && m.Info.NearlyFull })
}

// othersMemory is how long after its newest sample a group still counts as one that uses the log.
const othersMemory = time.Hour

// logUsage returns how many bytes of the log each group holds. Groups whose samples are all delivered are included, with 0 bytes.
//
// If labels name the sources, their metadata belongs to the default group. That must not limit the only pair to its share. So a group
// without samples is left out, unless it holds most of the bytes.
func (l *logLimiter) logUsage(now time.Time) map[fsm.GroupID]uint64 {
	usage, all := l.state.LogUsage(), uint64(0)
	for _, bytes := range usage {
		all += bytes
	}
	since := now.Add(-othersMemory).UnixMilli()
	for _, g := range l.state.Groups() {
		if g.Samples.Accepted == 0 && usage[g.ID] < all/2 {
			delete(usage, g.ID)
		} else if slices.ContainsFunc(g.Sources, func(s fsm.Source) bool { return s.Newest > since }) {
			usage[g.ID] += 0
		}
	}
	return usage
}

// dropStuckTenants drops the oldest batches of tenants that a destination refuses and that hold more than their share. It is not enough to
// reject their writes: the log keeps everything after the cursor of such a tenant, so the samples of all tenants would fill it.
// A tenant that is only behind loses nothing. An outage alone does not make a tenant count as stuck.
func (l *logLimiter) dropStuckTenants(ctx context.Context, found shares) {
	for _, status := range l.egress.Status() {
		d, _ := l.state.Destination(status.Name)
		lowest, tenant, ofTenant := d.LowestCursor()
		isStuck := slices.ContainsFunc(status.Tenants, func(t egress.RefusedTenant) bool { return t.Tenant == tenant && t.IsStuck })
		if _, over := found.tenants[tenant]; over && ofTenant && isStuck && status.State == egress.Up {
			l.dropBytes(ctx, d.Name, lowest.Backlog.Bytes/dropShare)
		}
	}
}

// dropOldest drops the oldest batches of each backlog that is above its max_backlog_bytes. If the log is full, it drops the oldest batches
// of the destination that is furthest behind.
func (l *logLimiter) dropOldest(ctx context.Context, last *lastDrop, now time.Time) {
	for _, over := range l.gate.listOversizedBacklogs() {
		l.dropBytes(ctx, over.destination, over.bytes+over.bound/dropShare)
	}
	if l.gate.describeFullStorage() == "" || !last.allowsNextDrop(l.log.Info().FirstIndex, now) {
		return
	}
	name, oldest := "", fsm.TenantCursor{Cursor: math.MaxUint64}
	for _, d := range l.state.Destinations() {
		if lowest, _, _ := d.LowestCursor(); lowest.Backlog.Bytes > 0 && lowest.Cursor < oldest.Cursor {
			name, oldest = d.Name, lowest
		}
	}
	if name != "" {
		l.dropBytes(ctx, name, oldest.Backlog.Bytes/dropShare)
	}
}

// dropPatience is how long dropOldest waits for a compaction to free the space of the last drop.
const dropPatience = 3 * compactionInterval

// lastDrop describes the last time that batches were dropped because the log was full.
type lastDrop struct {
	first uint64 // first index of the log at that time
	at    time.Time
}

// allowsNextDrop says whether batches may be dropped again, and if so, notes that as the last drop. Dropped batches free space only when
// the log is compacted, so the next drop waits for that. A compaction needs a snapshot, which may come much later. So after dropPatience,
// batches are dropped again in any case.
func (d *lastDrop) allowsNextDrop(first uint64, now time.Time) bool {
	if first == d.first && now.Sub(d.at) < dropPatience {
		return false
	}
	*d = lastDrop{first, now}
	return true
}

// largestBacklog returns the size of the largest backlog of all destinations.
func largestBacklog(state *fsm.FSM) (bytes uint64) {
	for _, destination := range state.Destinations() {
		bytes = max(bytes, destination.Backlog.Bytes)
	}
	return bytes
}

// neededBytes returns how many bytes of the log the destinations still need. If a tenant has a cursor of its own, the log keeps every entry
// after that cursor. Then neededBytes returns the largest number.
func neededBytes(state *fsm.FSM) uint64 {
	if slices.ContainsFunc(state.Destinations(), func(d fsm.Destination) bool { return len(d.Tenants) > 0 }) {
		return math.MaxUint64
	}
	return largestBacklog(state)
}

// dropShare says how much is dropped at once: a tenth of the backlog, or of its max_backlog_bytes. If it were less, batches would be
// dropped all the time. If it were more, more samples would be lost than needed.
const dropShare = 10

// dropBytes drops the oldest batches of a destination's backlog.
func (l *logLimiter) dropBytes(ctx context.Context, destination string, bytes uint64) {
	if err := l.egress.DropOldest(ctx, destination, bytes); err != nil && ctx.Err() == nil {
		l.logger.Error("cannot drop the oldest batches to make room in the log; the leader tries again", "destination", destination, "err", err)
	}
}

// compact runs on every node. It adapts the part of the log that is kept for cutoffs to the room on the disk. When the storage is full and
// the retention floor has moved, it asks for a snapshot, after which the log can be cut. Without new entries, Raft takes no snapshot by
// itself.
func (l *logLimiter) compact(ctx context.Context) error {
	var done uint64
	for range ticks(ctx, compactionInterval) {
		l.updateMargin()
		if l.storage.State().full == "" {
			continue
		}
		if floor := l.state.Floor(); floor > done {
			l.node.Compact()
			done = floor
		}
	}
	return nil
}

// shares lists the tenants and groups that hold more than storage.max_share of the log while it is nearly full. Their writes are rejected,
// so that the others can go on.
type shares struct {
	tenants map[string]float64 // by tenant: the part of the log that it holds, from 0 to 1
	groups  map[fsm.GroupID]float64
}

// findShares returns the groups and tenants that hold more than share of a log with logBytes bytes. A group above the share counts for
// itself. What a tenant holds besides such groups counts for the tenant. If nobody else uses the log, nothing is returned.
func findShares(usage map[fsm.GroupID]uint64, logBytes, share float64) shares {
	found := shares{tenants: map[string]float64{}, groups: map[fsm.GroupID]float64{}}
	for id, bytes := range usage {
		part := float64(bytes) / logBytes
		if id.Name != "" && part > share && len(usage) > 1 { // an empty group name stands for entries of the whole tenant, see fsm.FSM.LogUsage
			found.groups[id] = part
			part = 0
		}
		found.tenants[id.Tenant] = min(found.tenants[id.Tenant]+part, 1)
	}
	severalTenants := len(found.tenants) > 1
	maps.DeleteFunc(found.tenants, func(_ string, part float64) bool { return !severalTenants || part <= share })
	return found
}

// Check returns an error if writes of this group are rejected.
func (s shares) Check(id fsm.GroupID) error {
	if part, over := s.groups[id]; over {
		return fmt.Errorf("the log is nearly full, and group %q holds %.0f %% of it (storage.max_share)", id.Name, 100*part)
	}
	if part, over := s.tenants[id.Tenant]; over {
		return fmt.Errorf("the log is nearly full, and tenant %q holds %.0f %% of it (storage.max_share)", id.Tenant, 100*part)
	}
	return nil
}
