package fsm

import (
	"maps"
	"slices"
	"time"
)

// HoldFor is how long the log keeps samples that a destination has refused as too old.
const HoldFor = 24 * time.Hour

// Reasons in CursorMove.Dropped that the state treats as special cases.
const (
	// DroppedTooOld is for samples that a destination refused as too old. From Level2 on, the log holds them.
	DroppedTooOld = "too_old"
	// DroppedAgeLimit is for samples that the operator's age limit drops. They are counted as DroppedTooOld, but not
	// held. It needs Level2.
	DroppedAgeLimit = "age_limit"
)

// Hold keeps the entries above From, up to To, in the log, because a destination has refused samples in them as too
// old. It ends at Until, when a replay has passed it, or when the log needs the room.
type Hold struct {
	From, To  uint64
	Samples   uint64 // the refused samples; an estimate after a part of the hold has ended
	Until     int64  // Unix milliseconds
	Replaying bool   // the running replay will send these entries
}

func (h *Hold) encodeOrDecode(c *codec) {
	c.uints(&h.From, &h.To, &h.Samples)
	c.ints(&h.Until)
	c.bool(&h.Replaying)
	c.require(h.From < h.To, "a hold has no entries")
}

// cutUpTo removes the entries up to an index from the hold, with their share of the samples, and returns that part.
func (h *Hold) cutUpTo(index uint64) Hold {
	part := *h
	if index < h.To {
		part.To = max(index, h.From)
		part.Samples = min(h.Samples, uint64(float64(h.Samples)*float64(part.To-h.From)/float64(h.To-h.From)))
	}
	h.From, h.Samples = part.To, h.Samples-part.Samples
	return part
}

func (h Hold) isEmpty() bool { return h.From == h.To }

// Held sums up the holds that wait for a replay. Until is that of the hold that ends first.
func (d *Destination) Held() (all Hold) {
	for _, h := range d.Holds {
		switch {
		case h.Replaying:
		case all.isEmpty():
			all = h
		default:
			all.From, all.To, all.Until = min(all.From, h.From), max(all.To, h.To), min(all.Until, h.Until)
			all.Samples += h.Samples
		}
	}
	return all
}

// holdRefused keeps the entries that a cursor has just passed, if the destination refused samples in them as too old.
// Holds that begin between the same two marks are joined, which bounds their number.
func (s *state) holdRefused(d *Destination, c *CursorMove) {
	samples, r := c.heldSamples(), &s.retained
	if samples == 0 || s.featureLevel < Level2 {
		return
	}
	if r.from == 0 {
		d.Unheld += samples
		return
	}
	begin := r.markOf(c.From + 1)
	until := max(c.Time+HoldFor.Milliseconds(), begin.time+r.Duration)
	if s.featureLevel >= Level3 { // the leader's clock may be behind
		until = max(until, s.marks.clock+HoldFor.Milliseconds())
	}
	i := slices.IndexFunc(d.Holds, func(h Hold) bool { return !h.Replaying && r.markOf(h.From+1) == begin })
	if i < 0 {
		d.Holds = append(d.Holds, Hold{From: c.From, To: c.To, Samples: samples, Until: until})
		return
	}
	h := &d.Holds[i]
	h.From, h.To, h.Until = min(h.From, c.From), max(h.To, c.To), max(h.Until, until)
	h.Samples += samples
}

// foldAgeLimit returns the dropped samples by the reasons under which they are counted.
func foldAgeLimit(dropped map[string]uint64) map[string]uint64 {
	n, found := dropped[DroppedAgeLimit]
	if !found {
		return dropped
	}
	dropped = maps.Clone(dropped)
	delete(dropped, DroppedAgeLimit)
	dropped[DroppedTooOld] += n
	return dropped
}

// FoldAgeLimit makes the command fit for a feature level below Level2, which does not know DroppedAgeLimit.
func (c *CursorMove) FoldAgeLimit() { c.Dropped = foldAgeLimit(c.Dropped) }

// expireHolds ends the holds whose time is over, unless a replay is about to send them.
func (d *Destination) expireHolds(now int64) {
	for i := range d.Holds {
		if h := &d.Holds[i]; !h.Replaying && h.Until <= now {
			d.Unheld += h.cutUpTo(h.To).Samples
		}
	}
	d.removeHolds(Hold.isEmpty)
}

// loseHoldsUpTo ends the holds on entries that the log no longer retains.
func (d *Destination) loseHoldsUpTo(index uint64) {
	for i := range d.Holds {
		d.Unheld += d.Holds[i].cutUpTo(index).Samples
	}
	d.removeHolds(Hold.isEmpty)
}

func (d *Destination) removeHolds(ends func(Hold) bool) {
	if d.Holds = slices.DeleteFunc(d.Holds, ends); len(d.Holds) == 0 {
		d.Holds = nil
	}
}
