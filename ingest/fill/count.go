package fill

import (
	"cmp"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// Each sample of a standby gets one standby.Outcome in the tally of its request. The rules give the reason why a sample
// is not written. Whether the sample is covered depends on what the log contains, and this file determines that.

// usualIntervalOf returns the interval of a series in milliseconds, and never 0. While the real interval is not known,
// it presumes one minute, or five minutes if the series may belong to a slow job.
func (g *target) usualIntervalOf(r *row) int64 {
	if !r.has(hasOwnTimes) {
		return cmp.Or(g.intervalOf(r), g.interval())
	}
	if g.mayBeOfSlowJob(r) {
		return slowestInterval
	}
	return cmp.Or(g.intervalOf(r), holes.PresumedInterval)
}

// mayBeOfSlowJob reports whether a series has no interval yet, and belongs to a target that the current source sends
// without `up`. Such a target may be scraped only every few minutes, so a long interval is presumed. Otherwise each
// pause between two scrapes would be filled as a hole, and the log would never have two consecutive samples of the
// current source, whose distance shows the interval.
func (g *target) mayBeOfSlowJob(r *row) bool {
	return r.step == 0 && !r.has(isRule|isAlert) && g.isNamed && !g.hasScrapes() && g.currentSentUpTo != never
}

// outcomeOfDropped returns the outcome of a held sample that is not written. next is the current source's next sample,
// or nil. The outcome is used only for counting. Unless the servers' configurations explain the drop, a sample counts
// as covered if its series has another sample nearby, whichever rule has dropped it.
func (t *Table) outcomeOfDropped(r *row, h *held, why reason, next *wire.Reading) standby.Outcome {
	interval := t.targetOf(r).usualIntervalOf(r)
	switch {
	case why == noHole, why == hasEndedAlready: // the log has this round, or this end
		return standby.Covered
	case h.time <= r.last: // the log has moved on, with or without a hole at that time
		return t.targetOf(r).outcomeOfPast(r, t.held.sourceOf(h), h.reading().Sample)
	case why == targetIsRenamed:
		return standby.RenamedTarget
	case why == seriesOnlyOfStandby:
		return standby.OnlyOnStandby
	case why == failureOfExtra:
		return standby.FailedScrape
	case r.isLive() && holes.Covers(h.time-r.last, interval): // the log's last sample is near it
		return standby.Covered
	case next != nil && next.Kind != wire.StaleMarker && holes.Covers(next.Time-h.time, interval): // so is the next one
		return standby.Covered
	case why == sourceNeverCaughtUp:
		return standby.OldBacklog
	case why == olderThanTable:
		return standby.TooOld
	case why == scrapeIsUnknown:
		return standby.TableFull
	case r.has(isRule | isAlert):
		return standby.RuleOrAlert
	case h.kind != wire.Scraped: // `up` = 0 or a marker that only the standby had
		return standby.FailedScrape
	}
	return standby.UnsafeFill // it would have fitted a hole, but a rule did not trust it
}

// outcomeOfPast returns the outcome under which to count a standby's sample that is not stored because the log has a
// newer sample of its series, or one of the same round. The outcome is Covered if the log has a sample near its time,
// TooLate if it would have fitted a hole, and TooOld if the table cannot tell.
func (g *target) outcomeOfPast(r *row, from sourceID, s wire.Sample) standby.Outcome {
	interval := g.usualIntervalOf(r)
	age := r.last - s.Time
	isRecent := holes.Covers(max(0, age-interval), interval) // the sample before the last one is within reach
	switch {
	case s.Kind == wire.StaleMarker, age == 0: // no value is missing, or the log has this very time
		return standby.Covered
	case g.intervalOf(r) == 0: // the series is too new to tell
		return standby.TooOld
	case holes.Covers(age, interval) && (r.isLive() || !r.has(followsHole)):
		// The log's last sample is near it. A stale marker after a hole does not count: it stands for no value.
		return standby.Covered
	case isRecent && r.has(followsHole): // it lies in the hole before the log's last sample
		return standby.TooLate
	case isRecent: // it lies between the log's last two samples, which leave no hole
		return standby.Covered
	case !r.has(isScraped): // the row knows no older samples, and there are no scrapes to look at
		return standby.TooOld
	}
	// For an older time, the target's scrapes show whether there was a hole.
	sc := g.find(from, s.Time)
	if sc != nil && sc.has(isInNoHole) { // another series of its scrape has found that out
		return standby.Covered
	}
	near := g.after(s.Time-interval*3/4, isTakenAndGood)
	switch {
	case near != nil && holes.Covers(near.time-s.Time, interval):
		if sc != nil {
			sc.flags |= isInNoHole // for its other series
		}
		return standby.Covered
	case g.before(s.Time, isTaken) == nil: // the table knows no scrape from that far back
		return standby.TooOld
	}
	return standby.TooLate
}

// outcomeOfAlert returns the outcome under which to count a replica's sample of an ALERTS series. Such samples are
// never stored. The sample is covered if the log shows the alert in the same state, active or resolved, and otherwise
// counts as withheld.
func (g *target) outcomeOfAlert(r *row, s wire.Sample) standby.Outcome {
	reach := cmp.Or(2*g.intervalOf(r), holes.PresumedInterval) // the current source's next result may be on its way
	bothFire := r.isLive() && holes.Covers(s.Time-r.last, reach)
	bothHaveResolved := !r.isLive() && s.Kind == wire.StaleMarker
	if bothFire || bothHaveResolved {
		return standby.Covered
	}
	return standby.RuleOrAlert
}

// withheldCounts counts the outcomes in one period of Expire, for the status. Each target and metric counts its own
// withheld samples.
type withheldCounts struct {
	now  standby.Outcomes
	last Withheld
}

// Withheld describes the standbys' samples that were withheld in the last period of Expire.
type Withheld struct {
	Share  float64         // of all that had an outcome
	Reason standby.Outcome // the most frequent one
	// Job and Metric have the most withheld samples. If Job is set, Metric is empty unless it has at least half of
	// them.
	Job, Metric string
	// Periods is the number of consecutive periods in which Share was at least withheldShareMin.
	Periods int
}

const withheldShareMin = 0.01

// countForStatus records the outcome of a sample for the status. The first of consecutive withheld samples is not
// counted: whenever a series begins or ends, one server sees it for a moment longer than the other.
func (t *Table) countForStatus(r *row, o standby.Outcome) {
	if o == standby.OldBacklog { // it may still be stored
		return
	}
	isFirst := o.IsWithheld() && !r.has(wasWithheld)
	r.set(wasWithheld, o.IsWithheld())
	if isFirst {
		return
	}
	t.withheld.now[o]++
	if o.IsWithheld() {
		t.targetOf(r).withheld++
		t.metrics.list[r.metric].withheld++
	}
}

// Withheld describes the samples that were recently withheld.
func (t *Table) Withheld() Withheld { return t.withheld.last }

// endWithheldPeriod computes the result of Withheld from the outcomes counted since the last run of Expire, and resets
// the counts. It finds the share of withheld samples, their most frequent reason, and the job and the metric that have
// most of them. If nothing was counted, the previous result stays.
func (t *Table) endWithheldPeriod() {
	var all, withheld uint64
	w := Withheld{Reason: standby.RenamedTarget}
	for i, count := range t.withheld.now {
		all += count
		if o := standby.Outcome(i); o.IsWithheld() {
			withheld += count
			if count > t.withheld.now[w.Reason] {
				w.Reason = o
			}
		}
	}
	if all == 0 {
		return // the scrapes are further apart than the periods
	}
	byJob := map[string]uint64{}
	for i := range t.targets.list {
		if g := &t.targets.list[i]; g.withheld > 0 {
			byJob[g.job] += uint64(g.withheld)
			g.withheld = 0
		}
	}
	for job, count := range byJob {
		if count > byJob[w.Job] || count == byJob[w.Job] && job < w.Job { // a tie must not depend on the map's order
			w.Job = job
		}
	}
	var most uint32
	for i := range t.metrics.list {
		m := &t.metrics.list[i]
		if m.withheld > most {
			most = m.withheld
			w.Metric = m.name
		}
		m.withheld = 0
	}
	if w.Job != "" && 2*uint64(most) < withheld { // the job is affected as a whole, so one metric would mislead
		w.Metric = ""
	}
	w.Share = float64(withheld) / float64(all)
	if w.Share >= withheldShareMin { // a problem is reported only if this lasts
		w.Periods = t.withheld.last.Periods + 1
	}
	t.withheld = withheldCounts{last: w}
}
