package fsm

import (
	"cmp"
	"maps"
	"slices"
)

const (
	usageBytesMin  = 16 << 20 // smallest size of a finished period, in bytes of batches
	usagePrecision = 128      // a finished period has at least the log's bytes divided by this number
	usageGroupsMax = 64       // number of groups that a finished period remembers: the groups with most bytes
)

// usage counts how many bytes of the log belong to each group. It divides the log into periods, and forgets a period when the lowest cursor
// has passed it.
type usage struct {
	bytes   uint64        // size of the batches in all periods
	periods []usagePeriod // the periods of the log, the oldest first
}

type usagePeriod struct {
	last   uint64 // index of the last batch in the period
	bytes  uint64 // size of all batches in the period
	groups map[GroupID]uint64
}

func (p *usagePeriod) encodeOrDecode(c *codec) {
	c.uints(&p.last, &p.bytes)
	codeMap(c, &p.groups, GroupID.Compare, (*GroupID).encodeOrDecode, codeCount)
	c.require(len(p.groups) > 0, "a period has no groups")
}

func (u *usage) encodeOrDecode(c *codec) {
	codeList(c, &u.periods, (*usagePeriod).encodeOrDecode)
	c.require(slices.IsSortedFunc(u.periods, func(a, b usagePeriod) int { return cmp.Compare(a.last, b.last) }), "periods are out of order")
	if c.reading {
		for i := range u.periods {
			u.bytes += u.periods[i].bytes
		}
	}
}

// addBatch counts the size of an accepted batch for its group.
func (u *usage) addBatch(index uint64, id GroupID, bytes uint64) {
	n := len(u.periods)
	if n == 0 || u.periods[n-1].bytes >= max(usageBytesMin, u.bytes/usagePrecision) {
		groups := 1
		if n > 0 {
			u.periods[n-1].keepLargestGroups()
			groups = len(u.periods[n-1].groups)
		}
		u.periods = append(u.periods, usagePeriod{groups: make(map[GroupID]uint64, groups)})
		n++
	}
	p := &u.periods[n-1]
	p.last = index
	p.groups[id] += bytes
	p.bytes += bytes
	u.bytes += bytes
}

// keepLargestGroups forgets the small groups of a period. Their bytes are added up for each tenant, under an empty group name. If too many
// tenants are left, it forgets the small tenants as well.
func (p *usagePeriod) keepLargestGroups() {
	for _, merge := range []bool{true, false} {
		if len(p.groups) <= usageGroupsMax {
			return
		}
		ids := slices.SortedFunc(maps.Keys(p.groups), func(a, b GroupID) int {
			return cmp.Or(cmp.Compare(p.groups[b], p.groups[a]), a.Compare(b))
		})
		for _, id := range ids[usageGroupsMax:] {
			bytes := p.groups[id]
			delete(p.groups, id)
			if merge {
				p.groups[GroupID{Tenant: id.Tenant}] += bytes
			}
		}
	}
}

// forgetUpTo forgets the periods that end at or below an index.
func (u *usage) forgetUpTo(index uint64) {
	n := 0
	for n < len(u.periods) && u.periods[n].last <= index {
		u.bytes -= u.periods[n].bytes
		n++
	}
	u.periods = slices.Delete(u.periods, 0, n)
}

// LogUsage returns how many bytes of the log each group holds, to about a hundredth. A group holds its batches until every destination has
// them. Small groups of a tenant may be added up under an empty name.
//
// A tenant with a cursor of its own holds all batches above that cursor, also delivered batches of other tenants. The reason is that the
// log can only be cut at its beginning. These bytes count for the tenant, under an empty group name. The same holds
// for a group with a cursor of its own, under its name.
func (f *FSM) LogUsage() map[GroupID]uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	lowest, behind := f.state.applied, make(map[Lane]uint64) // lowest cursor of all destinations, and lowest own cursor of each tenant
	for _, d := range f.state.destinations {
		lowest = min(lowest, d.Cursor)
		for lane, t := range d.Tenants {
			if lane.Purpose == OfOvertaken || lane == LateLane {
				lowest = min(lowest, t.Cursor)
			} else if cursor, known := behind[lane]; lane.IsIsolated() && (!known || t.Cursor < cursor) {
				behind[lane] = t.Cursor
			}
		}
	}
	usage := make(map[GroupID]uint64)
	for i := range f.state.usage.periods {
		p := &f.state.usage.periods[i]
		if p.last > lowest {
			for id, bytes := range p.groups {
				usage[id] += bytes
			}
			continue
		}
		for lane, cursor := range behind {
			if cursor < p.last {
				usage[lane.Group] += p.bytes
			}
		}
	}
	return usage
}
