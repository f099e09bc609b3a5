package holes

// LooksLikeReset says whether a counter has fallen to less than half. A restart of the target does that, and a
// difference between two servers' clocks does not. No counter is negative.
func LooksLikeReset(from, to float64) bool { return to >= 0 && to < from/2 }

// ShowsGauge says whether two consecutive values of one server contradict the name of a counter: the series has fallen,
// and not by a reset.
func ShowsGauge(from, to float64) bool { return to < from && !LooksLikeReset(from, to) }

// IsPlausible is the rule for a standby's sample that belongs to no scrape, such as the result of a recording rule.
//
// A standby that cannot reach half of the targets computes half of the sum, and nothing in its samples says so. The
// value must therefore lie between those of the current source on both sides of the hole. A bucket is never plausible
// by itself: the other buckets of its histogram might fail this check, and the quantiles would be false.
func IsPlausible(traits Traits, value, before, after float64) bool {
	if traits.Has(Bucket | Alert) {
		return false
	}
	return min(before, after) <= value && value <= max(before, after)
}
