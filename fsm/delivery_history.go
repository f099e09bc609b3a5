package fsm

import (
	"fmt"
	"slices"
)

// Limits of the history of one destination.
const (
	DeliveryDaysMax = 16 // twice the days that a week spans, so that a wrong clock does not immediately evict the real days
	OutagesMax      = 50
	CauseBytesMax   = 200
)

// DeliveryHistory is a destination's past traffic and outages. It is only for display; no decision depends on it. All
// times are Unix milliseconds by the leaders' clocks, and the lists are in the order of recording.
type DeliveryHistory struct {
	Since   int64         `json:"since"` // when the recording began
	Days    []DeliveryDay `json:"days,omitempty"`
	Outages []Outage      `json:"outages,omitempty"`
}

// DeliveryDay has the totals of one UTC day. They include outages that DeliveryHistory.Outages no longer lists, but not
// an ongoing outage.
type DeliveryDay struct {
	Start     int64  `json:"start"`
	SentBytes uint64 `json:"sent_bytes"`
	Outages   uint64 `json:"outages,omitempty"` // how many ended on this day
	Down      int64  `json:"down,omitempty"`    // milliseconds of this day that lay within outages
	Longest   Outage `json:"longest,omitzero"`  // the longest outage that ended on this day
}

// Outage is a period in which a destination accepted nothing.
type Outage struct {
	From  int64  `json:"from"`
	To    int64  `json:"to,omitempty"` // 0 while the outage is ongoing
	Cause string `json:"cause,omitempty"`
}

func (o *Outage) encodeOrDecode(c *codec) {
	c.ints(&o.From, &o.To)
	c.text("cause", &o.Cause, CauseBytesMax)
}

func (d *DeliveryDay) encodeOrDecode(c *codec) {
	c.ints(&d.Start, &d.Down)
	c.uints(&d.SentBytes, &d.Outages)
	d.Longest.encodeOrDecode(c)
}

func (h *DeliveryHistory) encodeOrDecode(c *codec) {
	c.ints(&h.Since)
	codeList(c, &h.Days, (*DeliveryDay).encodeOrDecode)
	codeList(c, &h.Outages, (*Outage).encodeOrDecode)
	c.require(len(h.Days) <= DeliveryDaysMax && len(h.Outages) <= OutagesMax, "a history is too long")
}

// With returns a copy of h merged with change. A day or outage in change replaces the one with the same start time, or
// is appended if there is none. If a list exceeds its limit, the items recorded first are dropped.
func (h DeliveryHistory) With(change DeliveryHistory) DeliveryHistory {
	return DeliveryHistory{
		Since:   change.Since,
		Days:    replaceOrAppend(h.Days, change.Days, DeliveryDaysMax, func(d DeliveryDay) int64 { return d.Start }),
		Outages: replaceOrAppend(h.Outages, change.Outages, OutagesMax, func(o Outage) int64 { return o.From }),
	}
}

// replaceOrAppend returns a copy of list in which each change replaces the item with the same key, or else is appended.
// If the result has more than most items, the first ones are dropped.
func replaceOrAppend[T any](list, changes []T, most int, key func(T) int64) []T {
	list = slices.Clone(list)
	for _, change := range changes {
		if i := slices.IndexFunc(list, func(known T) bool { return key(known) == key(change) }); i >= 0 {
			list[i] = change
		} else {
			list = append(list, change)
		}
	}
	return list[max(0, len(list)-most):]
}

// HistoryOp updates the history of a destination, see DeliveryHistory.With. It carries totals rather than increments,
// so applying it twice is harmless. It needs Level3.
type HistoryOp struct {
	Destination string `json:"destination"`
	DeliveryHistory
}

func (o *HistoryOp) encodeOrDecode(c *codec) {
	c.names(&o.Destination)
	o.DeliveryHistory.encodeOrDecode(c)
}

// applyTo merges daily totals and outages into the destination's delivery history, which is only for display.
func (o *HistoryOp) applyTo(s *state, _ uint64) error {
	switch {
	case s.featureLevel < Level3:
		return needsLevel("history", Level3)
	case s.destinations[o.Destination] == nil:
		return fmt.Errorf("history: %w", s.unknownDestination(o.Destination))
	case s.histories == nil:
		s.histories = map[string]DeliveryHistory{}
	}
	s.histories[o.Destination] = s.histories[o.Destination].With(o.DeliveryHistory)
	return nil
}

// DeliveryHistory returns the history of a destination, or the zero value if nothing is recorded. The lists are shared
// and immutable: the caller must not modify them.
func (f *FSM) DeliveryHistory(destination string) DeliveryHistory {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.histories[destination]
}
