package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// Purpose says why a lane exists.
type Purpose uint8

// The purposes of a lane, in the order of Lane.Compare.
const (
	Common      Purpose = iota // the destination's main cursor, which delivers the live samples
	OfTenant                   // a tenant that fails, or has a large backlog
	OfGroup                    // a group that fails; Level2
	OfLate                     // the late batches; only a replay carries them too
	OfOvertaken                // a part of the backlog that the main cursor has skipped, to send newer samples first
	OfReplay                   // batches that the destination gets again
)

// Lane identifies one cursor of a destination. Lanes are comparable, and the zero value is the common lane. The leader
// ensures that a tenant and one of its groups never have a cursor at the same time.
type Lane struct {
	Purpose Purpose
	Group   GroupID // set for OfGroup; for OfTenant, only the tenant is set
	To      uint64  // the last index of an overtaken part
	oddKey  string  // a stored key that the other fields do not reproduce; no leader writes one
}

// The cursor of LateLane is created at the first waiting late batch, so it may be ahead of the main cursor, which passes
// late batches without counting them.
var (
	LateLane   = Lane{Purpose: OfLate}
	ReplayLane = Lane{Purpose: OfReplay}
)

// TenantLane returns the isolated lane of a tenant.
func TenantLane(tenant string) Lane { return Lane{Purpose: OfTenant, Group: GroupID{Tenant: tenant}} }

// GroupLane returns the isolated lane of a group, which can get a cursor only if it Fits.
func GroupLane(id GroupID) Lane { return Lane{Purpose: OfGroup, Group: id} }

// OvertakenLane returns the lane of the overtaken part that ends at an index.
func OvertakenLane(to uint64) Lane { return Lane{Purpose: OfOvertaken, To: to} }

// IsCommon reports whether the lane is the destination's main cursor.
func (l Lane) IsCommon() bool { return l.Purpose == Common }

// IsIsolated reports whether the lane delivers a single tenant or group separately from the others.
func (l Lane) IsIsolated() bool { return l.Purpose == OfTenant || l.Purpose == OfGroup }

// Compare puts the common lane first, and overtaken parts in the order of the log. Stored lists have this order.
func (l Lane) Compare(o Lane) int {
	if l.oddKey != "" || o.oddKey != "" {
		return cmp.Compare(l.StoredKey(), o.StoredKey())
	}
	return cmp.Or(cmp.Compare(l.Group.Tenant, o.Group.Tenant), cmp.Compare(l.Purpose, o.Purpose),
		l.Group.Compare(o.Group), cmp.Compare(l.To, o.To))
}

// String describes the lane for logs.
func (l Lane) String() string {
	switch l.Purpose {
	case OfTenant:
		return "tenant " + l.Group.Tenant
	case OfGroup:
		return "group " + l.Group.Tenant + "/" + l.Group.Name
	case OfReplay:
		return "replay"
	case OfOvertaken:
		return "overtaken"
	case OfLate:
		return "late"
	default:
		return "common"
	}
}

// EndOf returns the highest index that a lane besides the common one may reach at present.
func (d *Destination) EndOf(l Lane) uint64 {
	switch l.Purpose {
	case OfReplay:
		return d.Replay.To
	case OfOvertaken:
		return l.To
	default:
		return d.Cursor
	}
}

// lanesMax returns how many tenants and groups may have a cursor of their own at one destination.
func lanesMax(featureLevel uint64) int {
	if featureLevel < Level4 {
		return TenantsMax
	}
	return GroupsMax
}

// countLanes returns how many tenants and groups have a cursor of their own, for the limit of lanesMax.
func (d *Destination) countLanes() (n int) {
	for l := range d.Tenants {
		if l.IsIsolated() {
			n++
		}
	}
	return n
}

// LaneOf returns the lane that delivers the new batches of a group. That is the isolated lane of its tenant or of the
// group itself, if there is one, and otherwise the common lane.
func (d *Destination) LaneOf(id GroupID) Lane {
	for _, l := range [...]Lane{TenantLane(id.Tenant), GroupLane(id)} {
		if _, exists := d.Tenants[l]; exists {
			return l
		}
	}
	return Lane{}
}

// OvertakenMax bounds the overtaken parts of one destination's backlog.
const OvertakenMax = 16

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
	lane := OvertakenLane(index - 1)
	d.Tenants = cloneMap(d.Tenants)
	d.Tenants[lane], d.Cursor = TenantCursor{o.From, own}, index-1
	for i := range s.windows {
		if w := &s.windows[i]; w.Destination == d.Name && w.Lane.IsCommon() {
			w.Lane = lane
		}
	}
	return nil
}

// OvertakenPart is a part of a backlog that newer samples have overtaken: the batches above Cursor, up to To.
type OvertakenPart struct {
	TenantCursor
	Lane
}

// Overtaken returns the parts of the backlog that the main cursor has jumped over to deliver new samples first, and
// that are still to be delivered. The oldest is first.
func (d *Destination) Overtaken() (parts []OvertakenPart) {
	for l, at := range d.Tenants {
		if l.Purpose == OfOvertaken {
			parts = append(parts, OvertakenPart{at, l})
		}
	}
	slices.SortFunc(parts, func(a, b OvertakenPart) int { return a.Compare(b.Lane) })
	return parts
}
