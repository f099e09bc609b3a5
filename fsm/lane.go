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

// limitOfLane returns the highest log index that the cursor with this key may reach. A lane is a cursor besides the
// destination's main one. The cursor of a replay, or of a backlog that was postponed to send new samples first
// (overtaken), stops at a fixed index. The cursor of a tenant or group must not pass the main cursor.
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

// countLanes returns how many tenants and groups have a cursor of their own, for the limit of lanesMax. Despite its
// name, d.Tenants also has cursors that serve all groups, such as a replay's. These do not count.
func (d *Destination) countLanes() (n int) {
	for key := range d.Tenants {
		if !carriesAllGroups(key) {
			n++
		}
	}
	return n
}

// carriesAllGroups reports whether the extra cursor with this key in Destination.Tenants delivers samples of any group,
// rather than of one tenant or group. Three kinds do: a replay's cursor, the cursor for old samples that arrive after
// newer ones (LateLane), and the cursor for a backlog that was postponed to send new samples first.
func carriesAllGroups(key string) bool {
	return key == ReplayLane || key == LateLane || strings.HasPrefix(key, overtakenPrefix)
}

// GroupLane returns the key in Destination.Tenants for a group's lane: a separate cursor, which lets the group fall
// behind without delaying the others. fits is false if the names are too long for a key.
func GroupLane(id GroupID) (key string, fits bool) {
	key = id.Tenant + laneSeparator + id.Name
	return key, len(key) <= NameBytesMax
}

// ParseLane takes the key of a tenant's or group's own cursor (a lane), and returns the tenant. If the lane belongs to
// a single group, it also returns that group's name.
func ParseLane(key string) (id GroupID, isGroup bool) {
	id.Tenant, id.Name, isGroup = strings.Cut(key, laneSeparator)
	return id, isGroup
}

// LaneOf returns the key of the lane that delivers a group's samples. A lane is a separate cursor for a tenant or group
// that has fallen behind. apart is false if neither the group nor its tenant has a lane, so that the destination's main
// cursor delivers the samples.
func (d *Destination) LaneOf(id GroupID) (key string, apart bool) {
	if _, apart = d.Tenants[id.Tenant]; apart || len(d.Tenants) == 0 {
		return id.Tenant, apart
	}
	key, _ = GroupLane(id)
	_, apart = d.Tenants[key]
	return key, apart
}

// cursorOfGroup returns the log index up to which a group's samples are delivered. If the group or its tenant has
// fallen behind and has a cursor of its own, that cursor counts. Otherwise the destination's main cursor does.
func (d *Destination) cursorOfGroup(id GroupID) uint64 {
	key, _ := d.LaneOf(id)
	return d.CursorOf(key)
}
