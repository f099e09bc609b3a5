package traffic

import "time"

// ratePoints is how many earlier values of each counter Rates keeps.
const ratePoints = 6

// Rates turns counters into their recent increase per second. One goroutine at a time may use it.
type Rates[K comparable] struct {
	Period time.Duration // about how far the rates look back
	points []point[K]    // the oldest first
	firsts map[K]tally   // of the counters that have begun within the period
}

type tally struct {
	at    time.Time
	count uint64
}

type point[K comparable] struct {
	at       time.Time
	counters map[K]uint64
}

// Update records the current counters; the caller must not modify the map afterwards. It returns their rates per
// second, and the time over which they were measured. A counter that is new or has decreased is measured from its first
// reading. r.points has snapshots of all counters over the last Period, and r.firsts has those first readings. If the
// clock has gone back, both are discarded.
func (r *Rates[K]) Update(counters map[K]uint64, now time.Time) (rates map[K]float64, span time.Duration) {
	if n := len(r.points); n > 0 && now.Before(r.points[n-1].at) {
		r.points, r.firsts = nil, nil
	}
	if n := len(r.points); n == 0 || now.Sub(r.points[n-1].at) >= r.Period/ratePoints {
		r.points = append(r.points[max(0, n-ratePoints):], point[K]{now, counters})
	}
	rates = make(map[K]float64, len(counters))
	firsts := map[K]tally{}
	for key, count := range counters {
		from, isKnown := r.oldest(key, count)
		if first, isYoung := r.firsts[key]; isYoung && first.count <= count && now.Sub(first.at) < r.Period {
			from, firsts[key] = first, first
		} else if !isKnown {
			from = tally{now, count}
			firsts[key] = from
		}
		rates[key] = float64(count-from.count) / max(1, now.Sub(from.at).Seconds())
	}
	r.firsts = firsts
	return rates, now.Sub(r.points[0].at)
}

// oldest returns the oldest recorded value of a counter that is not above its current count.
func (r *Rates[K]) oldest(key K, count uint64) (from tally, isKnown bool) {
	for _, p := range r.points {
		if before, has := p.counters[key]; has && before <= count {
			return tally{p.at, before}, true
		}
	}
	return tally{}, false
}
