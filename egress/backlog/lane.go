package backlog

import (
	"maps"
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// Purpose says why a lane exists.
type Purpose uint8

// The purposes of a lane.
const (
	Common    Purpose = iota // the destination's main cursor, which delivers the live samples
	OfTenant                 // a tenant that fails, or has a large backlog
	OfGroup                  // a group that fails
	Replay                   // batches that the destination gets again
	Overtaken                // a part of the backlog that newest_first has skipped, to send newer samples first
	Late                     // the late batches; only a replay carries them too
)

// Lane identifies one cursor of a destination, and its purpose. It determines which batches the cursor delivers, where
// it ends, and which samples wait for it. Only this file knows the keys under which the state stores lanes.
//
// Lanes are comparable. The zero value carries every batch except the late ones, and is used to read the whole log.
type Lane struct {
	Destination string
	Purpose     Purpose
	Group       fsm.GroupID // set for OfGroup; for OfTenant, only the tenant is set
	key         string
}

// CommonLane returns the lane of a destination's main cursor, which delivers the live samples.
func CommonLane(destination string) Lane { return Lane{Destination: destination} }

// TenantLane returns the isolated lane of a tenant. It only names the lane, which need not exist in the state.
func TenantLane(destination, tenant string) Lane {
	return Lane{Destination: destination, Purpose: OfTenant, Group: fsm.GroupID{Tenant: tenant}, key: tenant}
}

// GroupLane returns the isolated lane of a group. It only names the lane, which need not exist in the state. fits is
// false if the state cannot store the lane's key, so that the group cannot get a lane.
func GroupLane(destination string, id fsm.GroupID) (lane Lane, fits bool) {
	key, fits := fsm.GroupLane(id)
	return Lane{Destination: destination, Purpose: OfGroup, Group: id, key: key}, fits
}

// ReplayLane returns the lane of a destination's replay, which need not be running.
func ReplayLane(destination string) Lane {
	return Lane{Destination: destination, Purpose: Replay, key: fsm.ReplayLane}
}

// LateLane returns the lane of a destination's late batches, which need not have a cursor.
func LateLane(destination string) Lane {
	return Lane{Destination: destination, Purpose: Late, key: fsm.LateLane}
}

// StoredLane returns the lane for a key of fsm.Destination.Tenants.
func StoredLane(destination, key string) Lane {
	if key == fsm.ReplayLane {
		return ReplayLane(destination)
	}
	if key == fsm.LateLane {
		return LateLane(destination)
	}
	if _, isOvertaken := fsm.ParseOvertakenLane(key); isOvertaken {
		return Lane{Destination: destination, Purpose: Overtaken, key: key}
	}
	id, isGroup := fsm.ParseLane(key)
	if !isGroup {
		return TenantLane(destination, id.Tenant)
	}
	return Lane{Destination: destination, Purpose: OfGroup, Group: id, key: key}
}

// Lanes lists the lanes of a destination: the common one first, and overtaken parts in the order of the log.
func Lanes(d *fsm.Destination) []Lane {
	list := []Lane{CommonLane(d.Name)}
	for _, key := range slices.Sorted(maps.Keys(d.Tenants)) {
		list = append(list, StoredLane(d.Name, key))
	}
	return list
}

// LaneOf returns the lane that delivers the new batches of a group. That is the isolated lane of its tenant or of the
// group itself, if there is one, and otherwise the common lane.
func LaneOf(d *fsm.Destination, id fsm.GroupID) Lane {
	if key, isApart := d.LaneOf(id); isApart {
		return StoredLane(d.Name, key)
	}
	return CommonLane(d.Name)
}

// Lowest returns the lane that is furthest behind, and its cursor.
func Lowest(d *fsm.Destination) (lane Lane, at uint64) {
	lowest, key, isApart := d.LowestCursor()
	if isApart {
		return StoredLane(d.Name, key), lowest.Cursor
	}
	return CommonLane(d.Name), lowest.Cursor
}

// Key returns the name of the lane in commands and in the state. The common lane has none.
func (l Lane) Key() string { return l.key }

// IsCommon reports whether the lane is the destination's main cursor.
func (l Lane) IsCommon() bool { return l.Purpose == Common }

// IsIsolated reports whether the lane delivers a single tenant or group separately from the others.
func (l Lane) IsIsolated() bool { return l.Purpose == OfTenant || l.Purpose == OfGroup }

// IsBehindLive reports whether the storage gets newer samples of the same series while the lane is delivered.
func (l Lane) IsBehindLive() bool {
	return l.Purpose == Replay || l.Purpose == Overtaken || l.Purpose == Late
}

// Carries reports whether the batches of a group belong to the lane. The common lane carries all groups, because its
// cursor also passes the batches that it leaves to other lanes.
func (l Lane) Carries(id fsm.GroupID) bool {
	switch l.Purpose {
	case OfTenant:
		return id.Tenant == l.Group.Tenant
	case OfGroup:
		return id == l.Group
	case Late:
		return false
	default:
		return true
	}
}

// Position returns the lane's cursor and the index up to which it may currently advance. The common lane may advance to
// the end of the log, an isolated or late lane to the common cursor, and the other lanes to a fixed index.
func (l Lane) Position(state *fsm.FSM) (at, end uint64, exists bool) {
	limit, own, isKnown, hasOwn := state.Cursors(l.Destination, l.key)
	if l.IsCommon() {
		return limit, state.Applied(), isKnown
	}
	return own, limit, hasOwn
}

// IsAwaitedBy reports whether much newer samples of a group must wait for the lane. They must if both write to the same
// database, which would otherwise refuse the lane's backlog as too old. isOneDatabase is true if the destination does
// not separate tenants.
func (l Lane) IsAwaitedBy(id fsm.GroupID, isOneDatabase bool) bool {
	switch l.Purpose {
	case Overtaken:
		return true
	case OfTenant:
		return isOneDatabase
	case OfGroup:
		isSibling := id.Tenant == l.Group.Tenant && id != l.Group
		return isOneDatabase || isSibling
	default: // replays and late batches are older than what the storage has anyway
		return false
	}
}

// Replay returns the description of the running replay if this is a replay's lane: its range, and the batches that it
// omits. For any other lane it returns the zero value, which omits no batch.
func (l Lane) Replay(state *fsm.FSM) fsm.Replay {
	if l.Purpose != Replay {
		return fsm.Replay{}
	}
	dest, _ := state.Destination(l.Destination)
	return dest.Replay
}

// String describes the lane for logs.
func (l Lane) String() string {
	switch l.Purpose {
	case OfTenant:
		return "tenant " + l.Group.Tenant
	case OfGroup:
		return "group " + l.Group.Tenant + "/" + l.Group.Name
	case Replay:
		return "replay"
	case Overtaken:
		return "overtaken"
	case Late:
		return "late"
	default:
		return "common"
	}
}

// Debts tells which lanes of a destination still have to deliver a batch, so that one pass over the log serves all
// lanes.
type Debts struct {
	dest  *fsm.Destination
	parts []fsm.OvertakenPart
}

// NewDebts returns a view of a destination's present cursors that tells which of its lanes still have to deliver a
// batch.
func NewDebts(d *fsm.Destination) Debts { return Debts{d, d.Overtaken()} }

// LanesOwing returns the lanes that still have to deliver an accepted batch: at most one regular lane, plus the replay
// if it covers the batch.
func (s Debts) LanesOwing(b *Batch) (list []Lane) {
	d := s.dest
	if b.Late != nil {
		return lanesOwingLate(d, b)
	}
	if b.Index > d.Cursor {
		return []Lane{CommonLane(d.Name)}
	}
	if lane := LaneOf(d, b.Group); lane.IsIsolated() && b.Index > d.Tenants[lane.Key()].Cursor {
		list = append(list, lane)
	}
	for _, part := range s.parts {
		if part.Cursor < b.Index && b.Index <= part.To {
			list = append(list, StoredLane(d.Name, part.Lane))
		}
	}
	replay, isRunning := d.ReplayCursor()
	isAhead := isRunning && replay.Cursor < b.Index && b.Index <= d.Replay.To
	if isAhead && d.Replay.Carries(b.Group, b.Index) {
		list = append(list, ReplayLane(d.Name))
	}
	return list
}
