package holes

// LooksLikeReset reports whether a counter has fallen to less than half. A restart of the target causes such a drop;
// clock skew between two servers does not. A negative value is not a reset, because counters are never negative.
func LooksLikeReset(from, to float64) bool { return to >= 0 && to < from/2 }

// ShowsGauge reports whether two consecutive values from one server show that a series named like a counter is really a
// gauge: it has decreased without a reset.
func ShowsGauge(from, to float64) bool { return to < from && !LooksLikeReset(from, to) }

// IsPlausible reports whether a standby's sample that belongs to no scrape, such as the result of a recording rule, may
// be stored.
//
// A standby that cannot reach half of the targets computes half of the sum, and its samples do not reveal that. So the
// value must lie between the current source's values before and after the hole. Alerts are never plausible, and neither
// are buckets: the other buckets of the histogram might fail this check, which would make the quantiles wrong.
func IsPlausible(traits Traits, value, before, after float64) bool {
	if traits.Has(Bucket | Alert) {
		return false
	}
	return min(before, after) <= value && value <= max(before, after)
}
