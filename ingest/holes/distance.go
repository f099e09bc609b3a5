package holes

// PresumedInterval stands for an interval that is not known. It is the default scrape interval of Prometheus.
const PresumedInterval = 60_000

// IsHole says whether a scrape is missing between two that are so far apart.
//
// With scrapes every 15 s, that takes more than 22.5 s. A change of the server stretches a distance up to there without
// losing a scrape.
func IsHole(distance, interval int64) bool { return distance > interval+interval/2 }

// IsClearHole is IsHole for an interval that is only estimated from a few neighbouring samples, as that of a rule is.
// It leaves a quarter of an interval for the error.
func IsClearHole(distance, interval int64) bool { return distance > interval*7/4 }

// IsSameRound says whether two samples of different servers are so close that one stands for the other.
func IsSameRound(distance, interval int64) bool { return distance < interval/2 }

// Covers says whether a stored sample leaves no hole at a time that is so far before or after it.
func Covers(distance, interval int64) bool { return max(distance, -distance) <= interval*3/4 }

// A sample that mends a hole keeps about half an interval away from its neighbours. If the servers scrape half an
// interval apart, the standby has two scrapes in the hole of one, each just at that distance from an edge. So that jitter
// cannot rule out both, the two distances add up to only 0.9 intervals.

// DistanceToNext is the least distance from a fill to the next sample, if the fill is not in the same round as the
// sample before it. The live path divides the 0.9 intervals like this, because it discards a sample of the same round at
// once, before the next sample is known.
func DistanceToNext(interval int64) int64 { return interval * 4 / 10 }

// HasRoom says whether a sample is far enough from two neighbours that are both known.
func HasRoom(before, after, interval int64) bool { return 20*min(before, after) >= 9*interval }
