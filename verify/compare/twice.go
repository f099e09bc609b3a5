package compare

import "slices"

// findTwice adds findings for intervals that are stored twice: stored samples that lie between two consecutive stored
// scrapes of one server, or that have the same timestamp and different values. An identical copy of a sample is only
// Repeated, which is not a fault. Samples that are merely close together do not count, because every change of server
// causes that.
func (c *comparison) findTwice(x *series) {
	if x.versions[0].isPushed { // each server may have had every other push
		return
	}
	var surplus []int64
	for _, v := range x.versions {
		if found := c.findBetween(x, v); len(found) > len(surplus) {
			surplus = found
		}
	}
	for i := 1; i < len(x.stored); i++ {
		switch before, now := x.stored[i-1], x.stored[i]; {
		case before.T != now.T:
		case before.V == now.V:
			c.report(Repeated, x.versions[0], now.T)
		default:
			surplus = append(surplus, now.T)
		}
	}
	slices.Sort(surplus)
	for _, t := range surplus {
		c.report(Twice, x.versions[0], t)
	}
}

// findBetween returns the times of the stored samples that lie between two consecutive ones of a server. The server has
// missed nothing there, so another sender has stored the same interval again.
func (c *comparison) findBetween(x *series, v *version) (times []int64) {
	previous := -2 // the index of the server's last sample that is stored
	next := 0      // the index of the stored sample after that one
	forCommonTimes(v.Samples, x.stored, func(i int) {
		from := next
		for x.stored[next].T < v.Samples[i].T {
			next++
		}
		isEnclosed := next > from && previous == i-1
		if isEnclosed && c.areConsecutive(v, i) && x.isOfTwoSenders(v, x.stored[from-1:next+1]) {
			times = append(times, timesOf(x.stored[from:next])...)
		}
		for next < len(x.stored) && x.stored[next].T == v.Samples[i].T {
			next++
		}
		previous = i
	})
	// With an exporter's timestamps, the servers have most samples in common. Each change of server can leave one of a
	// between two of b.
	if !v.hasScrapeTimes && len(times) < evidenceMin {
		return nil
	}
	return times
}

// isOfTwoSenders reports whether a stretch of stored samples, which starts and ends with a sample of v, must come from
// more than one server. It need not if a single server has them all. With a flapping alert, or an exporter that sets
// timestamps, server a may have the times 0, 8 and 16, and b only 0 and 16. All three samples then come from a.
//
// For such irregular timestamps, some server must also have the second sample. Otherwise the whole stretch may come
// from a server whose disk was emptied.
func (x *series) isOfTwoSenders(v *version, stretch []Sample) bool {
	if x.isAllOfOneServer(stretch...) {
		return false
	}
	return v.hasScrapeTimes || x.isAllOfOneServer(stretch[1])
}

// isAllOfOneServer reports whether a single real server has all these stored samples, with the same times and values.
func (x *series) isAllOfOneServer(stored ...Sample) bool {
	return slices.ContainsFunc(x.versions, func(v *version) bool {
		return !slices.ContainsFunc(stored, func(s Sample) bool { return indexOf(v.Samples, s) < 0 })
	})
}

// areConsecutive reports whether no sample can be missing between sample i and the previous one. Any other sample that
// is stored between the two is then surplus, and not a fill.
func (c *comparison) areConsecutive(v *version, i int) bool {
	from, to := v.Samples[i-1].T, v.Samples[i].T
	if len(Within(v.NaNs, Period{from, to})) > 0 { // the series had ended in between
		return false
	}
	interval := c.intervalOf(v, i)
	if v.plan != nil {
		// Even with the exporter's timestamps, the scrapes that returned the two samples must have succeeded, with none
		// missed in between.
		if !areAllGood(Within(v.plan.scrapes[v.server], Period{from, to + 1})) {
			return false
		}
		interval = c.intervalAt(v.plan.target, to)
	}
	return isOneInterval(to-from, interval)
}

// isOneInterval reports whether distance is at most one interval, allowing a quarter for jitter.
func isOneInterval(distance, interval int64) bool { return distance < 5*interval/4 }

// wouldStoreIntervalTwice reports whether adding scrape i of server would leave another server's scrape between two
// consecutive scrapes of this server, which the next comparison would report as stored twice. That can happen if the
// servers scrape half an interval apart. have holds the times that are stored or already chosen, and at has the
// distances from scrape i to the nearest of them.
func (p *plan) wouldStoreIntervalTwice(have []int64, server, i int, at place) bool {
	scrapes, choices := p.scrapes[server], p.choices[server]
	encloses := func(k int, toNeighbour int64) bool {
		distance := max(scrapes[k].T-scrapes[i].T, scrapes[i].T-scrapes[k].T)
		_, isThere := slices.BinarySearch(have, scrapes[k].T)
		if !isThere && !choices[k].isChosen {
			return false
		}
		return toNeighbour < distance && isOneInterval(distance, choices[i].interval)
	}
	if i > 0 && encloses(i-1, at.before) {
		return true
	}
	return i+1 < len(scrapes) && encloses(i+1, at.after)
}
