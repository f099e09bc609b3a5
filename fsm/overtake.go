package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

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
