package compare

import (
	"slices"

	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/ingest/holes"
)

// lookback is how long a query shows a series after its last sample, unless a stale marker ends it.
const lookback = 5 * minute

// findMarkers returns the stale markers that follow fills. It adds markers that follow stored samples to Result.Ends.
//
// If 20 pods are replaced during a gap, a query shows 40 for five minutes unless the old series get stale
// markers. The marker may come from a different server than the last sample, because a server that
// restarts at that time writes none.
func (c *comparison) findMarkers(x *series) map[*version][]Sample {
	if !slices.ContainsFunc(x.versions, func(v *version) bool { return len(v.NaNs) > 0 }) {
		return nil
	}
	all := slices.Clone(x.stored)
	for _, f := range x.fills {
		all = append(all, f.Sample)
	}
	SortByTime(all)
	markers := map[*version][]Sample{}
	isEnded := map[int64]bool{} // by the time of the last sample
	for _, v := range x.versions {
		for _, marker := range v.NaNs {
			last, next, ends := c.endsSeries(x, v, all, marker)
			if !ends || isEnded[last] {
				continue
			}
			isEnded[last] = true
			switch isStored := hasTime(x.stored, last); {
			case !isStored && c.view.Period.Has(last):
				markers[v] = append(markers[v], marker)
			case isStored && c.view.Period.Has(marker.T):
				own, _ := search(v.Samples, marker.T)
				c.result.Ends = append(c.result.Ends, End{v.Series, marker, marker.T + c.intervalOf(v, own-1), next})
			}
		}
	}
	return markers
}

// endsSeries reports whether a server's NaN is a stale marker that ends the series, given all its stored and filled
// samples. It also returns the times of the samples before and after the marker. A marker must not be sent if another
// server shows that the series continued, because it would hide the series from queries.
func (c *comparison) endsSeries(x *series, v *version, all []Sample, marker Sample) (last, next int64, ends bool) {
	i, _ := search(all, marker.T)
	own, _ := search(v.Samples, marker.T)
	if !value.IsStaleNaN(marker.V) || i == 0 || own == 0 {
		return 0, 0, false
	}
	last, next = all[i-1].T, forever
	if i < len(all) {
		next = all[i].T
	}
	if marker.T-last >= lookback || holes.IsSameRound(next-marker.T, marker.T-v.Samples[own-1].T) {
		return 0, 0, false
	}
	if v.plan == nil { // an alert ends when it does so on the server that supplies it, whatever the standby says
		return last, next, c.isAuthoritative(v.server, marker.T)
	}
	// If a scrape fails on one server, the series ends only on that server. A replica that merely learns of a real end
	// later has at most edgeScrapes more samples.
	interval := c.intervalOf(v, own-1)
	later := Period{marker.T, marker.T + (edgeScrapes+1)*interval}
	for _, other := range x.versions {
		if other == v {
			continue
		}
		more := Within(other.Samples, later)
		if len(more) > edgeScrapes || len(more) > 0 && more[0].T == next {
			return 0, 0, false
		}
	}
	return last, next, true
}
