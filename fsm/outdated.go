package fsm

import "maps"

// DroppedOutdated is the reason in CursorMove.Dropped for backlog samples that a destination refused as out of order,
// because it has newer samples from elsewhere. They are counted as out_of_order, and held like DroppedTooOld. It needs
// Level5.
const DroppedOutdated = "outdated"

// foldOutdated translates the drop reason DroppedOutdated: backlog samples that the storage has refused because it has
// newer ones from elsewhere. They are counted as out of order, but stay in the log for a replay like samples that are
// too old. So counted is c.Dropped with these samples under out_of_order, and forHolds is c with them under
// DroppedTooOld. c is not modified.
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
