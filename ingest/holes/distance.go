package holes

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
