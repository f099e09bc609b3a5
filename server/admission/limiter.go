package admission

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
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/disk"
)

// Limiter makes room in the log while this node leads. It drops the oldest batches of destinations with
// `when_full: drop_oldest`. If one with `when_full: reject` fills the log, it finds the tenants and groups that hold
// more than their share. Their writes are rejected.
type Limiter struct {
	deps Deps
	gate *Gate
}

// NewLimiter returns the limiter that tells a gate whose writes to reject.
func NewLimiter(gate *Gate) *Limiter { return &Limiter{deps: gate.deps, gate: gate} }

// compactionInterval is how often a full log is compacted.
const compactionInterval = time.Second

// RunOnLeader enforces the limits of the log until ctx is done. At each tick it trims the backlogs that are above their
// own limit. If the log may lose its oldest samples, it drops them once the log is full. Otherwise, once any node's log
// is nearly full, it tells the gate to reject the tenants and groups that exceed their share.
func (l *Limiter) RunOnLeader(ctx context.Context) error {
	defer l.gate.shares.Store(Shares{})
	last := lastDrop{applied: l.deps.State.Applied()} // the previous leader may just have dropped
	var tenantsDropped time.Time
	var down downtime
	// A flood of samples may fill the rest of a small log within a second.
	for now := range periodic.BusyTicks(ctx, disk.CheckInterval, l.gate.Changed) {
		room, found := l.deps.Storage.State(), Shares{}
		members := down.apply(l.deps.Node.Nodes(), now)
		l.trimBacklogs(ctx)
		if MayDropOldest(l.deps.Config(), l.deps.State.Destinations()) {
			l.dropOldest(ctx, members, &last, now)
		} else if IsAnyNearlyFull(members) {
			found = findShares(l.logUsage(now), float64(room.WALBytes), float64(l.deps.Config().Storage.MaxShare)/100)
			if now.Sub(tenantsDropped) >= compactionInterval { // a compaction has freed the space of the last drop
				l.dropStuckTenants(ctx, found)
				tenantsDropped = now
			}
		}
		l.gate.shares.Store(found)
	}
	return nil
}

// IsAnyNearlyFull reports whether the log is nearly full on any node that limits it. An unusable disk does not count,
// because no tenant has filled it, and dropping a tenant's samples would not free it.
func IsAnyNearlyFull(members []cluster.NodeStatus) bool {
	return slices.ContainsFunc(Limiting(members), func(m cluster.NodeStatus) bool {
		return m.Reachable && m.Info.NearlyFull && m.Health().HasRoom
	})
}

// othersMemory is how long after its newest sample a group still counts as one that uses the log.
const othersMemory = time.Hour

// logUsage returns how many bytes of the log each group holds. A group that has sent samples within othersMemory is
// included even with 0 bytes, because a share is enforced only if someone else uses the log too.
//
// Metadata has no labels, so if labels identify the groups, it is logged for the default group. That group would then
// look like a second user of the log, and limit the only real group to its share. So a group that never had samples is
// left out, unless it holds at least half of the bytes.
func (l *Limiter) logUsage(now time.Time) map[fsm.GroupID]uint64 {
	usage, all := l.deps.State.LogUsage(), uint64(0)
	for _, bytes := range usage {
		all += bytes
	}
	since := now.Add(-othersMemory).UnixMilli()
	for _, g := range l.deps.State.Groups() {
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
func (l *Limiter) dropStuckTenants(ctx context.Context, found Shares) {
	stuck := map[string]map[string]bool{} // by destination and tenant
	for _, status := range l.deps.Egress.Status() {
		stuck[status.Name] = map[string]bool{}
		for _, t := range status.Tenants {
			if _, isOver := found.Tenants[t.Tenant]; isOver && t.IsStuck && status.State == egress.Up {
				stuck[status.Name][t.Tenant] = true
			}
		}
	}
	l.makeRoom(ctx, lowestToKeep(l.deps.State.Destinations(), stuck))
}

// lowestToKeep returns the index up to which the log may be dropped so that only stuck tenants lose samples. That is
// the lowest of all main cursors and of the lanes that are merely behind. stuck has the stuck tenants of each
// destination. The lane of late samples may be waiting for a stuck tenant, so at such a destination it may lose samples
// too.
func lowestToKeep(destinations []fsm.Destination, stuck map[string]map[string]bool) uint64 {
	limit := uint64(math.MaxUint64)
	for _, d := range destinations {
		limit = min(limit, d.Cursor)
		for lane, own := range d.WithoutReplay().Tenants {
			isStuck := lane.Purpose == fsm.OfTenant && stuck[d.Name][lane.Group.Tenant]
			mayWaitForStuck := lane == fsm.LateLane && len(stuck[d.Name]) > 0 // late batches follow their tenant's live ones
			if !isStuck && !mayWaitForStuck {
				limit = min(limit, own.Cursor)
			}
		}
	}
	return limit
}

// trimBacklogs drops the oldest batches of each backlog that is above its max_backlog_bytes and has
// `when_full: drop_oldest`. It drops the excess plus a tenth of the limit, so that it need not drop again immediately.
func (l *Limiter) trimBacklogs(ctx context.Context) {
	for _, over := range l.gate.ListOversizedBacklogs() {
		if l.deps.Config().DropsOldest(over.Destination) {
			l.reportDrop(ctx, l.deps.Egress.DropOldest(ctx, over.Destination, over.bytes+over.bound/dropShare))
		}
	}
}

// MayDropOldest reports whether a full log drops its oldest samples, instead of rejecting writes. The log is cut only
// at its beginning, so the when_full of the destination that is furthest behind decides. Without any backlog,
// storage.when_full decides.
func MayDropOldest(c *config.Config, destinations []fsm.Destination) bool {
	mayDropOldest := c.Storage.WhenFull == config.DropOldest
	at := uint64(math.MaxUint64)
	for _, d := range destinations {
		d = d.WithoutReplay() // the state itself ends a replay that has no room
		lowest, _ := d.LowestCursor()
		if lowest.Backlog.Bytes == 0 || lowest.Cursor > at {
			continue
		}
		// Of two that are equally far behind, one would lose samples in vain if the other keeps them.
		if mayDrop := c.DropsOldest(d.Name); lowest.Cursor < at || !mayDrop {
			mayDropOldest = mayDrop
			at = lowest.Cursor
		}
	}
	return mayDropOldest
}

// dropShare says how much is dropped at once: a tenth of what cursors hold, or of a max_backlog_bytes. If it were less, batches would be
// dropped all the time. If it were more, more samples would be lost than needed.
const dropShare = 10

// makeRoom drops about a tenth of the undelivered bytes from the beginning of the log, but nothing beyond the index
// limit. The log can be cut only up to its lowest cursor, so all cursors in that part are moved past it together.
func (l *Limiter) makeRoom(ctx context.Context, limit uint64) {
	held := uint64(0)
	for _, bytes := range l.deps.State.LogUsage() {
		held += bytes
	}
	held = min(held, uint64(l.deps.Storage.State().WALBytes)) // each tenant with a cursor is charged for the same bytes
	l.reportDrop(ctx, l.deps.Egress.MakeRoom(ctx, held/dropShare, limit))
}

// reportDrop logs the error of a failed attempt to drop batches, unless ctx is done.
func (l *Limiter) reportDrop(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		l.deps.Logger.Error("cannot drop the oldest batches to make room in the log; the leader will retry", "err", err)
	}
}

// Compact runs on every node until ctx is done. Once a second it calls updateMargin, which adapts to the free disk
// space how much of the recent log is kept for deduplication at a switchover. When the disk is full and the retention
// floor has moved, it asks for a snapshot, after which the log can be cut. Without new entries, Raft would take no
// snapshot.
func (l *Limiter) Compact(ctx context.Context, updateMargin func()) error {
	var done uint64
	// A compaction runs in the background, and then the disk is checked. Each step gets one tick.
	var compacting, checking uint64
	for range periodic.Ticks(ctx, compactionInterval) {
		l.gate.compacted.Store(checking)
		checking = compacting
		compacting = l.deps.State.Applied()
		updateMargin()
		if l.deps.Storage.State().Full == "" {
			continue
		}
		if floor := l.deps.State.Floor(); floor > done {
			l.deps.Node.Compact()
			done = floor
		}
	}
	return nil
}

// Shares lists the tenants and groups that hold more than storage.max_share of the log while it is nearly full. Their writes are rejected,
// so that the others can go on.
type Shares struct {
	Tenants map[string]float64 // by tenant: the part of the log that it holds, from 0 to 1
	Groups  map[fsm.GroupID]float64
}

// findShares returns the groups and tenants whose writes to reject, because they hold more than the fraction share of a
// log with logBytes bytes. usage has the bytes of each group. A group that exceeds the share on its own does not count
// towards its tenant, so that the tenant's other groups can still write. The only group or tenant that uses the log is
// never listed.
func findShares(usage map[fsm.GroupID]uint64, logBytes, share float64) Shares {
	found := Shares{Tenants: map[string]float64{}, Groups: map[fsm.GroupID]float64{}}
	for id, bytes := range usage {
		part := float64(bytes) / logBytes
		if id.Name != "" && part > share && len(usage) > 1 { // an empty group name stands for entries of the whole tenant, see fsm.FSM.LogUsage
			found.Groups[id] = part
			part = 0
		}
		found.Tenants[id.Tenant] = min(found.Tenants[id.Tenant]+part, 1)
	}
	severalTenants := len(found.Tenants) > 1
	maps.DeleteFunc(found.Tenants, func(_ string, part float64) bool { return !severalTenants || part <= share })
	return found
}

// Check returns an error if writes of this group are rejected.
func (s Shares) Check(id fsm.GroupID) error {
	if part, over := s.Groups[id]; over {
		return fmt.Errorf("the log is nearly full, and group %q holds %.0f %% of it (storage.max_share)", id.Name, 100*part)
	}
	if part, over := s.Tenants[id.Tenant]; over {
		return fmt.Errorf("the log is nearly full, and tenant %q holds %.0f %% of it (storage.max_share)", id.Tenant, 100*part)
	}
	return nil
}

// dropOldest drops the oldest part of the log if that can give all full nodes room again. It stops at the lowest cursor
// of the destinations with `when_full: reject`, which must lose nothing. last describes the previous drop.
func (l *Limiter) dropOldest(ctx context.Context, members []cluster.NodeStatus, last *lastDrop, now time.Time) {
	if len(fullMembers(members)) == 0 {
		return
	}
	limit := uint64(math.MaxUint64)
	for _, d := range l.deps.State.Destinations() {
		d = d.WithoutReplay()
		if lowest, _ := d.LowestCursor(); !l.deps.Config().DropsOldest(d.Name) {
			limit = min(limit, lowest.Cursor)
		}
	}
	log := l.deps.Log.Info()
	if !wouldDropHelp(members, log.Bytes-l.deps.Log.BytesAfter(limit), last.applied) {
		return
	}
	if last.allowsNextDrop(log.FirstIndex, now) {
		l.makeRoom(ctx, limit)
		last.applied = l.deps.State.Applied()
	}
}

// wouldDropHelp reports whether dropping up to droppable bytes can end the shortage of all full nodes. Writes resume
// only then. The nodes must also have acted on the previous drop, at the index dropped, which may have been enough.
func wouldDropHelp(members []cluster.NodeStatus, droppable int64, dropped uint64) bool {
	return !slices.ContainsFunc(fullMembers(members), func(m cluster.NodeStatus) bool {
		room := m.Info.Room
		if room == nil {
			return false // it has not been polled yet
		}
		if health := m.Health(); !health.HasCaughtUp || !health.HasRoom {
			return true
		}
		return room.Shortfall > droppable || room.Compacted < dropped
	})
}

// dropPatience is how long dropOldest waits for a compaction to free the space of the last drop.
const dropPatience = 3 * compactionInterval

// lastDrop describes the last time that batches were dropped because the log was full.
type lastDrop struct {
	first   uint64 // first index of the log at that time
	at      time.Time
	applied uint64 // an index at which the drop was applied
}

// allowsNextDrop reports whether batches may be dropped again, and if so, records that as the last drop. first is the
// log's first index, which changes with a compaction. Dropped batches free space only when the log is compacted, so the
// next drop waits for that. A compaction needs a snapshot, which may come much later. So after dropPatience, batches
// are dropped again in any case.
func (d *lastDrop) allowsNextDrop(first uint64, now time.Time) bool {
	if first == d.first && now.Sub(d.at) < dropPatience {
		return false
	}
	d.first = first
	d.at = now
	return true
}

// restartMax is how long a voter may be down and still be expected back, as after a reboot.
const restartMax = 10 * time.Minute

// downtime tracks for how long a voter has been down. A shrunk disk cannot be ignored meanwhile, and causes no drops, so
// writes are rejected. That suits a restart, but with drop_oldest it must not last until a dead node is replaced.
type downtime struct{ since time.Time }

// apply returns the members as the rules for drops should see them. A shrunk disk that the cluster depends on counts as
// an ordinary full one if most voters are short of space, or after restartMax.
func (d *downtime) apply(members []cluster.NodeStatus, now time.Time) []cluster.NodeStatus {
	isDown := func(m cluster.NodeStatus) bool { return m.Voter && !m.Reachable }
	if d.since.IsZero() || !slices.ContainsFunc(members, isDown) {
		d.since = now
	}
	mayWait := now.Sub(d.since) < restartMax && cluster.HasMajorityRoom(members)
	if mayWait || SpareVoters(members) >= 0 {
		return members
	}
	members = slices.Clone(members)
	for i, m := range members {
		if m.Info.Room != nil {
			members[i].Info.Room = new(*m.Info.Room)
			members[i].Info.Room.HasShrunk = false
		}
	}
	return members
}
