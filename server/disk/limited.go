package disk

import (
	"cmp"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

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
