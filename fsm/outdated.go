package fsm

import "maps"

// DroppedOutdated is the reason in CursorMove.Dropped for backlog samples that a destination refused as out of order,
// because it has newer samples from elsewhere. They are counted as out_of_order, and held like DroppedTooOld. It needs
// Level5.
const DroppedOutdated = "outdated"

// foldOutdated translates DroppedOutdated in two ways, without modifying c. counted is c.Dropped with these samples
// under out_of_order, for the counters. forHolds is c with them under DroppedTooOld, so that they are held.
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
