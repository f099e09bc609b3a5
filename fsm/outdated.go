package fsm

import "maps"

// DroppedOutdated is the reason in CursorMove.Dropped for a backlog that a destination refused as out of order, because
// it has newer samples from elsewhere. They are counted as out_of_order, and held like DroppedTooOld. It needs Level5.
const DroppedOutdated = "outdated"

// foldOutdated returns the dropped samples by the reasons under which they are counted, and the command as the holds
// see it.
func (c *CursorMove) foldOutdated() (counted map[string]uint64, forHolds *CursorMove) {
	n, found := c.Dropped[DroppedOutdated]
	if !found {
		return c.Dropped, c
	}
	countAs := func(reason string) map[string]uint64 {
		dropped := maps.Clone(c.Dropped)
		delete(dropped, DroppedOutdated)
		dropped[reason] += n
		return dropped
	}
	forHolds = new(*c)
	forHolds.Dropped = countAs(DroppedTooOld)
	return countAs("out_of_order"), forHolds
}
