package disk

import (
	"math"
	"testing"
	"time"
)

// If the backlog grows at a steady rate, the estimate of this rate is right after a few seconds, also if the backlog grows in steps.
func TestGrowthAtSteadyRate(t *testing.T) {
	const perSecond = 1 << 20
	for name, step := range map[string]time.Duration{"each look": CheckInterval, "each half second": 500 * time.Millisecond} {
		for _, rest := range []time.Duration{0, time.Hour} {
			var g backlogGrowth
			start := time.Unix(1000, 0)
			g.addMeasurement(0, start.Add(-rest))
			for after := time.Duration(0); after <= 3*time.Minute; after += CheckInterval {
				g.addMeasurement(uint64(after/step)*uint64(step/time.Millisecond)*perSecond/1000, start.Add(after))
				got := g.rate()
				if after >= 6*time.Second && math.Abs(got-perSecond) > perSecond*0.15 {
					t.Fatalf("%s, after %v of rest and %v of growth: %.0f bytes/s, want %d", name, rest, after, got, perSecond)
				}
			}
		}
	}
}

// A backlog that is large for a moment, stays the same or becomes smaller does not count as growing.
func TestGrowthAtRest(t *testing.T) {
	shapes := map[string]func(look int) uint64{
		"empty":     func(int) uint64 { return 0 },
		"constant":  func(int) uint64 { return 1 << 30 },
		"fluttery":  func(look int) uint64 { return []uint64{0, 1 << 20, 5 << 20, 1 << 10}[look%4] },
		"shrinking": func(look int) uint64 { return 1<<30 - uint64(look)<<10 },
	}
	for name, shape := range shapes {
		var g backlogGrowth
		for look := range 2000 {
			g.addMeasurement(shape(look), time.Unix(1000, 0).Add(time.Duration(look)*CheckInterval))
			if got := g.secondsUntil(1 << 40); !math.IsInf(got, 1) {
				t.Fatalf("%s backlog, look %d: full in %v s, want +Inf", name, look, got)
			}
		}
		if len(g.lows) > int(GrowthWindow/CheckInterval)+1 {
			t.Errorf("%s backlog: %d looks are remembered", name, len(g.lows))
		}
	}
}
