package compare

import "github.com/highlander-io/highlander/ingest/holes"

// place describes where a server's sample would lie among the stored timestamps.
type place struct {
	before, after int64 // the distances to its neighbours; forever if there is none
	filled        int64 // how much of the hole before it has just been filled
	// isAmongOwn is set if both neighbours are samples of the same server, so that this sample was
	// skipped between them. That proves a hole only for the current server, because federated samples
	// have the same timestamps on all servers.
	isAmongOwn bool
}

// isHole reports whether the storage is missing a sample at this place, for a series with this interval.
//
// That is certain if both neighbours come from the same authoritative server as the sample (isAmongOwn). Otherwise the
// sample needs room between its neighbours, and the whole hole, including the part already filled, must be clearly
// longer than an interval. A change of server can stretch the distance between two samples to 1.5 intervals, which is
// not a hole. A missing neighbour counts as one interval away.
func (p place) isHole(interval int64) bool {
	if p.isAmongOwn {
		return true
	}
	before, after := p.before, p.after
	if before == forever {
		before = interval
	}
	if after == forever {
		after = interval
	}
	return holes.HasRoom(before, after, interval) && holes.IsClearHole(p.filled+before+after, interval)
}

// addSamples calls accept for each sample in own whose time is not in have. It returns have merged with the times of
// the accepted samples. An accepted sample counts as a neighbour of the next one. own holds the samples of one server,
// and have the sorted times that are stored or already filled. accept gets the sample's index in own and its distances
// to its neighbours, and decides whether it fills a hole.
func addSamples(have []int64, own []Sample, accept func(i int, at place) bool) []int64 {
	all := make([]int64, 0, max(len(have), len(own)))
	next := 0 // the index in have of the neighbour after the sample
	lastOwn := int64(-forever)
	filled := int64(0)
	isNextOwn := false
	lookedUp := -1 // the value of next for which isNextOwn holds
	for i, s := range own {
		for next < len(have) && have[next] <= s.T {
			all = append(all, have[next])
			next++
			filled = 0
		}
		at := place{before: forever, after: forever, filled: filled, isAmongOwn: true}
		if len(all) > 0 {
			last := all[len(all)-1]
			at.before = s.T - last
			at.isAmongOwn = last == lastOwn
		}
		if at.before == 0 {
			lastOwn = s.T
			continue
		}
		if next < len(have) {
			at.after = have[next] - s.T
			if at.isAmongOwn && lookedUp != next {
				lookedUp = next
				isNextOwn = hasTime(own[i:], have[next])
			}
			at.isAmongOwn = at.isAmongOwn && isNextOwn
		}
		if accept(i, at) {
			all = append(all, s.T)
			filled = min(filled+at.before, forever)
			lastOwn = s.T
		}
	}
	return append(all, have[next:]...)
}
