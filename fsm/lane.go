package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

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

// OvertakenMax bounds the overtaken parts of one destination's backlog.
const OvertakenMax = 16

// overtakenPrefix starts the lane key of an overtaken part. The part's last index follows, zero-padded so that the keys
// sort in log order.
const overtakenPrefix = "\x01overtaken "

// OvertakenLane returns the key in Destination.Tenants for the cursor of an overtaken backlog: one that is postponed so
// that new samples are delivered first. to is the last index of that backlog.
func OvertakenLane(to uint64) string { return fmt.Sprintf("%s%020d", overtakenPrefix, to) }

// ParseOvertakenLane reports whether key names the cursor of a backlog that is postponed so that new samples are
// delivered first. If so, to is the last index of that backlog. It is the inverse of OvertakenLane.
func ParseOvertakenLane(key string) (to uint64, isOvertaken bool) {
	digits, isOvertaken := strings.CutPrefix(key, overtakenPrefix)
	if isOvertaken {
		to, _ = strconv.ParseUint(digits, 10, 64)
	}
	return to, isOvertaken
}

// Overtake lets new samples be delivered before a backlog. The destination's cursor jumps from From to the entry before
// this command, and a new lane delivers the skipped batches. They stay in the backlog, and no counter changes. It needs
// Level3.
type Overtake struct {
	Destination string `json:"destination"`
	From        uint64 `json:"from"`
	Time        int64  `json:"time"`
}

func (o *Overtake) encodeOrDecode(c *codec) {
	c.names(&o.Destination)
	c.require(o.Destination != "", "no destination")
	c.uints(&o.From)
	c.ints(&o.Time)
}

// applyTo moves the destination's main cursor to the end of the log, so that new samples are delivered first. The
// skipped backlog gets a cursor of its own (a lane) in d.Tenants. s.windows records which series of that backlog are
// already delivered, so these records move to the new cursor.
func (o *Overtake) applyTo(s *state, index uint64) error {
	d := s.destinations[o.Destination]
	if s.featureLevel < Level3 {
		return needsLevel("overtake", Level3)
	} else if d == nil {
		return fmt.Errorf("overtake: %w", s.unknownDestination(o.Destination))
	}
	own, _ := d.ownBacklog()
	switch parts := len(d.Overtaken()); {
	case o.From != d.Cursor || own.Entries == 0:
		return fmt.Errorf("overtake for %q from %d: %w: at %d", d.Name, o.From, ErrCursor, d.Cursor)
	case d.HasLanesInOrder(): // a tenant's lane would find batches that its backlog does not count
		return fmt.Errorf("overtake for %q: %w: a tenant, a group or a replay has a cursor", d.Name, ErrInUse)
	case parts >= OvertakenMax:
		return fmt.Errorf("overtake for %q: %w: %d overtaken parts", d.Name, ErrLimit, parts)
	}
	key := OvertakenLane(index - 1)
	d.Tenants = cloneMap(d.Tenants)
	d.Tenants[key], d.Cursor = TenantCursor{o.From, own}, index-1
	for i := range s.windows {
		if w := &s.windows[i]; w.Destination == d.Name && !w.Apart {
			w.Apart, w.Lane = true, key
		}
	}
	return nil
}

// OvertakenPart is a part of a backlog that newer samples have overtaken: the batches above Cursor, up to To.
type OvertakenPart struct {
	TenantCursor
	Lane string
	To   uint64
}

// Overtaken returns the parts of the backlog that the main cursor has jumped over to deliver new samples first, and
// that are still to be delivered. The oldest is first.
func (d *Destination) Overtaken() (parts []OvertakenPart) {
	for _, key := range slices.Sorted(maps.Keys(d.Tenants)) {
		if to, isOvertaken := ParseOvertakenLane(key); isOvertaken {
			parts = append(parts, OvertakenPart{d.Tenants[key], key, to})
		}
	}
	return parts
}

// isOvertaken reports whether the main cursor has jumped over the entry at index to deliver new samples first, and the
// entry is still undelivered.
func (d *Destination) isOvertaken(index uint64) bool {
	return slices.ContainsFunc(d.Overtaken(), func(p OvertakenPart) bool { return p.Cursor < index && index <= p.To })
}
