package fsm

import "slices"

// Carries reports whether a group's batches, or its late ones, belong to the lane. The common lane carries all groups,
// because its cursor also passes the batches that it leaves to other lanes.
func (l Lane) Carries(id GroupID, isLate bool) bool {
	switch l.Purpose {
	case OfTenant:
		return !isLate && id.Tenant == l.Group.Tenant
	case OfGroup:
		return !isLate && id == l.Group
	case OfLate:
		return isLate
	case OfReplay:
		return true
	default:
		return !isLate
	}
}

// Debts tells which lanes of a destination still have to deliver a batch. It is valid until a cursor changes.
type Debts struct {
	d         *Destination
	overtaken []OvertakenPart
}

// Debts returns a view of the present cursors that serves a whole pass over the log.
func (d *Destination) Debts() Debts { return Debts{d, d.Overtaken()} }

// LanesOwing returns the lanes that still have to deliver the accepted batch at an index: at most one regular lane, and
// then the replay if it covers the batch. late is nil unless it is a late batch.
func (s Debts) LanesOwing(id GroupID, index uint64, late *LateBatch) []Lane {
	d, isLate := s.d, late != nil
	switch {
	case isLate && !late.IsFor(d.Name):
		return nil
	case !isLate && index > d.Cursor:
		return []Lane{{}}
	}
	return slices.DeleteFunc(append(s.lanesBehind(id), LateLane, ReplayLane), func(l Lane) bool {
		at, exists := d.Tenants[l]
		isAhead := exists && at.Cursor < index && (l == LateLane || index <= d.EndOf(l))
		return !isAhead || !l.Carries(id, isLate) || l == ReplayLane && !d.Replay.Carries(id, index, isLate)
	})
}

// HasPassed reports whether no lane but a replay still has to deliver a batch, which must not be a late one.
func (s Debts) HasPassed(id GroupID, index uint64) bool {
	owing := s.LanesOwing(id, index, nil)
	return len(owing) == 0 || owing[0] == ReplayLane
}

// MayOweBefore reports whether a batch of a group before an index may still wait behind the main cursor.
func (s Debts) MayOweBefore(id GroupID, index uint64) bool {
	return slices.ContainsFunc(s.lanesBehind(id), func(l Lane) bool { return s.d.Tenants[l].Cursor < index })
}

// lanesBehind returns the lanes to which the main cursor may have left batches of a group.
func (s Debts) lanesBehind(id GroupID) (list []Lane) {
	if l := s.d.LaneOf(id); l.IsIsolated() {
		list = append(list, l)
	}
	for _, part := range s.overtaken {
		list = append(list, part.Lane)
	}
	return list
}
