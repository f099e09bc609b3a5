package disk

import (
	"math"
	"slices"
	"time"
)

const (
	// GrowthWindow is the time over which the growth of the backlog is measured.
	GrowthWindow = time.Minute
	// growthSettle is how long the backlog must stay above an earlier size to count as grown. A single request that waits for a moment is
	// no growth.
	growthSettle = time.Second
)

// backlogGrowth measures how fast the backlog grows. It compares the smallest size in the last GrowthWindow with the smallest size in the
// last growthSettle. At a steady rate the result is right after a few seconds, and it is 0 as soon as the backlog shrinks. An average would
// be slower.
type backlogGrowth struct {
	lows []backlogLow // in time order, each smaller than all later ones; the last is the latest measurement
}

// backlogLow is the size of the backlog at one time.
type backlogLow struct {
	at    time.Time
	bytes uint64
}

// addMeasurement records the size of the backlog at a time. It must be called in the order of time. Only the minimums
// matter for the rate, so g.lows keeps a measurement only while it is smaller than all later ones, and is within
// GrowthWindow.
func (g *backlogGrowth) addMeasurement(bytes uint64, at time.Time) {
	for len(g.lows) > 0 && g.lows[len(g.lows)-1].bytes >= bytes {
		g.lows = g.lows[:len(g.lows)-1]
	}
	g.lows = append(g.lows, backlogLow{at, bytes})
	old := 0
	for at.Sub(g.lows[old].at) > GrowthWindow {
		old++ // this ends at the latest measurement, which is not old
	}
	g.lows = slices.Delete(g.lows, 0, old)
}

// secondsUntil returns in how many seconds the backlog will have grown by room bytes; +Inf if it does not grow.
func (g *backlogGrowth) secondsUntil(room int64) float64 {
	rate := g.rate()
	if rate < 1 {
		return math.Inf(1)
	}
	return float64(room) / rate
}

// rate returns by how many bytes per second the backlog grows, or 0 if it does not. It compares the smallest size of
// the last GrowthWindow (from) with the smallest size of the last growthSettle (to), so a brief spike does not count as
// growth. There must be at least one measurement.
func (g *backlogGrowth) rate() float64 {
	now := g.lows[len(g.lows)-1].at
	recent := slices.IndexFunc(g.lows, func(l backlogLow) bool { return now.Sub(l.at) <= growthSettle })
	from, to := g.lows[0], g.lows[recent]
	if elapsed := to.at.Sub(from.at); elapsed >= growthSettle {
		return float64(to.bytes-from.bytes) / elapsed.Seconds()
	}
	return 0
}
