package holes

import (
	"cmp"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm"
)

// PresumedInterval is used when an interval is unknown. It is the default scrape interval of Prometheus.
const PresumedInterval = 60_000

// IsHole reports whether a scrape is missing between two scrapes that are distance apart.
//
// With scrapes every 15 s, the distance must exceed 22.5 s. Switching to another server can stretch a distance that far
// without losing a scrape.
func IsHole(distance, interval int64) bool { return distance > interval+interval/2 }

// IsClearHole reports whether a sample is missing between two samples that are distance apart, if the interval is only
// estimated from a few neighbouring samples, such as a rule's interval. The distance must exceed 1.75 intervals: the
// 1.5 of IsHole, plus a quarter for the estimation error.
func IsClearHole(distance, interval int64) bool { return distance > interval*7/4 }

// IsSameRound reports whether two samples of different servers are so close in time that they count as the same scrape.
func IsSameRound(distance, interval int64) bool { return distance < interval/2 }

// Covers reports whether a stored sample is close enough to a point in time that nothing is missing there. distance may
// be negative.
func Covers(distance, interval int64) bool { return max(distance, -distance) <= interval*3/4 }

// A sample that fills a hole must be about half an interval away from both neighbours. If the servers scrape half an
// interval apart and the current source misses one scrape, the standby has two scrapes in the hole, each exactly at
// that distance from an edge. The two minimum distances add up to only 0.9 intervals, so that jitter cannot rule out
// both scrapes.

// DistanceToNext returns the minimum distance from a fill to the next sample: 0.4 intervals. The minimum distance from
// the previous sample is 0.5 intervals; see IsSameRound. Together they are less than one interval, so that jitter
// cannot rule out all of a standby's scrapes in a hole. The split is uneven because package fill discards a sample of
// the same round immediately, before the next sample is known.
func DistanceToNext(interval int64) int64 { return interval * 4 / 10 }

// HasRoom reports whether a sample is far enough from its neighbours when both are known. before and after are the
// distances to them. Each must be at least 0.45 intervals.
func HasRoom(before, after, interval int64) bool { return 20*min(before, after) >= 9*interval }

// Arrival records how much of a successful scrape has arrived. A server spreads the series of a scrape over its shards,
// and any shard may be late or lost. A partial scrape is never stored, because its sums and histograms would be wrong.
type Arrival struct {
	HasUp   bool
	HasSize bool
	Size    int32 // the value of scrape_samples_post_metric_relabeling
	Samples int32 // without `up`, reports and stale markers
}

// IsWhole reports whether all shards have sent their part of the scrape.
//
// Usually the scrape's reported size shows that. But write_relabel_configs may drop the size or some series, and
// samples with the exporter's timestamps do not have the time of their scrape. If the size is inconclusive, IsWhole
// calls lacksSeries, which compares the scrape with the target's other scrapes.
func (a Arrival) IsWhole(lacksSeries func() bool) bool {
	if !a.HasUp {
		return false
	}
	if a.HasSize && a.Samples >= a.Size {
		return true
	}
	return !lacksSeries()
}

// Address is the `job` and `instance` of a series. Two servers are replicas only if they scrape the same address. The
// instance alone proves nothing: one server may scrape a host's node exporter while an unrelated one probes that host.
type Address struct{ Job, Instance string }

// Hash returns a hash of the address, for use where the strings would take too much memory.
func (a Address) Hash() uint64 { return xxh3.HashStringSeed(a.Instance, xxh3.HashString(a.Job)) }

// IsOfTarget reports whether a series with this address may have been scraped. A server gives both labels to each
// scraped series, and a recording rule usually aggregates the instance away.
func (a Address) IsOfTarget() bool { return a.Job != "" && a.Instance != "" }

// IsLocal reports whether the instance is the server's own machine. Two servers then scrape different targets under the
// same address.
func (a Address) IsLocal() bool {
	return slices.ContainsFunc([]string{"localhost:", "127.0.0.1:", "[::1]:"}, func(host string) bool {
		return strings.HasPrefix(a.Instance, host)
	})
}

// HaveSameMetrics reports whether two targets with the same instance are really one target with two label sets, as
// after a relabelling change that has reached only one server. At least half of all their metric names must be common
// to both.
func HaveSameMetrics(common, all int) bool { return 2*common >= all }

// Closed returns, in order, the periods that are no longer missing after a standby's samples or a refill were stored:
// scraped minus lacking.
//
// scraped has the periods in which a server scraped, and whose samples are now stored. lacking has the periods in which
// some target still misses scrapes, or a scrape misses some of its series. A closed gap is never checked again, so one
// complete series is not enough to close it, and neither is a period with nothing to compare.
func Closed(scraped, lacking []fsm.Period) (closed []fsm.Period) {
	lacking = Join(lacking, 0)
	for _, rest := range Join(scraped, 0) {
		for _, lack := range lacking {
			if lack.To < rest.From || lack.From > rest.To {
				continue
			}
			if rest.From < lack.From {
				closed = append(closed, fsm.Period{From: rest.From, To: lack.From})
			}
			rest.From = lack.To
		}
		if rest.From < rest.To {
			closed = append(closed, rest)
		}
	}
	return closed
}

// Join merges the periods that overlap or are at most distance apart. It sorts its argument in place.
func Join(periods []fsm.Period, distance int64) (joined []fsm.Period) {
	slices.SortFunc(periods, func(a, b fsm.Period) int { return cmp.Compare(a.From, b.From) })
	for _, p := range periods {
		last := len(joined) - 1
		if last < 0 || p.From-joined[last].To > distance {
			joined = append(joined, p)
			continue
		}
		joined[last].To = max(joined[last].To, p.To)
	}
	return joined
}
