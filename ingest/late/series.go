package late

import (
	"cmp"
	"iter"
	"math"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// Sentinel times, before and after all samples. Subtracting a sample time from them does not overflow.
const (
	never   = math.MinInt64 / 4
	forever = math.MaxInt64 / 4
)

// point is a sample. The value of a stale marker is NaN, so it is neither above nor below another one.
type point struct {
	time  int64
	value float64
}

var noPoint = point{time: never, value: math.NaN()}

func (p point) exists() bool { return p.time != never }

// series is what the log and the standby show of one series around a gap.
type series struct {
	target    *target // nil if the series is not scraped
	address   uint64  // hash of `job` and `instance`
	histogram uint64  // of a bucket: see hashHistogram

	before, after point // the log's nearest samples on each side of the gap's midpoint

	first  int64 // time of the standby's first sample
	end    int64 // time of its last sample if that is a stale marker; otherwise 0
	values counterValues

	// These two fields are reset for each pass over the standby's requests.
	last          int64 // time of the newest sample so far
	expectedSince int64 // the series should be in each scrape after this time; forever: it has not begun, or has ended

	step, loggedStep int32 // the shortest distance between two samples of the standby, and of the log; 0: not known

	traits     holes.Traits
	hasAddress bool // it has a job and an instance
	wasLive    bool // before exists and is not a stale marker
	wasReached bool // the standby has a sample of a good scrape
}

// newSeries returns the state of a series of which no sample is known yet, from either the log or the standby.
func newSeries(traits holes.Traits, address holes.Address) series {
	return series{
		address:    address.Hash(),
		hasAddress: address.IsOfTarget(),
		traits:     traits,
		before:     noPoint,
		after:      noPoint,
		first:      never,
		last:       never,
		values:     noValues,
	}
}

func (s *series) is(traits holes.Traits) bool { return s.traits.Has(traits) }

// isOfStandby reports whether Survey has seen a sample of the series from the standby.
func (s *series) isOfStandby() bool { return s.first != never }

// addLogged makes a sample from the log s.before or s.after, if it is the nearest so far on its side of middle.
func (s *series) addLogged(r wire.Reading, middle int64) {
	if r.Time <= middle {
		s.loggedStep = shortestStep(s.loggedStep, s.before.time, r.Time)
		if r.Time > s.before.time {
			s.before = point{r.Time, r.Value}
			s.wasLive = r.Kind != wire.StaleMarker
		}
		return
	}
	s.loggedStep = shortestStep(s.loggedStep, s.after.time, r.Time)
	if !s.after.exists() || r.Time < s.after.time {
		s.after = point{r.Time, r.Value}
	}
}

// shortestStep returns the smaller of known and to-from. A known of 0 means that no step is known yet.
func shortestStep(known int32, from, to int64) int32 {
	if from == never || to <= from {
		return known
	}
	return int32(min(to-from, int64(cmp.Or(known, math.MaxInt32))))
}

// newSamples yields the samples that are newer than all earlier ones in this pass. The others are duplicates from a
// request that the standby retried. While a sample is yielded, s.last is still the time of the previous sample.
func (s *series) newSamples(readings []wire.Reading) iter.Seq[wire.Reading] {
	return func(yield func(wire.Reading) bool) {
		for _, r := range readings {
			if r.Time <= s.last {
				continue
			}
			if !yield(r) {
				return
			}
			s.last = r.Time
		}
	}
}

// rewind prepares the series for the next pass over the standby's requests, so that its samples count as new again.
// expectedSince is the time after which every scrape should contain the series, or forever if none need to.
func (s *series) rewind(expectedSince int64) {
	s.last = never
	s.expectedSince = expectedSince
}

// expectAfter records that the series should be in every scrape after r, unless r is a stale marker.
func (s *series) expectAfter(r wire.Reading) {
	s.expectedSince = r.Time
	if r.Kind == wire.StaleMarker {
		s.expectedSince = forever
	}
}

// survey records the standby's next sample of the series. interval is the group's interval. It learns the series'
// interval, whether the standby has ever scraped it successfully, and how a counter's values develop.
func (s *series) survey(r wire.Reading, interval int64) {
	if !s.isOfStandby() {
		s.first = r.Time
	}
	s.step = shortestStep(s.step, s.last, r.Time)
	s.end = 0
	if r.Kind == wire.StaleMarker {
		s.end = r.Time
	}
	if r.Kind != wire.Scraped {
		return
	}
	s.wasReached = true
	if s.is(holes.Counter) {
		s.surveyCounter(r, interval)
	}
}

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
