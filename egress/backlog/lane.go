package backlog

import (
	"maps"
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// Lane is a lane of one destination. It need not have a cursor in the state.
//
// Lanes are comparable. The zero value carries every batch except the late ones, and is used to read the whole log.
type Lane struct {
	Destination string
	fsm.Lane
}

// CommonLane returns the lane of a destination's main cursor, which delivers the live samples.
func CommonLane(destination string) Lane { return Lane{Destination: destination} }

// TenantLane returns the isolated lane of a tenant.
func TenantLane(destination, tenant string) Lane { return Lane{destination, fsm.TenantLane(tenant)} }

// GroupLane returns the isolated lane of a group.
func GroupLane(destination string, id fsm.GroupID) Lane { return Lane{destination, fsm.GroupLane(id)} }

// ReplayLane returns the lane of a destination's replay.
func ReplayLane(destination string) Lane { return Lane{destination, fsm.ReplayLane} }

// LateLane returns the lane of a destination's late batches.
func LateLane(destination string) Lane { return Lane{destination, fsm.LateLane} }

// Lanes lists the lanes of a destination: the common one first, and overtaken parts in the order of the log.
func Lanes(d *fsm.Destination) []Lane {
	list := []Lane{CommonLane(d.Name)}
	for _, lane := range slices.SortedFunc(maps.Keys(d.Tenants), fsm.Lane.Compare) {
		list = append(list, Lane{d.Name, lane})
	}
	return list
}

// Lowest returns the lane that is furthest behind, and its cursor.
func Lowest(d *fsm.Destination) (_ Lane, at uint64) {
	lowest, lane := d.LowestCursor()
	return Lane{d.Name, lane}, lowest.Cursor
}

// IsBehindLive reports whether the storage gets newer samples of the same series while the lane is delivered.
func (l Lane) IsBehindLive() bool { return !l.IsCommon() && !l.IsIsolated() }

// Position returns the lane's cursor and the index up to which it may currently advance.
func (l Lane) Position(state *fsm.FSM) (at, end uint64, exists bool) {
	return state.Position(l.Destination, l.Lane)
}

// IsAwaitedBy reports whether much newer samples of a group must wait for the lane. They must if both write to the same
// database, which would otherwise refuse the lane's backlog as too old. isOneDatabase is true if the destination does
// not separate tenants.
func (l Lane) IsAwaitedBy(id fsm.GroupID, isOneDatabase bool) bool {
	switch l.Purpose {
	case fsm.OfOvertaken:
		return true
	case fsm.OfTenant:
		return isOneDatabase
	case fsm.OfGroup:
		isSibling := id.Tenant == l.Group.Tenant && id != l.Group
		return isOneDatabase || isSibling
	default: // replays and late batches are older than what the storage has anyway
		return false
	}
}

// Replay returns the description of the running replay if this is a replay's lane: its range, and the batches that it
// omits. For any other lane it returns the zero value, which omits no batch.
func (l Lane) Replay(state *fsm.FSM) fsm.Replay {
	if l.Purpose != fsm.OfReplay {
		return fsm.Replay{}
	}
	dest, _ := state.Destination(l.Destination)
	return dest.Replay
}
