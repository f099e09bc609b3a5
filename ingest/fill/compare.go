package fill

import (
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
)

// Role describes how a standby relates to the current source.
type Role uint8

// The roles of a standby.
const (
	Undecided  Role = iota // it has not been compared for long enough
	Replica                // it overlaps with the current source
	Unrelated              // it does not, so all that it sends is stored
	SameServer             // it is the current source under another address
)

// Comparison compares a standby with the current source. The switchover rule and the status both read it.
type Comparison struct {
	Standby string
	Kinship Role
	// IsBehind means that the standby is silent or lags, so that it seems to lack what it has not sent yet.
	IsBehind bool

	CurrentLacks Difference // the targets that only the standby scrapes
	StandbyLacks Difference // the targets that only the current source scrapes
	Renamed      Difference // the targets that the two scrape under different labels
	// IsSmaller means that the standby has never scraped a target that the current source has recently scraped
	// successfully.
	IsSmaller bool
	// BucketsDiffer means that the standby has recently sent buckets of a shared target that the current source does
	// not have.
	BucketsDiffer bool
	// OwnTargets lists the jobs in which each of the two sources has one target that the other does not have, as when
	// each server scrapes itself. These targets do not count as lacking. They may be one target under two names. The
	// list is limited to the first namesMax.
	OwnTargets []OwnTarget

	LackedRules    Difference // the recording rules of the current source that the standby has never sent
	StoppedMetrics Difference // the metrics of shared targets that only the standby sends
}

// LooksOlder reports whether the standby seems to have missed a change of the configuration.
func (c *Comparison) LooksOlder() bool { return c.LackedRules.Count+c.StoppedMetrics.Count > 0 }

// Difference describes the targets, rules or metrics in which two sources differ.
type Difference struct {
	Count int
	For   time.Duration // for how long the oldest one has differed; 0 for renamed targets
	Names []string      // the first namesMax in order; for targets, the names of their jobs
}

// OwnTarget is a job in which each of two sources has one target of its own.
type OwnTarget struct{ Job, OfCurrent, OfStandby string }

const namesMax = 5

// add counts one target, rule or metric that has differed for lasts milliseconds. Names stays sorted, and keeps only
// the first namesMax.
func (d *Difference) add(name string, lasts int64) {
	d.Count++
	d.For = max(d.For, time.Duration(lasts)*time.Millisecond)
	if at, known := slices.BinarySearch(d.Names, name); !known && at < namesMax {
		d.Names = slices.Insert(d.Names[:min(len(d.Names), namesMax-1)], at, name)
	}
}

// Compare compares each standby's targets and metrics with the current source's. It also updates which standbys count
// as replicas: one whose targets are merely renamed becomes a replica, and one that has shared no target for a long
// time stops being one. horizon is the sample time up to which the current source has sent everything.
func (t *Table) Compare(horizon int64) (list []Comparison) {
	for i := range t.sources {
		if standby := sourceID(i + 1); standby != t.current {
			c, o := t.compareWith(standby, horizon)
			t.reviewRenamed(standby, o)
			t.reviewReplica(standby, o)
			list = append(list, c)
		}
	}
	return list
}

// comparing holds the state of one call of compareWith.
type comparing struct {
	*Table
	Comparison
	overlap
	standby sourceID
	horizon int64
	longest int64 // of the targets' intervals
	// failingFrom is the earliest time since which the current source fails a target that the standby scrapes.
	failingFrom int64
	unshared    map[string]*unsharedOfJob
}

// unsharedOfJob has the targets of a job that only one of the two sources has.
type unsharedOfJob struct{ ofCurrent, ofStandby []*target }

// compareWith compares one standby with the current source. It does not modify the table. The Comparison is for the
// caller of Compare, and the overlap is the evidence with which Compare reviews whether the standby is a replica.
func (t *Table) compareWith(standby sourceID, horizon int64) (Comparison, overlap) {
	s := t.source(standby)
	c := comparing{Table: t, standby: standby, horizon: horizon, failingFrom: forever, unshared: map[string]*unsharedOfJob{}}
	c.Comparison = Comparison{Standby: s.name, Kinship: t.roleOf(standby)}
	if c.Kinship == SameServer { // it has the same targets by definition
		c.IsBehind = s.newestBuffered < horizon-runPause
		return c.Comparison, c.overlap
	}
	for i := range t.targets.list {
		if g := &t.targets.list[i]; g.hasScrapes() {
			c.classifyTarget(g)
		}
	}
	for job, targets := range c.unshared {
		c.compareUnshared(job, targets)
	}
	slices.SortFunc(c.OwnTargets, func(a, b OwnTarget) int { return strings.Compare(a.Job, b.Job) })
	c.OwnTargets = c.OwnTargets[:min(len(c.OwnTargets), namesMax)]
	if c.Kinship == Replica { // only a replica is expected to have the same rules and metrics
		c.compareMetrics()
	} else {
		c.longest = max(c.longest, holes.PresumedInterval) // its series may have no targets
	}
	c.IsBehind = s.newestBuffered < horizon-c.longest
	return c.Comparison, c.overlap
}

// classifyTarget classifies a target by which of the two compared sources scrape it. It also collects c.overlap, which
// shows whether the standby is a replica.
func (c *comparing) classifyTarget(g *target) {
	ofCurrent := g.presenceOf(c.current)
	ofStandby := g.presenceOf(c.standby)
	c.longest = max(c.longest, g.step.interval())
	if c.Kinship == Undecided && ofStandby.newest() > c.oldUpTo() {
		// The standby has shared nothing so far. If most of its recent targets look renamed, it may be a replica with a
		// new external label; see reviewRenamed.
		c.ownTargets++
		if c.findRenamed(g, c.standby, c.current, ofStandby.newest()) != nil {
			c.renamedTargets++
		}
	}
	currentHas := c.isScraping(g, ofCurrent)
	standbyHas := c.isScraping(g, ofStandby)
	if currentHas && ofCurrent.isUp() {
		c.currentScrapes = true
	}
	if standbyHas && ofStandby.isUp() {
		c.standbyScrapes = true
	}
	// The standby has recently had buckets that the current source lacks. That does not count with a shared `up`:
	// before it is recognized, one endpoint's scrapes seem to lack the buckets of the other.
	if standbyHas && !g.sharesUp() && g.bucketsDifferAt > max(never, c.horizon-stepMax) {
		c.BucketsDiffer = true
	}
	switch {
	case currentHas == standbyHas: // both have it or neither has, but one may have missed scrapes
		c.hasCommon = c.hasCommon || currentHas
		c.countLacks(g)
	case standbyHas && c.relationOf(g, c.standby, ofStandby.newest()) == renamed:
		// It is one target under two label sets, so neither source lacks it.
		c.hasCommon = true
		c.Renamed.add(g.job, 0)
	case currentHas && c.Kinship == Replica && c.findRenamed(g, c.current, c.standby, ofCurrent.newest()) != nil:
		// This is the other half of such a pair, which is counted under the standby's labels.
	case currentHas: // it may be the server's own target; compareUnshared decides that for the whole job
		targets := c.unsharedOf(g.job)
		targets.ofCurrent = append(targets.ofCurrent, g)
	default:
		targets := c.unsharedOf(g.job)
		targets.ofStandby = append(targets.ofStandby, g)
	}
}

// isScraping reports whether a source has a target at the horizon, whether or not its scrapes succeed. It has the
// target unless it has ended the target's `up`, or its next scrape is overdue by more than half an interval.
func (c *comparing) isScraping(g *target, p presence) bool {
	return !p.hasRemoved && !holes.IsHole(c.horizon-p.took-p.newest(), max(g.interval(), p.lastDistance))
}

// unsharedOf returns the lists of a job's targets that only one of the two sources has, and creates them if needed.
func (c *comparing) unsharedOf(job string) *unsharedOfJob {
	if c.unshared[job] == nil {
		c.unshared[job] = new(unsharedOfJob)
	}
	return c.unshared[job]
}

// compareUnshared compares the targets of a job that only one of the two sources has. Each server may scrape itself
// under its own host name. So if two replicas each have exactly one target in the job that the other has never had, the
// two are recorded as a pair in OwnTargets. All other targets are checked for missed scrapes.
func (c *comparing) compareUnshared(job string, targets *unsharedOfJob) {
	var own, other *target
	if c.Kinship == Replica { // an unrelated source is expected to have targets of its own
		own = onlyUnknownTo(c.standby, targets.ofCurrent)
		other = onlyUnknownTo(c.current, targets.ofStandby)
	}
	isPaired := own != nil && other != nil
	if isPaired {
		c.OwnTargets = append(c.OwnTargets, OwnTarget{Job: job, OfCurrent: own.instance, OfStandby: other.instance})
	}
	for _, g := range slices.Concat(targets.ofCurrent, targets.ofStandby) {
		if !isPaired || g != own && g != other {
			c.countLacks(g)
		}
	}
}

// onlyUnknownTo returns the target that a source has never scraped, if a list has exactly one.
func onlyUnknownTo(source sourceID, list []*target) (only *target) {
	for _, g := range list {
		if g.presenceOf(source).newest() != never {
			continue
		}
		if only != nil {
			return nil
		}
		only = g
	}
	return only
}

// countLacks adds a target to StandbyLacks or CurrentLacks if that source has missed scrapes that the other source has;
// see lackOf. It also sets IsSmaller if the standby has never had the target.
func (c *comparing) countLacks(g *target) {
	ofCurrent := g.presenceOf(c.current)
	ofStandby := g.presenceOf(c.standby)
	if ofStandby.newest() == never && !ofCurrent.hasRemoved && ofCurrent.lastGood > max(never, c.horizon-stepMax) {
		// The current source has recently reached a target that the standby has never had.
		c.IsSmaller = true
	}
	if g.step.interval() == 0 { // without an interval, no scrape is known to be missed
		return
	}
	// A target counts as lacking only up to the standby's newest sample. After that the standby is merely silent, as
	// during a restart.
	sent := min(c.clock, c.source(c.standby).newestBuffered)
	if lasts, isLacked := g.lackOf(c.sinceResumed(ofStandby), ofCurrent, c.horizon, sent); isLacked {
		c.StandbyLacks.add(g.job, lasts)
	}
	// The log does not show what the current source scraped while it was a standby, nor its scrapes that another
	// source's have replaced. The target was also not lacking while the current source had it under other labels.
	ofCurrent.lastGood = max(ofCurrent.lastGood, c.currentSince-g.interval()/2, g.renamedAt)
	if lasts, isLacked := g.lackOf(c.sinceResumed(ofCurrent), ofStandby, c.horizon, c.clock); isLacked {
		c.CurrentLacks.add(g.job, lasts)
		c.failingFrom = min(c.failingFrom, g.failingFrom(c.current))
	}
}

// failingFrom returns the time of a source's last good scrape if the source still has the target and its scrapes are
// failing. Otherwise it returns forever.
func (g *target) failingFrom(source sourceID) int64 {
	if p := g.presenceOf(source); p.lastFailed > p.lastGood && !p.hasRemoved {
		return p.lastGood
	}
	return forever
}

// sinceResumed adjusts p so that no scrape counts as missed before the source started or resumed scraping. A server
// that starts needs a whole interval to reach every target.
func (t *Table) sinceResumed(p presence) presence {
	if p.source != 0 {
		p.lastGood = max(p.lastGood, t.source(p.source).resumedAt)
	}
	return p
}

// lackOf reports whether one source (own) has missed two consecutive scrapes of a target, while the other source has
// both and still scrapes the target. A scrape is missed if it failed, or should have finished by the horizon. A deleted
// pod does not count as lacking, although one server scrapes it a little longer. lasts is for how many milliseconds the
// target has been lacking, up to now at most.
func (g *target) lackOf(own, other presence, horizon, now int64) (lasts int64, isLacked bool) {
	interval := g.interval()
	if own.isUp() {
		interval = max(interval, own.lastDistance) // it may have a longer interval
	}
	if other.hasRemoved || holes.IsHole(horizon-other.lastGood, interval) { // the other source has lost the target too
		return 0, false
	}
	from := max(own.lastGood, other.goodSince)
	// One scrape more is normal when a pod is deleted or created, and one missed scrape is left to fills.
	otherHasTwo := other.lastGood-from > 2*interval-interval/8
	missedUpTo := max(own.lastFailed, horizon-max(own.took, other.took)-interval/2)
	if !otherHasTwo || !holes.IsHole(missedUpTo-from, interval) {
		return 0, false
	}
	return min(now, other.lastGood+interval) - max(own.lastGood+interval, other.goodSince), true
}

// compareMetrics looks for signs that the standby has missed a reload: recording rules that only the current source
// sends (LackedRules), and metrics of shared targets that only the standby still sends (StoppedMetrics). It ignores
// differences that the current source's failed scrapes since c.failingFrom can explain. For example, a rule that counts
// the targets that are down has results only on the server that cannot reach them.
func (c *comparing) compareMetrics() {
	for i := range c.metrics.list[1:] {
		m := &c.metrics.list[i+1]
		if run, ok := m.lackedRun(c.standby, c.clock); ok && run.From+runPause < c.failingFrom {
			c.LackedRules.add(m.name, run.To-run.From)
		}
		if run, ok := m.stoppedRun(c.standby, c.clock); ok && !c.liesAtFailure(run) {
			c.StoppedMetrics.add(m.name, run.To-run.From)
		}
	}
}

// liesAtFailure reports whether a period lies between the current source's last good scrape of a target and the arrival
// of its failed scrape. A metric that the target gains just then looks as if the current source had dropped it.
func (c *comparing) liesAtFailure(p fsm.Period) bool {
	return p.From > c.failingFrom && p.To <= c.failingFrom+2*c.longest+c.Delay.Milliseconds()
}

// SlowestJob returns the job with the longest scrape interval among the current source's targets. The interval is 0 if no
// target has a known one.
func (t *Table) SlowestJob() (job string, interval time.Duration) {
	for i := range t.targets.list {
		g := &t.targets.list[i]
		if !g.step.isConfirmed || g.presenceOf(t.current).hasRemoved { // the interval is a guess, or the target is gone
			continue
		}
		if own := (time.Duration(g.step.measured()) * time.Millisecond).Round(time.Second); own > interval {
			job = g.job
			interval = own
		}
	}
	return job, interval
}

// Disordered returns the number and the jobs of the targets that get no fills, because the sources' counters contradict
// their timestamps. It leaves out targets on localhost, which are different for each server. horizon is the sample time
// up to which the current source has sent everything.
func (t *Table) Disordered(horizon int64) (d Difference) {
	for i := range t.targets.list {
		if g := &t.targets.list[i]; !g.isLocal && t.blamesClocks(g, horizon) {
			d.add(g.job, 0)
		}
	}
	return d
}
