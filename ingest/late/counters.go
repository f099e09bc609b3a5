package late

import (
	"math"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// counterValues summarises the standby's samples of a counter.
type counterValues struct {
	first, last         float64 // the oldest one after the log's sample before the gap, and the newest one
	firstFall, lastFall int64   // times of samples that are lower than the one before them
	// isBehindLog is true if the standby has a later sample with a lower value than the log's sample after the gap,
	// without a reset. Then either the clocks differ, or each server has its own counter under this name.
	isBehindLog bool
}

var noValues = counterValues{first: math.NaN(), last: math.NaN(), firstFall: never, lastFall: never}

// surveyCounter adds the standby's next sample of a counter to s.values, from which wouldDecrease later tells resets
// from falls that a change of server would cause. If the value decreases without a reset, the series is a gauge and is
// no longer checked. interval is the group's interval. In s.values, first is the standby's first value after the log's
// sample before the gap, and last is its newest value. firstFall and lastFall are the times of its resets. isBehindLog
// means that the standby later has a lower value than the log has after the gap, so the two servers' values cannot be
// mixed.
func (s *series) surveyCounter(r wire.Reading, interval int64) {
	v := &s.values
	if holes.ShowsGauge(v.last, r.Value) {
		s.traits &^= holes.Counter
		return
	}
	isAfterFirstEdge := r.Time > s.before.time
	if r.Value < v.last {
		v.lastFall = r.Time
		if v.firstFall == never && isAfterFirstEdge {
			v.firstFall = r.Time
		}
	}
	v.last = r.Value
	if math.IsNaN(v.first) && isAfterFirstEdge {
		v.first = r.Value
	}

	isAfterLog := !holes.IsSameRound(r.Time-s.after.time, interval)
	hasReset := v.lastFall >= s.after.time-interval
	if isAfterLog && !hasReset && r.Value < s.after.value {
		v.isBehindLog = true
	}
}

// wouldDecrease reports whether storing r would make the counter decrease without a reset. rate() would treat that as a
// restart of the target, and show a spike as high as the whole counter.
func (s *series) wouldDecrease(r wire.Reading) bool {
	return s.values.isBehindLog || s.fallsAtFirstEdge(r) || s.fallsAtLastEdge(r)
}

// fallsAtFirstEdge reports whether the standby's sample r is lower than the log's sample before the gap, with no reset
// between them. Storing r would then make rate() see a reset that did not happen. s.values.first is the standby's first
// value after that sample, and firstFall is the time at which its values first decrease.
func (s *series) fallsAtFirstEdge(r wire.Reading) bool {
	hasFallen := s.values.firstFall != never
	switch {
	case holes.LooksLikeReset(s.before.value, s.values.first): // the target restarted before the standby's first sample
		return false
	case hasFallen && s.values.firstFall <= r.Time: // the standby shows the reset itself
		return false
	case !hasFallen && s.after.value < s.before.value: // the log shows a reset, and there is no other place for it
		return false
	}
	return r.Value < s.before.value
}

// fallsAtLastEdge reports whether the standby's sample r is higher than the log's sample after the gap, and the standby
// shows no reset after r (lastFall is the time of its last one). Storing r would then make rate() see a reset that did
// not happen.
func (s *series) fallsAtLastEdge(r wire.Reading) bool {
	return r.Value > s.after.value && s.values.lastFall <= r.Time
}
