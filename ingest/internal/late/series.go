package late

import (
	"cmp"
	"math"
	"strings"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// never is the time of a sample that there is not. Distances from it do not overflow.
const never = math.MinInt64 / 4

// point is a sample. The value of a stale marker is NaN, so it is neither above nor below another one.
type point struct {
	time  int64
	value float64
}

var noPoint = point{time: never, value: math.NaN()}

func (p point) exists() bool { return p.time != never }

// series is what the log and the standby show of one series around a gap.
type series struct {
	before, after point // the log's samples next to the middle of the gap
	step          int64 // the shortest distance between two samples of the standby; 0: not known

	// The standby's samples say the rest.
	last                int64   // time of the newest one so far
	firstValue          float64 // of the oldest one after before, stale markers aside
	lastValue           float64 // of the newest one that is no stale marker
	firstFall, lastFall int64   // times of samples that are lower than the one before them
	taken               int64   // time of the newest one that is taken
	kind                kind
	isSurveyed          bool
	wasUp               bool // of `up`: the standby has reached the target
	// isOther says that the standby has a lower value after the log's, without a reset. Then the clocks differ, or each
	// server has a counter of its own under this name.
	isOther bool
}

// kind says which rules apply to the values of a series.
type kind uint8

const (
	gauge kind = iota
	counter
	up
	rule
	withheld // alerts, and buckets that rules have made
)

func kindOf(metric string, isHistogram bool) kind {
	switch {
	case metric == "up":
		return up
	case wire.IsAlert(metric), wire.IsRule(metric) && strings.Contains(metric, "_bucket"):
		return withheld
	case wire.IsRule(metric):
		return rule
	case isHistogram, isBucket(metric), strings.HasSuffix(metric, "_total"), strings.HasSuffix(metric, "_count"):
		return counter
	}
	return gauge
}

func isBucket(metric string) bool { return strings.HasSuffix(metric, "_bucket") }

func newSeries() series {
	return series{
		before: noPoint, after: noPoint, last: never, firstValue: math.NaN(), lastValue: math.NaN(),
		firstFall: never, lastFall: never, taken: never,
	}
}

// noteLogged notes a sample of the log.
func (s *series) noteLogged(p point, middle int64) {
	switch {
	case p.time <= middle && p.time > s.before.time:
		s.before = p
	case p.time > middle && (!s.after.exists() || p.time < s.after.time):
		s.after = p
	}
}

// survey notes the standby's next sample. interval is that of the group.
func (s *series) survey(r wire.Reading, interval int64) {
	if r.Time <= s.last { // a copy
		return
	}
	if s.last != never {
		s.step = min(r.Time-s.last, cmp.Or(s.step, math.MaxInt64))
	}
	s.last = r.Time
	if r.Kind != wire.Scraped {
		return
	}
	s.wasUp = true
	if r.Value < s.lastValue {
		s.noteFall(r)
	}
	s.lastValue = r.Value
	if math.IsNaN(s.firstValue) && r.Time > s.before.time {
		s.firstValue = r.Value
	}
	isAfterLog := r.Time >= s.after.time+interval/2
	hasReset := s.lastFall >= s.after.time-interval
	if isAfterLog && !hasReset && r.Value < s.after.value {
		s.isOther = true
	}
}

func (s *series) noteFall(r wire.Reading) {
	if s.kind == counter && !holes.LooksLikeReset(s.lastValue, r.Value) {
		s.kind = gauge // its name was only a hint
	}
	if s.firstFall == never && r.Time > s.before.time {
		s.firstFall = r.Time
	}
	s.lastFall = r.Time
}

// forbids says whether a sample of the standby must not be stored. Then no other sample of its scrape is.
func (s *series) forbids(r wire.Reading, gap Gap) bool {
	switch {
	case s.kind == withheld, s.kind == rule: // they are no part of a scrape
		return false
	case !s.hasRoomAt(r.Time, gap):
		return true
	case s.kind == up: // a standby that cannot reach a target at all is no witness
		return r.Kind == wire.TargetDown && !s.wasUp && s.after.value != 0
	case s.kind == counter:
		return s.isOther || s.fallsTo(r) || s.fallsFrom(r)
	}
	return false
}

// hasRoomAt says whether a time is half an interval away from the log's samples. Where the log no longer has the one
// before the gap, the beginning of the gap stands for it.
func (s *series) hasRoomAt(at int64, gap Gap) bool {
	before, distance := s.before.time, gap.Interval/2
	if !s.before.exists() {
		before = gap.From
	}
	if s.step > 0 {
		distance = s.step / 2
	}
	return at-before > distance && s.after.time-at > distance
}

// fallsTo says whether the counter would fall from the log's sample before the gap to this one, without a reset.
func (s *series) fallsTo(r wire.Reading) bool {
	hasFallen := s.firstFall != never
	switch {
	case holes.LooksLikeReset(s.before.value, s.firstValue):
		return false
	case hasFallen && s.firstFall <= r.Time: // the standby shows the reset itself
		return false
	case !hasFallen && s.after.value < s.before.value: // the log shows one, and there is no other place for it
		return false
	}
	return r.Value < s.before.value
}

// fallsFrom says whether the counter would fall from this sample to the log's after the gap, while the standby shows no
// reset.
func (s *series) fallsFrom(r wire.Reading) bool {
	return r.Value > s.after.value && s.lastFall <= r.Time
}

// allows is the rule for a sample whose time no series has forbidden. Nothing says from what a rule has made its result,
// so that must lie between those of the log.
func (s *series) allows(r wire.Reading, gap Gap) bool {
	if s.kind != rule {
		return s.kind != withheld
	}
	isBetween := r.Value >= min(s.before.value, s.after.value) && r.Value <= max(s.before.value, s.after.value)
	return isBetween && s.hasRoomAt(r.Time, gap)
}
