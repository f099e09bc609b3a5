package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/fsm"
)

const (
	guard    = 500 * time.Millisecond // standby.clock_skew_guard
	lookback = 5 * time.Minute        // how long a query sees a sample
)

// outcome is all that is known after a run.
type outcome struct {
	*world
	calm, end      time.Duration // when the random faults had healed, and when the servers stopped
	atEnd          database      // the storage at the moment end
	stored, direct database
	counters       fsm.Destination
	countersAtEnd  fsm.Destination
	groupCounters  []fsm.Group
	gaps           []fsm.GapRecord
	accounts       accounts
	destinations   map[string]fsm.Destination // all that the world has had

	views    map[*group]*view
	failures []failure
	excused  map[excuse]int // how often the checks have needed each excuse
}

// The kinds of failure. Those that end in a space get a cause.
const (
	kindInvented       = "true: no server sent a sample"
	kindFall           = "true: a counter falls"
	kindTorn           = "true: a histogram mixes scrapes"
	kindTwoVersions    = "true: two versions of a series exist"
	kindLateMarker     = "true: a series ends after its next version began"
	kindFalseDown      = "true: up is 0 while a server scrapes the target"
	kindHiddenOutage   = "true: all servers failed, and up is never 0"
	kindFalseRule      = "true: a standby's rule contradicts the samples"
	kindRuleOutside    = "true: a filled result of a rule is not between its neighbours"
	kindOutdated       = "true: the storage has a standby's view where the servers differ"
	kindOutlives       = "true: a target that has ended is still visible"
	kindHole           = "complete: a hole that a standby could close"
	kindSiteLost       = "complete: a server that is no replica loses samples"
	kindDouble         = "once: an interval is stored from two servers"
	kindNeedlessFill   = "once: a healthy group stores a standby's sample"
	kindMissing        = "never worse: a sample of the current source is missing"
	kindFailureLost    = "never worse: nothing stands in for an up = 0 of the current source"
	kindLeftOpen       = "never worse: a series does not end"
	kindUndelivered    = "never worse: delivery loses samples"
	kindNoCause        = "quiet: a switchover without a cause, for "
	kindTakesOver      = "quiet: a standby takes over because it differs"
	kindFalseAlarm     = "quiet: a problem without a cause: "
	kindNoUpUnreported = "told: no problem says that a group without up gets no fills"
	kindLateFailover   = "live: a failover is overdue"
	kindLatePartial    = "live: a source that lacks a target stays current"
	kindBehind         = "live: delivery is behind"
	kindUndrained      = "live: the backlog does not drain after all faults have ended"
	kindNotAccepted    = "live: the newest samples of a series are not accepted"
	kindUnbalanced     = "counted: the counters do not add up"
	kindUncounted      = "counted: the outcomes of the standbys' samples do not add up to what they sent"
	kindNotCovered     = "counted: a standby's sample counts as covered, and the log has a hole there"
	kindOvercounted    = "counted: more is delivered than stored"
)

// failure is a violation of a check.
type failure struct {
	kind     string
	group    *group
	target   *target // nil, unless it concerns one
	sample   *sample // the same
	alarm    alarm
	delivery *delivery // nil, unless it concerns an account
	at       time.Duration
	text     string
	// withheld is the excuse that it would have in a world with several faults.
	withheld excuse
}

// record notes a violation, or else that its excuse was needed.
func (o *outcome) record(f failure, why excuse, format string, args ...any) {
	if o.allows(why) {
		o.excused[why]++
		return
	}
	f.withheld = why
	f.text = fmt.Sprintf(format, args...)
	o.failures = append(o.failures, f)
}

func (o *outcome) fail(kind string, g *group, at time.Duration, format string, args ...any) {
	o.failUnless(noExcuse, kind, g, at, format, args...)
}

func (o *outcome) failUnless(why excuse, kind string, g *group, at time.Duration, format string, args ...any) {
	o.record(failure{kind: kind, group: g, at: at}, why, format, args...)
}

// blame records a violation that a sample shows.
func (v *view) blame(m *sample, why excuse, kind, format string, args ...any) {
	f := failure{kind: kind, group: v.group, target: m.series.target, sample: m, at: momentOf(m.time)}
	v.record(f, why, format, args...)
}

// check runs all checks.
func (o *outcome) check() []failure {
	o.failures = nil
	o.excused = map[excuse]int{}
	o.views = map[*group]*view{}
	o.checkCounted()
	o.checkAccounts()
	for _, g := range o.groups {
		// What delivery has lost or held back is reported once, and not again as a fault of the sources.
		d := o.stored
		switch isWhole := o.checkDelivered(g); {
		case o.isOrdinary && o.hasRefusedLateBatches(g): // checkGaps demands that the destination's gap is listed
			d = o.loggedDatabase()
		case isWhole:
		case o.hadWrongClock(g): // a storage may refuse good samples with those of the wrong clock
			d = o.loggedDatabase()
		default:
			d = o.direct
		}
		v := o.newView(g, d)
		o.views[g] = v
		v.checkTrue()
		v.checkComplete()
		v.checkContainers()
		v.checkNeverWorse()
		v.checkCollectorsGoOn()
		v.checkPaths()
		v.checkHealthy()
		v.checkSwitchovers()
		v.checkTakeover()
		v.checkLive()
		v.checkUnlike()
		v.checkStandbysAreCounted()
		o.checkGaps(g)
	}
	return o.failures
}

// view is what a storage has of one group.
type view struct {
	*outcome
	group  *group
	all    []*series
	stored map[*series][]*sample // without the samples of a clock that is off by hours
}

// newView finds out which server has sent each stored sample.
func (o *outcome) newView(g *group, d database) *view {
	v := &view{outcome: o, group: g, stored: map[*series][]*sample{}}
	for _, key := range slices.Sorted(maps.Keys(g.series)) {
		s := g.series[key]
		v.all = append(v.all, s)
		// Servers may have the same sample of a series with timestamps of its own. That of the current source counts.
		slices.SortStableFunc(s.samples, func(a, b *sample) int { return cmp.Or(cmp.Compare(a.time, b.time), b.status-a.status) })
		for _, p := range d[key] {
			same := between(s.samples, p.time-1, p.time+1)
			i := slices.IndexFunc(same, func(m *sample) bool { return math.Float64bits(m.value) == math.Float64bits(p.value) })
			switch {
			case i < 0 && value.IsStaleNaN(p.value) && len(same) > 0 && same[0].status == 202:
				end := *same[0] // highlander ends a series that only fills have continued
				end.value = stale
				v.stored[s] = append(v.stored[s], &end)
			case i < 0:
				o.fail(kindInvented, g, momentOf(p.time), "%s has %v", key, p.value)
			case !same[i].isShifted():
				v.stored[s] = append(v.stored[s], same[i])
			}
		}
	}
	return v
}

// between returns the samples after one time and before another.
func between(list []*sample, after, before int64) []*sample {
	byTime := func(m *sample, t int64) int { return cmp.Compare(m.time, t) }
	from, _ := slices.BinarySearchFunc(list, after+1, byTime)
	to, _ := slices.BinarySearchFunc(list, before, byTime)
	return list[from:max(from, to)]
}

// visibleAt returns the sample of a series that a query for a time sees, or nil.
func (v *view) visibleAt(s *series, t int64) *sample {
	recent := between(v.stored[s], t-lookback.Milliseconds(), t+1)
	if len(recent) == 0 || recent[len(recent)-1].isMarker() {
		return nil
	}
	return recent[len(recent)-1]
}

func (v *view) isStored(m *sample) bool {
	return len(between(v.stored[m.series], m.time-1, m.time+1)) > 0
}

// seriesOf returns the series of a target that are of one kind.
func (v *view) seriesOf(t *target, k kind) []*series {
	return slices.DeleteFunc(slices.Clone(v.all), func(s *series) bool { return s.target != t || s.kind != k })
}

// targets returns the targets of the group, federated ones too.
func (v *view) targets() (list []*target) {
	for _, s := range v.all {
		if s.target != nil && !slices.Contains(list, s.target) {
			list = append(list, s.target)
		}
	}
	return list
}

// happened says whether an event of a kind concerned the group between two moments.
func (v *view) happened(kind string, from, to time.Duration) bool {
	return slices.ContainsFunc(v.story, func(e event) bool {
		return e.kind == kind && (e.group == nil || e.group == v.group) && e.at <= to && e.until >= from
	})
}

// storedUp returns the stored samples of a target's `up`.
func (v *view) storedUp(t *target) []*sample {
	if list := v.seriesOf(t, up); len(list) > 0 {
		return v.stored[list[0]]
	}
	return nil
}

func (m *sample) String() string {
	return fmt.Sprintf("%.6g at %v of %s (%d at %v)", m.value, momentOf(m.time), m.from.name, m.status, m.acked.Truncate(time.Millisecond))
}

// acked returns when the last and the first sample of a scrape were acknowledged. isWhole is false if one never was.
func (sc *scrape) acked() (first, last time.Duration, isWhole bool) {
	first, isWhole = math.MaxInt64, true
	for _, m := range sc.samples {
		if m.acked == 0 {
			isWhole = false
			continue
		}
		first, last = min(first, m.acked), max(last, m.acked)
	}
	return first, last, isWhole
}

// around returns a server's scrapes of a target before and after a time, if they are within an interval of it.
func (s *server) around(t *target, at int64) (before, after *scrape) {
	for _, sc := range s.scrapes[t] {
		switch d := sc.time - at; {
		case sc.isShifted:
		case d <= 0 && -d <= t.interval.Milliseconds():
			before = sc
		case d > 0 && d <= t.interval.Milliseconds() && after == nil:
			after = sc
		}
	}
	return before, after
}
