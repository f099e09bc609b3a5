package fsm

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// Entries and snapshots store a lane as a key. A tenant's key is its name, which may be empty and has no control
// characters. The common lane has no key, so a command that can name it also stores a flag.
const (
	groupSeparator  = "\x00"
	lateKey         = "\x01late"
	overtakenPrefix = "\x01overtaken "
	replayKey       = "\x01replay"
)

// StoredKey returns the stored form of the lane, for `wal dump` and for error messages.
func (l Lane) StoredKey() string {
	switch l.Purpose {
	case OfGroup:
		return l.Group.Tenant + groupSeparator + l.Group.Name
	case OfLate:
		return lateKey
	case OfOvertaken:
		return cmp.Or(l.oddKey, fmt.Sprintf("%s%020d", overtakenPrefix, l.To))
	case OfReplay:
		return replayKey
	default:
		return cmp.Or(l.oddKey, l.Group.Tenant)
	}
}

// parseLane is the inverse of Lane.StoredKey. isApart is false for the common lane.
func parseLane(key string, isApart bool) Lane {
	digits, isOvertaken := strings.CutPrefix(key, overtakenPrefix)
	tenant, group, isGroup := strings.Cut(key, groupSeparator)
	switch {
	case !isApart:
		return Lane{oddKey: key}
	case key == lateKey:
		return LateLane
	case key == replayKey:
		return ReplayLane
	case isOvertaken:
		to, _ := strconv.ParseUint(digits, 10, 64)
		if l := OvertakenLane(to); l.StoredKey() == key {
			return l
		}
		return Lane{Purpose: OfOvertaken, To: to, oddKey: key}
	case isGroup:
		return GroupLane(GroupID{Tenant: tenant, Name: group})
	}
	return TenantLane(key)
}

// Fits reports whether the lane's names are short enough to be stored.
func (l Lane) Fits() bool { return len(l.StoredKey()) <= NameBytesMax }

// MarshalText makes the stored keys the keys of JSON objects.
func (l Lane) MarshalText() ([]byte, error) { return []byte(l.StoredKey()), nil }

// codeKey reads or writes the key of a lane. codeRest then codes the fields up to the lane's flag, and the flag.
func (l *Lane) codeKey(c *codec, codeRest func(isApart *bool)) {
	key, isApart := l.StoredKey(), !l.IsCommon()
	c.names(&key)
	codeRest(&isApart)
	if c.reading {
		*l = parseLane(key, isApart)
	}
}

// codeMapByLane reads or writes a map whose keys are lanes besides the common one.
func codeMapByLane[V any](c *codec, m *map[Lane]V, codeValue func(*V, *codec)) {
	codeMap(c, m, Lane.Compare, func(l *Lane, c *codec) { l.codeKey(c, func(isApart *bool) { *isApart = true }) }, codeValue)
}
