package fill

import (
	"math"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// This file tracks what the comparison needs to know about metric names: which metrics a target has, and which metrics
// only one source sends.

// metrics are the names of a table's series.
type metrics struct {
	list   []metric // position 0 stands for the names that have found no room
	byName map[string]uint16
	found  uint16 // position of the name that was found last
}

// metric is a name, with the sample times at which the sources have sent it.
type metric struct {
	ofCurrent fsm.Period // its last run
	// onlyOfStandbys is the last run in which standbys had the metric in targets that the current source scraped
	// without it.
	onlyOfStandbys fsm.Period
	// standbys is the set of standbys that have recently sent the metric, if it is a rule. Otherwise it is the set that
	// sent the metric during onlyOfStandbys.
	standbys sourceSet
	name     string
	hash     uint32
	withheld uint32 // samples; see withheldCounts
	idle     uint8  // calls of Expire since a standby has sent the rule
	// A name with a colon counts as a rule unless most of its series are scraped, which makes ruleVotes negative. One
	// scraped series is not enough: among thousands of targets, one may have the timestamps of a rule by chance.
	ruleVotes int32
	ifScraped holes.Traits
	isRule    bool
	isEnded   bool // the current source's last sample of the rule is a stale marker
}

type sourceSet [4]uint64

func (s *sourceSet) add(id sourceID)      { s[id/64] |= 1 << (id % 64) }
func (s *sourceSet) has(id sourceID) bool { return s[id/64]&(1<<(id%64)) != 0 }

var noPeriod = fsm.Period{From: never, To: never}

const (
	nameBytesMax = 128
	// runPause is the longest pause within a run of a metric. A run is over when it has paused for so long.
	runPause = 2*holes.PresumedInterval + holes.PresumedInterval/2
)

// findMetric returns the position of a name, and adds it if it is new. It returns 0 if there is no room for a new name.
func (t *Table) findMetric(name string) uint16 {
	m := &t.metrics
	name = name[:min(len(name), nameBytesMax)]
	if m.list[m.found].name == name { // the series of a metric follow each other
		return m.found
	}
	at, isKnown := m.byName[name]
	m.found = at
	if isKnown {
		return at
	}
	if len(m.list) > math.MaxUint16 { // a row has only 16 bits for the position
		return 0
	}
	hasRoom := t.charge(metricBytes + int64(len(name)))
	if !hasRoom {
		return 0
	}
	m.found = uint16(len(m.list))
	name = strings.Clone(name)
	m.list = append(m.list, metric{
		name: name, hash: hashOfName(name), isRule: wire.IsRule(name),
		ofCurrent: noPeriod, onlyOfStandbys: noPeriod,
	})
	m.byName[name] = m.found
	return m.found
}

// traitsOfNew returns the traits of a new series of a metric, such as counter, bucket or rule. A colon in the name
// suggests a recording rule, unless most series of the metric have turned out to be scraped. ruleVotes tracks that
// majority: each series that starts as a rule adds one vote, which recordScraped may reverse. The traits that such a
// series would then get are saved in ifScraped.
func (m *metric) traitsOfNew(described holes.Metric) holes.Traits {
	traits := described.Traits()
	if !traits.Has(holes.Rule) || !wire.IsRule(m.name) { // the name has no colon, or has found no room in the table
		return traits
	}
	m.ifScraped = described.TraitsIfScraped()
	if !m.isRule { // the metric has turned out to be scraped, as all of vLLM's are
		return m.ifScraped
	}
	m.ruleVotes = min(m.ruleVotes, math.MaxInt32-1) + 1
	return traits
}

// recordScraped records that a series has the times of its target's scrapes. It then does not count as a rule, whatever
// its name. If it was counted as a rule, its votes in scrapedVotes and ruleVotes are reversed, which changes each by
// two. Once most series of the metric are scraped, the metric stops counting as a rule too.
func (t *Table) recordScraped(r *row) {
	r.flags = r.flags&^hasOwnTimes | isScraped
	if !r.has(isRule) {
		return
	}
	m := &t.metrics.list[r.metric]
	r.flags = r.flags&^(isRule|isBucket) | rowFlags(m.ifScraped)
	t.scrapedVotes += 2
	t.addToSketch(r)
	m.ruleVotes -= 2
	if m.isRule && m.ruleVotes < 0 {
		m.isRule = false
		m.isEnded = false
	}
}

// ScrapedWithColon returns the names of the metrics that look like recording rules, and are scraped.
func (t *Table) ScrapedWithColon() map[string]bool {
	names := map[string]bool{}
	for i := range t.metrics.list {
		if m := &t.metrics.list[i]; m.ruleVotes < 0 {
			names[m.name] = true
		}
	}
	return names
}

// recordMetricOfCurrent extends the run in which the current source sends the sample's metric. A new run begins after a
// long pause, or after a stale marker of a rule. Compare uses the runs to find a standby with an older configuration.
func (t *Table) recordMetricOfCurrent(r *row, s wire.Sample) {
	m := &t.metrics.list[r.metric]
	switch {
	case s.Time <= m.ofCurrent.To: // another series of the metric has got further
		return
	case s.Kind == wire.StaleMarker: // it ends a rule's run. A scraped metric goes on in other targets
		m.isEnded = m.isRule
		return
	case m.isEnded || s.Time-m.ofCurrent.To > runPause: // the metric is new or back, so a new run begins
		m.ofCurrent.From = s.Time
		m.isEnded = false
	}
	m.ofCurrent.To = s.Time
}

// recordMetricOfStandby records a standby's sample of a rule, or of a series that the current source is not sending.
// For a rule, it notes that this standby has it. For a scraped metric that is missing from the current source's good
// scrapes, it extends m.onlyOfStandbys, the run in which only standbys send the metric. Compare uses both to find a
// standby with an older configuration.
func (t *Table) recordMetricOfStandby(r *row, from sourceID, s wire.Sample) {
	m := &t.metrics.list[r.metric]
	if m.isRule {
		m.standbys.add(from)
		m.idle = 0
		return
	}
	isExposed := r.has(isScraped) && !r.has(isUp|isReport)
	if !isExposed || s.Kind != wire.Scraped || s.Time <= r.last { // only a new value from a target shows a difference
		return
	}
	// Suppose that a new metric_relabel_config drops the metric, and the standby has missed that reload. The current
	// source then scrapes the target successfully in the same round, but has stopped sending the metric for all
	// targets.
	g := t.targetOf(r)
	own := g.presenceOf(t.current)
	isScrapedWell := own.isUp() && !g.sharesUp() && !holes.IsHole(s.Time-own.lastGood, g.interval())
	if !isScrapedWell || own.lastGood <= m.ofCurrent.To {
		// A failed or missed scrape explains the absence, or the current source still sends the metric.
		return
	}
	if m.onlyOfStandbys.From <= m.ofCurrent.To || s.Time-m.onlyOfStandbys.To > runPause {
		// A new run begins: the current source has sent the metric since the last one began, or that one has paused.
		m.onlyOfStandbys.From = s.Time
		m.standbys = sourceSet{}
	}
	m.onlyOfStandbys.To = max(m.onlyOfStandbys.To, s.Time)
	m.standbys.add(from)
}

// lackedRun returns the run of a rule that the current source sends and the standby has not sent. ok is false unless
// the run is still continuing at now.
func (m *metric) lackedRun(standby sourceID, now int64) (run fsm.Period, ok bool) {
	goesOn := !m.isEnded && now-m.ofCurrent.To <= runPause
	return m.ofCurrent, goesOn && m.isRule && !m.standbys.has(standby)
}

// stoppedRun returns the run in which a standby has had a metric of shared targets, and the current source has not. ok
// is false unless the run is still continuing at now.
func (m *metric) stoppedRun(standby sourceID, now int64) (run fsm.Period, ok bool) {
	run = m.onlyOfStandbys
	goesOn := run.From > m.ofCurrent.To && now-run.To <= runPause
	return run, goesOn && !m.isRule && m.standbys.has(standby)
}

// forgetRoles prepares a metric for a new current source. The runs compare standbys with the former source, so they are
// reset. The former source becomes a standby that is known to have the rules that it has sent.
func (m *metric) forgetRoles(former sourceID) {
	if m.isRule && m.ofCurrent != noPeriod {
		m.standbys.add(former)
		m.idle = 0
	}
	m.ofCurrent = noPeriod
	m.onlyOfStandbys = noPeriod
}

// ageMetrics counts a run of Expire for each metric. If no standby has sent a recording rule for more than idleMax
// runs, it clears the set of standbys that have the rule, so that Compare can report the rule as lacking.
func (t *Table) ageMetrics() {
	for i := range t.metrics.list {
		m := &t.metrics.list[i]
		m.idle = min(m.idle, idleMax) + 1
		if m.isRule && m.idle > idleMax {
			m.standbys = sourceSet{}
		}
	}
}

// nameSketch is an unbiased sample of a target's metric names. Each element holds the smallest hash of the names that
// map to it.
type nameSketch [16]uint16

// addToSketch adds the metric name of a series to its target's sketch, by which a renamed target is recognized. Series
// that the server itself creates say nothing about the target, and are left out.
func (t *Table) addToSketch(r *row) {
	if r.has(isUp|isReport|isRule|isAlert) || r.metric == 0 {
		return
	}
	t.targetOf(r).names.add(t.metrics.list[r.metric].hash)
}

// hashOfName returns the hash under which a metric name enters a sketch. It truncates a long name as findMetric does.
func hashOfName(name string) uint32 {
	return uint32(xxh3.HashString(name[:min(len(name), nameBytesMax)]))
}

// add adds a metric name by its hash. The lower bits choose the element, and the upper bits compete for its minimum.
// The value is made odd, because 0 marks an empty element.
func (s *nameSketch) add(hash uint32) {
	place := &s[hash%uint32(len(s))]
	if value := uint16(hash>>16) | 1; *place == 0 || value < *place {
		*place = value
	}
}

// isMostlyLike reports whether at least about half of the names that either target has are in both. The share of used
// elements that are equal in the two sketches estimates that, as in MinHash.
func (s *nameSketch) isMostlyLike(other *nameSketch) bool {
	var used, same int
	for i := range s {
		switch {
		case s[i] == 0 && other[i] == 0: // neither target has a name for this element
		case s[i] == other[i]:
			same++
			used++
		default:
			used++
		}
	}
	return holes.HaveSameMetrics(same, used)
}
