package server

import (
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

// lossMemory is how long a problem stays after the last dropped sample: an operator who was woken must still see it.
const lossMemory = 30 * time.Minute

// dropMemory has the reasons for dropped samples that are a problem, each with the time without drops after which the problem is over.
var dropMemory = map[string]time.Duration{
	egress.DroppedTooOld: lossMemory, egress.DroppedFull: lossMemory, egress.DroppedOutOfOrder: 2 * time.Minute,
}

// dropCounts has the samples that were dropped lately. Every node counts them, so a new leader knows since when. After the time in
// dropMemory the count begins anew.
type dropCounts map[dropID]dropCount

type dropID struct{ destination, reason string }

type dropCount struct {
	total       uint64    // the replicated counter: all samples that were ever dropped for this reason
	samples     uint64    // dropped between since and last
	since, last time.Time // when the first and the last of the counted samples were dropped
}

// update returns the counts after the replicated counters were read again. The first call only stores the totals, because this node does
// not know when those samples were dropped.
func (c dropCounts) update(destinations []fsm.Destination, now time.Time) dropCounts {
	next := make(dropCounts, len(destinations))
	for _, d := range destinations {
		for reason, memory := range dropMemory {
			id := dropID{d.Name, reason}
			count, total := c[id], d.Dropped[reason]
			if c != nil && total > count.total {
				if now.Sub(count.last) >= memory {
					count.samples, count.since = 0, now
				}
				count.samples, count.last = count.samples+total-count.total, now
			}
			count.total = total
			next[id] = count
		}
	}
	return next
}

// describeDrops begins a problem about the samples that were lately dropped for a reason. It returns false if there are none.
func (l *observation) describeDrops(destination, reason string) (Problem, bool) {
	count := l.drops[dropID{destination, reason}]
	age := max(l.now.Sub(count.last), time.Second)
	return Problem{
		Subject: destination, Since: count.since,
		Detail: fmt.Sprintf("At least %s, the last one %s ago.", CountText(count.samples, "sample"), DurationText(age)),
	}, age < dropMemory[reason]
}

// outOfOrderAfter is how long samples must be refused as out of order to be a problem. After a change of leader, that is normal for a
// moment.
const outOfOrderAfter = 10 * time.Minute

// findSamplesDropped finds destinations that lose samples because their backlog had no room, or because the samples are out of order.
func findSamplesDropped(l *observation, report func(Problem)) {
	for _, d := range l.destinations {
		if p, found := l.describeDrops(d.Name, egress.DroppedFull); found {
			p.Effect, p.Text = DataLost, fmt.Sprintf("The oldest samples for %s were dropped to make room: they are lost", d.Name)
			p.Action = "Make the storage take more samples. Or raise the limit that was reached: max_backlog_bytes or storage.max_bytes."
			report(p)
		} else if p, found := l.describeDrops(d.Name, egress.DroppedOutOfOrder); found && l.now.Sub(p.Since) >= outOfOrderAfter {
			p.Text = d.Name + " keeps refusing samples as out of order"
			p.Action = "See in the log of the storage which series these are. Usually two groups or two targets send the same labels."
			report(p)
		}
	}
}

// findSamplesTooOld finds destinations that refuse samples as too old: these samples are lost. The counter includes samples that highlander
// itself drops because of sample_age_limit, as the operator wants. So with that setting the problem is only a warning.
func findSamplesTooOld(l *observation, report func(Problem)) {
	for _, d := range l.destinations {
		p, found := l.describeDrops(d.Name, egress.DroppedTooOld)
		if !found {
			continue
		}
		p.Effect, p.Text = DataLost, d.Name+" has refused samples as too old: they are lost"
		p.Action = fmt.Sprintf("Stop the loss: `highlander destination pause %s`. Let the storage take older samples; in Prometheus, "+
			"raise out_of_order_time_window and reload. Then: `highlander destination resume %[1]s`", shellWord(d.Name))
		if slices.ContainsFunc(l.config.RemoteWrite, func(r config.RemoteWrite) bool { return r.Name == d.Name && r.QueueConfig.SampleAgeLimit > 0 }) {
			p.Effect, p.Text = "", fmt.Sprintf("Samples for %s were dropped as too old, for its sample_age_limit or for the storage", d.Name)
		}
		report(p)
	}
}
