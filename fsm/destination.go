package fsm

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// Operations of DestinationOp, beside OpForget.
const (
	OpRegister = "register"
	OpPause    = "pause"
	OpResume   = "resume"
)

// DestinationOp registers or changes a destination. Op is register, pause, resume or forget. To register a known name only sets its URL;
// the cursor stays.
type DestinationOp struct {
	Op   string `json:"op"`
	Name string `json:"name"`
	URL  string `json:"url,omitempty"` // the destination's URL without credentials
	Time int64  `json:"time"`
}

func (o *DestinationOp) encodeOrDecode(c *codec) {
	c.operation(&o.Op, OpRegister, OpPause, OpResume, OpForget)
	c.names(&o.Name)
	c.require(o.Name != "", "no destination")
	c.text("URL", &o.URL, URLBytesMax)
	c.ints(&o.Time)
}

// Destination is the state of one destination. Accepted = Delivered + Backlog.Samples + DeadLetter + the sum of Dropped.
type Destination struct {
	Name    string
	URL     string
	Cursor  uint64
	Paused  bool
	Tenants map[Lane]TenantCursor // the cursors of all lanes but the common one

	Accepted   uint64
	Delivered  uint64
	DeadLetter uint64
	Dropped    map[string]uint64 // dropped samples by reason
	Backlog    Backlog
	retrying   Backlog // the part of Backlog that consists of dead letters that are sent again

	// These fields need Level2.
	Replay   Replay
	Replayed uint64 // the part of Accepted that replays have put into the backlog again
	Holds    []Hold
	Unheld   uint64 // samples that were refused as too old, and whose hold has ended without a replay

	// Added is when the destination was registered, in Unix milliseconds. It is 0 if that was below Level9.
	Added int64

	// These fields need Level10. Their times are in Unix milliseconds.
	Entry         Entry
	AddedIndex    uint64 // the entry that registered it; 0 if that was below Level10
	changedAt     uint64 // the cursor when Entry or URL last changed
	TenantChanged int64  // when it got another tenant; 0 if it never has
	Unconfigured  int64  // since when the leader's configuration lacks it; 0 while it has it
}

func (d *Destination) encodeOrDecode(c *codec) {
	c.names(&d.Name)
	c.text("URL", &d.URL, URLBytesMax)
	c.uints(&d.Cursor, &d.Accepted, &d.Delivered, &d.DeadLetter)
	c.bool(&d.Paused)
	c.countsByName(&d.Dropped)
	d.Backlog.encodeOrDecode(c)
	codeMapByLane(c, &d.Tenants, (*TenantCursor).encodeOrDecode)
	if c.level2() {
		d.Replay.encodeOrDecode(c)
		c.uints(&d.Replayed, &d.Unheld)
		codeList(c, &d.Holds, (*Hold).encodeOrDecode)
	}
	if c.level9() {
		c.ints(&d.Added)
	}
	if c.level10() {
		d.Entry.encodeOrDecode(c)
		c.uints(&d.AddedIndex, &d.changedAt)
		c.ints(&d.TenantChanged, &d.Unconfigured)
	}
	c.require(d.Balanced() && d.countLanes() <= lanesMax(c.level) && d.Replay.To <= d.Cursor, "destination contradicts itself")
	for lane, t := range d.Tenants {
		isBehind := t.Cursor < d.EndOf(lane) && d.EndOf(lane) <= d.Cursor
		c.require(t.Backlog.Entries > 0 && (isBehind || lane == LateLane), "tenant's cursor contradicts its destination")
	}
}

// Balanced says whether Accepted is the sum of the samples that were delivered, wait, are dead letters or were dropped.
func (d *Destination) Balanced() bool {
	sum, _ := sumCounts(d.Dropped, d.Delivered, d.Backlog.Samples, d.DeadLetter)
	return d.Accepted == sum
}

// clone returns a copy of the destination. Later changes of the state do not change the copy.
func (d *Destination) clone() Destination {
	c := *d
	c.Dropped, c.Tenants = cloneMap(d.Dropped), cloneMap(d.Tenants)
	c.Replay.Except, c.Replay.Dropped, c.Holds = maps.Clone(d.Replay.Except), maps.Clone(d.Replay.Dropped), slices.Clone(d.Holds)
	return c
}

// Backlog counts the data that a destination does not have yet: accepted batches above its cursor, and dead letters that are being retried.
// Bytes is the size of their compressed bodies.
type Backlog struct {
	Entries uint64 `json:"entries"`
	Samples uint64 `json:"samples"`
	Bytes   uint64 `json:"bytes"`
}

func (b *Backlog) encodeOrDecode(c *codec) { c.uints(&b.Entries, &b.Samples, &b.Bytes) }

// minus returns b without part. fits is false if part is larger than b.
func (b Backlog) minus(part Backlog) (rest Backlog, fits bool) {
	return Backlog{b.Entries - part.Entries, b.Samples - part.Samples, b.Bytes - part.Bytes},
		part.Entries <= b.Entries && part.Samples <= b.Samples && part.Bytes <= b.Bytes
}

// Plus returns the sum of b and o.
func (b Backlog) Plus(o Backlog) Backlog {
	return Backlog{b.Entries + o.Entries, b.Samples + o.Samples, b.Bytes + o.Bytes}
}

func (o *DestinationOp) applyTo(s *state, index uint64) error {
	d := s.destinations[o.Name]
	switch {
	case o.Op == OpRegister && d != nil:
		s.setURL(d, o.URL)
	case o.Op == OpRegister && len(s.destinations) >= DestinationsMax:
		return fmt.Errorf("register destination %q: %w: %d destinations", o.Name, ErrLimit, DestinationsMax)
	case o.Op == OpRegister:
		s.addDestination(o.Name, index, o.Time).URL = o.URL
		s.forgetBelowFloor()
	case d == nil:
		return fmt.Errorf("%s: %w", o.Op, s.unknownDestination(o.Name))
	case o.Op == OpForget:
		s.forgetDestination(d)
	default:
		d.Paused = o.Op == OpPause
	}
	return nil
}

// addDestination adds a destination that gets all batches after an index.
func (s *state) addDestination(name string, index uint64, now int64) *Destination {
	d := &Destination{Name: name, Cursor: index}
	if s.featureLevel >= Level9 {
		d.Added = now
	}
	if s.featureLevel >= Level10 {
		d.AddedIndex = index
	}
	s.destinations[name] = d
	return d
}

func (s *state) setURL(d *Destination, url string) {
	if d.URL != url { // what was proven of a trial's storage says nothing about the next one
		delete(s.verifications, d.Name)
		delete(s.proofs, d.Name)
	}
	d.URL = url
}

// forgetDestination removes a destination with its backlog, its counters and its dead letters.
func (s *state) forgetDestination(d *Destination) {
	if len(s.destinations) == 1 {
		s.parked = d.Cursor
	}
	delete(s.destinations, d.Name)
	s.changes.edit(d.Name, func(c *Change) { c.Destination = "" })
	delete(s.histories, d.Name)
	delete(s.proofs, d.Name)
	delete(s.verifications, d.Name)
	s.destinationAttempts = slices.DeleteFunc(s.destinationAttempts, func(a DestinationAttempts) bool { return a.Destination == d.Name })
	for _, l := range s.deadLetters {
		if l.Destination == d.Name {
			s.removeLetter(l)
		}
	}
	s.forgetBelowFloor()
}

func (s *state) unknownDestination(name string) error {
	return errUnknownName(fmt.Sprintf("destination %q", name), slices.Collect(maps.Keys(s.destinations)))
}

func (s *state) sortedDestinations() []*Destination {
	return slices.SortedFunc(maps.Values(s.destinations), func(a, b *Destination) int { return strings.Compare(a.Name, b.Name) })
}

// lowestCursor returns the lowest cursor of all destinations and tenants. Without a destination it returns s.parked.
func (s *state) lowestCursor() uint64 {
	if len(s.destinations) == 0 {
		return s.parked
	}
	lowest := uint64(math.MaxUint64)
	for _, d := range s.destinations {
		own, _ := d.LowestCursor()
		lowest = min(lowest, own.Cursor)
	}
	return lowest
}

// lowestLiveCursor is lowestCursor without the cursors of replays.
func (s *state) lowestLiveCursor() uint64 {
	if len(s.destinations) == 0 {
		return s.parked
	}
	lowest := uint64(math.MaxUint64)
	for _, d := range s.destinations {
		lowest = min(lowest, d.Cursor)
		for lane, t := range d.Tenants {
			if lane != ReplayLane {
				lowest = min(lowest, t.Cursor)
			}
		}
	}
	return lowest
}
