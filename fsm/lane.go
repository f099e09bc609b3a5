package fsm

import "strings"

// A lane is a subset of a destination's samples that can have its own cursor: a tenant or, from Level2 on, a single
// group. Its key is used in Destination.Tenants and in CursorMove. A tenant's key is its name. The leader ensures that
// a tenant and one of its groups never have a cursor at the same time.

// laneSeparator separates tenant and group in a group's key. A tenant name is an HTTP header value, so it cannot
// contain this byte.
const laneSeparator = "\x00"

// ReplayLane is the key of a replay's cursor, see replay.go. It cannot collide with a tenant, because tenant names
// contain no control characters.
const ReplayLane = "\x01replay"

// limitOfLane returns the highest index that a lane's cursor may reach.
func (d *Destination) limitOfLane(key string) uint64 {
	if key == ReplayLane {
		return d.Replay.To
	}
	if to, isOvertaken := ParseOvertakenLane(key); isOvertaken {
		return to
	}
	return d.Cursor
}

// lanesMax returns how many tenants and groups may have a cursor of their own at one destination.
func lanesMax(featureLevel uint64) int {
	if featureLevel < Level4 {
		return TenantsMax
	}
	return GroupsMax
}

// countLanes returns how many tenants and groups have a cursor of their own.
func (d *Destination) countLanes() (n int) {
	for key := range d.Tenants {
		if !CarriesAllGroups(key) {
			n++
		}
	}
	return n
}

// CarriesAllGroups reports whether a lane belongs to a replay, to late batches or to an overtaken part, rather than to
// one tenant or group.
func CarriesAllGroups(key string) bool {
	return key == ReplayLane || key == LateLane || strings.HasPrefix(key, overtakenPrefix)
}

// GroupLane returns the key of a group's lane. fits is false if the names are too long for a key.
func GroupLane(id GroupID) (key string, fits bool) {
	key = id.Tenant + laneSeparator + id.Name
	return key, len(key) <= NameBytesMax
}

// ParseLane returns the tenant of a lane, and its group if it is the lane of a single group.
func ParseLane(key string) (id GroupID, isGroup bool) {
	id.Tenant, id.Name, isGroup = strings.Cut(key, laneSeparator)
	return id, isGroup
}

// LaneOf returns the key of the lane that delivers a group's samples. apart is false if neither the group nor its
// tenant has a lane, so that the destination's main cursor delivers them.
func (d *Destination) LaneOf(id GroupID) (key string, apart bool) {
	if _, apart = d.Tenants[id.Tenant]; apart || len(d.Tenants) == 0 {
		return id.Tenant, apart
	}
	key, _ = GroupLane(id)
	_, apart = d.Tenants[key]
	return key, apart
}

// cursorOfGroup returns the position of the cursor that delivers a group's samples.
func (d *Destination) cursorOfGroup(id GroupID) uint64 {
	key, _ := d.LaneOf(id)
	return d.CursorOf(key)
}
