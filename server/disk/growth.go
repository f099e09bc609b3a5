package disk

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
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

// LimitedBacklog is the backlog of a destination with max_backlog_bytes.
type LimitedBacklog struct{ Bytes, Limit int64 }

// LimitedBacklogs returns the backlog of each destination with max_backlog_bytes, by name. A replay does not count
// towards the limit.
func LimitedBacklogs(state *fsm.FSM, configured []config.RemoteWrite) map[string]LimitedBacklog {
	all := map[string]LimitedBacklog{}
	for i := range configured {
		if c := &configured[i]; c.MaxBacklogBytes > 0 {
			d, _ := state.Destination(c.Name)
			all[c.Name] = LimitedBacklog{int64(d.WithoutReplay().Backlog.Bytes), int64(c.MaxBacklogBytes)}
		}
	}
	return all
}

// forecastLimited returns, for each destination with max_backlog_bytes, the seconds until its backlog reaches that
// limit: 0 if it already has, and +Inf if it does not grow. It measures growth for each destination separately, because
// a healthy destination does not approach its limit while another one is down.
func (s *Storage) forecastLimited(now time.Time) map[string]float64 {
	if s.options.LimitedBacklogs == nil {
		return nil
	}
	seconds := map[string]float64{}
	before := s.limited
	s.limited = map[string]*backlogGrowth{}
	for name, backlog := range s.options.LimitedBacklogs() {
		growth := cmp.Or(before[name], new(backlogGrowth))
		growth.addMeasurement(uint64(backlog.Bytes), now)
		s.limited[name] = growth
		seconds[name] = 0
		if backlog.Bytes < backlog.Limit {
			seconds[name] = growth.secondsUntil(backlog.Limit - backlog.Bytes)
		}
	}
	return seconds
}

// TimeToNearestLimit returns the seconds until the disk is full, or any backlog reaches its own limit.
func (s State) TimeToNearestLimit() float64 {
	nearest := s.TimeToFull
	for _, seconds := range s.TimeToLimit {
		nearest = min(nearest, seconds)
	}
	return nearest
}
