package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
)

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
