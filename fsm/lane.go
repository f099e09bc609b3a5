package fsm

import "strings"

// A lane is a part of a destination's samples that can have a cursor of its own: a tenant, or from Level2 on a single
// group. Its key stands in Destination.Tenants and in CursorMove. The key of a tenant is its name. A tenant and one of
// its groups never have a cursor at the same time; the leader sees to that.

// laneSeparator stands between tenant and group in the key of a group. The name of a tenant is the value of an HTTP
// header, so it cannot have this byte.
const laneSeparator = "\x00"

// ReplayLane is the key of a replay's cursor, see replay.go. No name of a tenant has a control character.
const ReplayLane = "\x01replay"

// limitOfLane returns the index up to which the cursor of a lane may go.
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

// CarriesAllGroups says whether a lane is that of a replay, of late batches, or of an overtaken part.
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

// LaneOf returns the key of the cursor that delivers a group's samples. apart is false if that is the destination's.
func (d *Destination) LaneOf(id GroupID) (key string, apart bool) {
	if _, apart = d.Tenants[id.Tenant]; apart || len(d.Tenants) == 0 {
		return id.Tenant, apart
	}
	key, _ = GroupLane(id)
	_, apart = d.Tenants[key]
	return key, apart
}

// cursorOfGroup returns how far the destination has got with a group.
func (d *Destination) cursorOfGroup(id GroupID) uint64 {
	key, _ := d.LaneOf(id)
	return d.CursorOf(key)
}
