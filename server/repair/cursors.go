package repair

import (
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// cursor advances a destination's cursor through the new log, up to the position that the old state recorded.
type cursor struct {
	old     fsm.Destination // with the indexes of the old log
	next    fsm.CursorMove  // passes the batches since the last command
	inHold  bool            // the batches of next are within a hold
	apart   map[string]bool // keys of the lanes that have begun
	letters uint64          // samples of dead letters that no command has counted yet
}

// newCursor returns the cursor with which the rebuild restores the progress of a destination. old is the destination in
// the old state, and registered is the index of the entry that registers it in the new log, where the cursor starts. A
// running replay is left out.
func newCursor(old *fsm.Destination, registered uint64) *cursor {
	c := &cursor{old: old.WithoutReplay(), next: newMove(old.Name, registered), apart: map[string]bool{}}
	c.old.Holds = slices.Clone(old.Holds)
	// The new log delivers in order from the first overtaken part on, so the samples that overtook it are sent again.
	for _, part := range old.Overtaken() {
		c.old.Cursor = min(c.old.Cursor, part.Cursor)
	}
	return c
}

// hasPassed reports whether the destination had finished with a batch of the old log. If the batch's group had a lane,
// that lane must have passed it too.
func (c *cursor) hasPassed(group fsm.GroupID, index uint64) bool {
	key, _ := c.old.LaneOf(group)
	return index <= min(c.old.Cursor, c.old.CursorOf(key))
}

// isHeld reports whether the batch at this index of the old log is within a hold, so that the new log must keep it for
// a replay too.
func (c *cursor) isHeld(index uint64) bool {
	return slices.ContainsFunc(c.old.Holds, func(h fsm.Hold) bool { return span{h.From, h.To}.has(index) })
}

// takeHeld returns how many samples of the batch at this index of the old log count as refused for their age, and
// subtracts them from the count of their hold. A hold records only how many samples were refused, and not which, so
// they are attributed to its first batches.
func (c *cursor) takeHeld(index, samples uint64) uint64 {
	for i := range c.old.Holds {
		if h := &c.old.Holds[i]; (span{h.From, h.To}).has(index) && h.Samples > 0 {
			n := min(samples, h.Samples)
			h.Samples -= n
			return n
		}
	}
	return 0
}
