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
	Lane        Lane   `json:"-"` // whose cursor moves
	// Deferred counts, by isolated lane, the batches that the destination's cursor passes without their delivery. They stay in the backlog, for
	// that lane's cursor.
	Deferred map[Lane]Backlog `json:"deferred,omitempty"`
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
	f.names(&c.Destination)
	c.Lane.codeKey(f, func(isApart *bool) {
		f.require(c.Destination != "", "no destination")
		f.uints(&c.From, &c.To, &c.Entries, &c.Samples, &c.Bytes, &c.Delivered, &c.DeadLetter)
		f.bool(isApart)
	})
	codeMapByLane(f, &c.Deferred, (*Backlog).encodeOrDecode)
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

// CursorOf returns the cursor of a lane, or the main cursor if the lane has none.
func (d *Destination) CursorOf(l Lane) uint64 {
	if t, apart := d.Tenants[l]; apart {
		return t.Cursor
	}
	return d.Cursor
}

// LowestCursor returns the cursor that holds most of the log for this destination, with its backlog and its lane.
func (d *Destination) LowestCursor() (lowest TenantCursor, lane Lane) {
	lowest = TenantCursor{d.Cursor, d.Backlog}
	for l, own := range d.Tenants {
		if own.Cursor < lowest.Cursor || own.Cursor == lowest.Cursor && l.Compare(lane) < 0 {
			lowest, lane = own, l
		}
	}
	return lowest, lane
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
	if c.Lane == ReplayLane {
		s.noteReplayMove(d, c, dropped)
	}
	s.holdRefused(d, c)
	s.forgetBelowFloor()
	return nil
}

// moveCursor moves the cursor of the destination, or of the lane in the command, to c.To. It takes the passed batches out of the backlog.
// The destination's cursor may go up to limit.
func (d *Destination) moveCursor(c *CursorMove, limit uint64, mostLanes int) error {
	own, _ := d.ownBacklog()
	cursor := TenantCursor{d.Cursor, own}
	isApart := !c.Lane.IsCommon()
	if isApart {
		known := false
		if cursor, known = d.Tenants[c.Lane]; !known || len(c.Deferred) > 0 {
			return fmt.Errorf("%w: tenant %q has none", ErrCursor, c.Lane.StoredKey())
		}
		if c.Lane != LateLane { // a drop moves that one first, as far as the log goes
			limit = d.EndOf(c.Lane)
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
	for lane, b := range c.Deferred {
		t, apart := d.Tenants[lane]
		if !apart {
			t.Cursor = c.From
		}
		t.Backlog = t.Backlog.Plus(b)
		d.Tenants[lane] = t
		rest, enough := left.minus(b)
		left, fits = rest, fits && enough && b.Entries > 0 && lane.IsIsolated()
	}
	switch {
	case !fits:
		return fmt.Errorf("%w: the command takes %+v and %+v out of a backlog of %+v", ErrUnbalanced, passed, c.Deferred, cursor.Backlog)
	case isApart && c.To == limit && left != Backlog{}:
		return fmt.Errorf("%w: %+v is left of the backlog, and no more batches follow", ErrUnbalanced, left)
	case d.countLanes() > mostLanes:
		return fmt.Errorf("%w: %d tenants with a cursor of their own", ErrLimit, d.countLanes())
	case !isApart:
		d.Cursor = c.To
	case left.Entries == 0: // the tenant has caught up
		delete(d.Tenants, c.Lane)
	default:
		d.Tenants[c.Lane] = TenantCursor{c.To, left}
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

// WindowProgress records a Window for the cursor of a lane. It replaces the
// windows that it overlaps, and is forgotten when the cursor moves into it. It changes no counter, and needs Level2.
type WindowProgress struct {
	Destination string `json:"destination"`
	Lane        Lane   `json:"-"`
	Window
	Time int64 `json:"time"`
}

func (p *WindowProgress) encodeOrDecode(c *codec) {
	c.names(&p.Destination)
	p.Lane.codeKey(c, c.bool)
	c.uints(&p.After, &p.To, &p.Sum)
	codeList(c, &p.Done, func(r *SeriesRange, c *codec) { c.uints(&r.From, &r.To) })
	c.require(p.Destination != "" && p.After < p.To && len(p.Done) <= WindowRangesMax, "not a window")
	c.ints(&p.Time)
}

// isAhead reports whether this record of a partly delivered range of the log, (After, To], is still of use: its cursor
// exists, and has not moved into the range yet.
func (p *WindowProgress) isAhead(s *state) bool {
	d := s.destinations[p.Destination]
	if d == nil || p.Lane.IsCommon() {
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
		if p.Destination != o.Destination || p.Lane != o.Lane {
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

// Windows returns, in log order, the ranges of the log ahead of a lane in which some series are already delivered.
func (f *FSM) Windows(destination string, lane Lane) (list []Window) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for i := range f.state.windows {
		if p := &f.state.windows[i]; p.Destination == destination && p.Lane == lane {
			list = append(list, p.Window) // Done never changes
		}
	}
	slices.SortFunc(list, func(a, b Window) int { return cmp.Compare(a.After, b.After) })
	return list
}
