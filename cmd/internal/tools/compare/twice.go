package compare

import "slices"

// findTwice reports the stored samples that lie between two stored scrapes of one server, which follow each other.
// Two samples that are merely close are what every change of the server leaves.
func (c *comparison) findTwice(x *series) {
	var surplus []int64
	for _, v := range x.versions {
		if found := c.findBetween(x.stored, v); len(found) > len(surplus) {
			surplus = found
		}
	}
	for i := 1; i < len(x.stored); i++ {
		switch before, now := x.stored[i-1], x.stored[i]; {
		case before.T != now.T:
		case before.V == now.V:
			c.note(Repeated, x.versions[0], now.T)
		default:
			surplus = append(surplus, now.T)
		}
	}
	slices.Sort(surplus)
	for _, t := range surplus {
		c.note(Twice, x.versions[0], t)
	}
}

func (c *comparison) findBetween(stored []Sample, v *version) (times []int64) {
	last, next := -2, 0 // the server's last sample that is stored, and the stored sample after it
	forCommonTimes(v.Samples, stored, func(i int) {
		from := next
		for stored[next].T < v.Samples[i].T {
			next++
		}
		if next > from && last == i-1 && c.areConsecutive(v, i) {
			times = append(times, timesOf(stored[from:next])...)
		}
		for next < len(stored) && stored[next].T == v.Samples[i].T {
			next++
		}
		last = i
	})
	return times
}

// areConsecutive says whether a sample and the one before it leave nothing to fill.
func (c *comparison) areConsecutive(v *version, i int) bool {
	from, to := v.Samples[i-1].T, v.Samples[i].T
	interval := c.intervalOf(v, i)
	if v.plan != nil {
		// Also with timestamps of the exporter, the scrapes that brought the two must be good, and none missed.
		if !areAllGood(Within(v.plan.scrapes[v.server], Period{from, to + 1})) {
			return false
		}
		interval = c.intervalAt(v.plan.target, to)
	}
	return isOneInterval(to-from, interval)
}

func isOneInterval(distance, interval int64) bool { return distance < 5*interval/4 }

// makesTwice says whether a scrape at its place would put another server's between two consecutive ones of its own.
func (p *plan) makesTwice(have []int64, server, i int, at place) bool {
	scrapes, fates := p.scrapes[server], p.fates[server]
	encloses := func(k int, toNeighbour int64) bool {
		distance := max(scrapes[k].T-scrapes[i].T, scrapes[i].T-scrapes[k].T)
		_, isThere := slices.BinarySearch(have, scrapes[k].T)
		return (isThere || fates[k].isChosen) && toNeighbour < distance && isOneInterval(distance, fates[i].interval)
	}
	return i > 0 && encloses(i-1, at.before) || i+1 < len(scrapes) && encloses(i+1, at.after)
}
