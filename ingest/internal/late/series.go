package late

import (
	"cmp"
	"iter"
	"math"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// Two times that no sample has. Distances from them do not overflow.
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
	target    *target // nil: it is no part of a scrape
	address   uint64  // hash of `job` and `instance`
	histogram uint64  // of a bucket: see hashHistogram

	before, after point // the log's samples next to the middle of the gap

	first  int64 // time of the standby's first sample
	values counterValues

	// Each pass over the standby's requests begins these two anew.
	last          int64 // time of the newest sample so far
	expectedSince int64 // the series should be in each scrape after this time; forever: it has not begun, or has ended

	step, loggedStep int32 // the shortest distance between two samples of the standby, and of the log; 0: not known

	traits     holes.Traits
	hasAddress bool // it has a job and an instance
	wasLive    bool // before is a sample, and no stale marker
	wasReached bool // the standby has a sample of a good scrape
}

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

func (s *series) isOfStandby() bool { return s.first != never }

// addLogged keeps a sample of the log if it is nearer to the gap than the others on its side.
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

// shortestStep returns the distance between two times, unless a shorter one is known.
func shortestStep(known int32, from, to int64) int32 {
	if from == never || to <= from {
		return known
	}
	return int32(min(to-from, int64(cmp.Or(known, math.MaxInt32))))
}

// newSamples yields the samples that are newer than all before them in this pass. The others are copies, from a request
// that the standby has retried. While a sample is yielded, last is still the time of the one before it.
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

// rewind prepares the series for the next pass.
func (s *series) rewind(expectedSince int64) {
	s.last = never
	s.expectedSince = expectedSince
}

// expectAfter records that the standby has the series at a time. It then goes on until a stale marker ends it.
func (s *series) expectAfter(r wire.Reading) {
	s.expectedSince = r.Time
	if r.Kind == wire.StaleMarker {
		s.expectedSince = forever
	}
}

// survey learns from the standby's next sample. interval is that of the group.
func (s *series) survey(r wire.Reading, interval int64) {
	if !s.isOfStandby() {
		s.first = r.Time
	}
	s.step = shortestStep(s.step, s.last, r.Time)
	if r.Kind != wire.Scraped {
		return
	}
	s.wasReached = true
	if s.is(holes.Counter) {
		s.surveyCounter(r, interval)
	}
}
