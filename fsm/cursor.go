package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
)

// CursorMove moves the cursor of a destination from From to To. It fails if the cursor is not at From. So a leader that does not know the
// outcome of the command can propose it again.
type CursorMove struct {
	Destination string `json:"destination"`
	From        uint64 `json:"from"`
	To          uint64 `json:"to"`
	// Apart says that the command moves the cursor of Tenant alone, see TenantCursor.
	Apart  bool   `json:"apart,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	// Deferred counts, by tenant, the batches that the destination's cursor passes without their delivery. They stay in the backlog, for
	// the tenant's own cursor.
	Deferred map[string]Backlog `json:"deferred,omitempty"`
	// Entries, Samples and Bytes count the accepted batches above From, up to To, that leave the backlog. Deferred batches are not among
	// them.
	Entries uint64 `json:"entries,omitempty"`
	Samples uint64 `json:"samples,omitempty"`
	Bytes   uint64 `json:"bytes,omitempty"`
	// Delivered, DeadLetter and Dropped count the outcomes of the samples that leave the backlog. Together they equal Samples.
	Delivered  uint64            `json:"delivered,omitempty"`
	DeadLetter uint64            `json:"dead_letter,omitempty"`
	Dropped    map[string]uint64 `json:"dropped,omitempty"` // dropped samples by reason
	Time       int64             `json:"time"`
}

func (c *CursorMove) encodeOrDecode(f *codec) {
	f.names(&c.Destination, &c.Tenant)
	f.require(c.Destination != "", "no destination")
	f.uints(&c.From, &c.To, &c.Entries, &c.Samples, &c.Bytes, &c.Delivered, &c.DeadLetter)
	f.bool(&c.Apart)
	codeMapByName(f, &c.Deferred, (*Backlog).encodeOrDecode)
	f.countsByReason(&c.Dropped)
	f.ints(&c.Time)
}

// TenantCursor says how far a destination has got with one tenant, which it refuses or limits while it takes other tenants. Backlog counts
// the tenant's accepted batches between this cursor and the destination's cursor. It is a part of the destination's backlog.
type TenantCursor struct {
	Cursor  uint64
	Backlog Backlog
}

func (t *TenantCursor) encodeOrDecode(c *codec) {
	c.uints(&t.Cursor)
	t.Backlog.encodeOrDecode(c)
}

// CursorOf returns the tenant's own cursor at this destination, or the destination's cursor if the tenant has none.
func (d *Destination) CursorOf(tenant string) uint64 {
	if t, apart := d.Tenants[tenant]; apart {
		return t.Cursor
	}
	return d.Cursor
}

// LowestCursor returns the cursor that holds most of the log for this destination, with its backlog. ofTenant says whether it is the own
// cursor of the returned tenant.
func (d *Destination) LowestCursor() (lowest TenantCursor, tenant string, ofTenant bool) {
	lowest = TenantCursor{d.Cursor, d.Backlog}
	for name, own := range d.Tenants {
		if own.Cursor < lowest.Cursor || own.Cursor == lowest.Cursor && name < tenant {
			lowest, tenant, ofTenant = own, name, true
		}
	}
	return lowest, tenant, ofTenant
}

func (c *CursorMove) applyTo(s *state, index uint64) error {
	d := s.destinations[c.Destination]
	if d == nil {
		return fmt.Errorf("cursor: %w", s.unknownDestination(c.Destination))
	}
	moved := d.clone() // a copy, so that a command with an error changes nothing
	dropped := c.Dropped
	if s.featureLevel >= Level5 {
		dropped, c = c.foldOutdated()
	}
	if s.featureLevel >= Level2 {
		dropped = foldAgeLimit(dropped)
	}
	err := moved.moveCursor(c, index-1, lanesMax(s.featureLevel))
	if err == nil {
		err = moved.countOutcomes(c, dropped)
	}
	if err != nil {
		return fmt.Errorf("cursor of %q from %d to %d: %w", c.Destination, c.From, c.To, err)
	}
	*d = moved
	if c.Apart && c.Tenant == ReplayLane {
		s.noteReplayMove(d, c, dropped)
	}
	s.holdRefused(d, c)
	s.forgetBelowFloor()
	return nil
}

// moveCursor moves the cursor of the destination, or of the tenant in the command, to c.To. It takes the passed batches out of the backlog.
// The destination's cursor may go up to limit.
func (d *Destination) moveCursor(c *CursorMove, limit uint64, mostLanes int) error {
	own, _ := d.ownBacklog()
	cursor := TenantCursor{d.Cursor, own}
	if c.Apart {
		known := false
		if cursor, known = d.Tenants[c.Tenant]; !known || len(c.Deferred) > 0 {
			return fmt.Errorf("%w: tenant %q has none", ErrCursor, c.Tenant)
		}
		if c.Tenant != LateLane { // a drop moves that one first, as far as the log goes
			limit = d.limitOfLane(c.Tenant)
		}
	}
	if c.From != cursor.Cursor {
		return fmt.Errorf("%w: at %d", ErrCursor, cursor.Cursor)
	}
	if c.To <= c.From || c.To > limit {
		return fmt.Errorf("%w: want more than %d and at most %d", ErrCursor, c.From, limit)
	}
	passed := Backlog{c.Entries, c.Samples, c.Bytes}
	left, fits := cursor.Backlog.minus(passed)
	for name, b := range c.Deferred {
		t, apart := d.Tenants[name]
		if !apart {
			t.Cursor = c.From
		}
		t.Backlog = t.Backlog.Plus(b)
		d.Tenants[name] = t
		rest, enough := left.minus(b)
		left, fits = rest, fits && enough && b.Entries > 0 && !carriesAllGroups(name)
	}
	switch {
	case !fits:
		return fmt.Errorf("%w: the command takes %+v and %+v out of a backlog of %+v", ErrUnbalanced, passed, c.Deferred, cursor.Backlog)
	case c.Apart && c.To == limit && left != Backlog{}:
		return fmt.Errorf("%w: %+v is left of the backlog, and no more batches follow", ErrUnbalanced, left)
	case d.countLanes() > mostLanes:
		return fmt.Errorf("%w: %d tenants with a cursor of their own", ErrLimit, d.countLanes())
	case !c.Apart:
		d.Cursor = c.To
	case left.Entries == 0: // the tenant has caught up
		delete(d.Tenants, c.Tenant)
	default:
		d.Tenants[c.Tenant] = TenantCursor{c.To, left}
	}
	d.Backlog, _ = d.Backlog.minus(passed)
	return nil
}

// countOutcomes counts the samples that left the backlog as delivered, dead letter or dropped.
func (d *Destination) countOutcomes(c *CursorMove, dropped map[string]uint64) error {
	if sum, fits := sumCounts(c.Dropped, c.Delivered, c.DeadLetter); !fits || sum != c.Samples {
		return fmt.Errorf("%w: %d samples leave the backlog, %d are accounted for", ErrUnbalanced, c.Samples, sum)
	}
	d.Delivered += c.Delivered
	d.DeadLetter += c.DeadLetter
	for reason, n := range dropped {
		addToCount(&d.Dropped, reason, n)
	}
	return nil
}

// ownBacklog returns the part of the backlog above the destination's own cursor. Not in it are the backlogs of tenants with their own
// cursor, and retried dead letters. fits is false if these parts are larger than the whole.
func (d *Destination) ownBacklog() (own Backlog, fits bool) {
	own, fits = d.Backlog.minus(d.retrying)
	for _, t := range d.Tenants {
		rest, enough := own.minus(t.Backlog)
		own, fits = rest, fits && enough
	}
	return own, fits
}

// Limits of the recorded windows.
const (
	WindowRangesMax = 1024
	windowsMax      = 4 // per cursor
)

// Window is a range of the log, the entries in (After, To], that a leader has regrouped by series for delivery. The
// series are numbered in order of first appearance. A later leader that computes the same Sum may skip the series in
// Done.
type Window struct {
	After uint64        `json:"after"`
	To    uint64        `json:"to"`
	Sum   uint64        `json:"sum"`
	Done  []SeriesRange `json:"done"` // delivered series, ascending
}

// SeriesRange is the half-open range [From, To) of series numbers.
type SeriesRange struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

// Has reports whether the series with this number has been delivered. A window is a range of the log that is sent
// series by series, and numbers them in order of first appearance.
func (w *Window) Has(series uint64) bool {
	i := sort.Search(len(w.Done), func(i int) bool { return w.Done[i].To > series })
	return i < len(w.Done) && w.Done[i].From <= series
}

// WindowProgress records a Window for a destination's cursor or, if Apart is set, for a lane's cursor. It replaces the
// windows that it overlaps, and is forgotten when the cursor moves into it. It changes no counter, and needs Level2.
type WindowProgress struct {
	Destination string `json:"destination"`
	Apart       bool   `json:"apart,omitempty"`
	Lane        string `json:"lane,omitempty"`
	Window
	Time int64 `json:"time"`
}

func (p *WindowProgress) encodeOrDecode(c *codec) {
	c.names(&p.Destination, &p.Lane)
	c.bool(&p.Apart)
	c.uints(&p.After, &p.To, &p.Sum)
	codeList(c, &p.Done, func(r *SeriesRange, c *codec) { c.uints(&r.From, &r.To) })
	c.require(p.Destination != "" && p.After < p.To && len(p.Done) <= WindowRangesMax, "not a window")
	c.ints(&p.Time)
}

// hasCursorOf reports whether p and o belong to the same cursor: the main cursor of one destination or, with Apart, the
// same separate cursor (Lane).
func (p *WindowProgress) hasCursorOf(o *WindowProgress) bool {
	return p.Destination == o.Destination && p.Apart == o.Apart && p.Lane == o.Lane
}

// isAhead reports whether this record of a partly delivered range of the log, (After, To], is still of use: its cursor
// exists, and has not moved into the range yet. The cursor is the destination's main one or, if Apart is set, the
// separate cursor with the key p.Lane.
func (p *WindowProgress) isAhead(s *state) bool {
	d := s.destinations[p.Destination]
	if d == nil || !p.Apart {
		return d != nil && d.Cursor <= p.After
	}
	lane, known := d.Tenants[p.Lane]
	return known && lane.Cursor <= p.After
}

// applyTo records which series in a range of the log (a window) are delivered, so that the next leader need not send
// them again. The range must lie between its cursor and this command. It replaces the overlapping windows of the same
// cursor, and keeps at most windowsMax for each cursor.
func (p *WindowProgress) applyTo(s *state, index uint64) error {
	switch {
	case s.featureLevel < Level2:
		return needsLevel("window", Level2)
	case !p.isAhead(s) || p.To >= index:
		return fmt.Errorf("window of %q from %d to %d: %w", p.Destination, p.After, p.To, ErrCursor)
	}
	others := 0
	s.windows = slices.DeleteFunc(s.windows, func(o WindowProgress) bool {
		if !p.hasCursorOf(&o) {
			return false
		}
		others++
		return o.After < p.To && p.After < o.To || others >= windowsMax
	})
	s.windows = append(s.windows, *p)
	return nil
}

// forgetPassedWindows drops the records of partly delivered ranges of the log (windows) whose cursor has moved into or
// past the range, or no longer exists.
func (s *state) forgetPassedWindows() {
	s.windows = slices.DeleteFunc(s.windows, func(p WindowProgress) bool { return !p.isAhead(s) })
}

// Windows returns, in log order, the ranges of the log ahead of a cursor in which some series are already delivered.
// The cursor is the destination's main one or, if apart is true, the separate cursor with the key lane.
func (f *FSM) Windows(destination string, apart bool, lane string) (list []Window) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for i := range f.state.windows {
		if p := &f.state.windows[i]; p.hasCursorOf(&WindowProgress{Destination: destination, Apart: apart, Lane: lane}) {
			list = append(list, p.Window) // Done never changes
		}
	}
	slices.SortFunc(list, func(a, b Window) int { return cmp.Compare(a.After, b.After) })
	return list
}
