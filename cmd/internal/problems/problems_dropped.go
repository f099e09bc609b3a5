package problems

import (
	"fmt"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

// lossMemory is how long a problem stays after the last dropped sample: an operator who was woken must still see it.
const lossMemory = 30 * time.Minute

// dropMemory has the reasons for dropped samples that are a problem, each with the time without drops after which the problem is over.
var dropMemory = map[string]time.Duration{
	egress.DroppedTooOld: lossMemory, egress.DroppedFull: lossMemory, egress.DroppedOutOfOrder: 2 * time.Minute,
	fsm.DroppedTrimmed: lossMemory, egress.DroppedRefused: lossMemory,
	egress.DroppedInvalid: lossMemory, egress.DroppedUnsendable: lossMemory,
	egress.DroppedCustomBuckets: lossMemory, egress.DroppedUnconfirmed: lossMemory,
	fsm.DroppedReplayNoRoom: lossMemory, unheld: lossMemory,
}

// DropCounts has the samples that were dropped lately. Every node counts them, so a new leader knows since when. After the time in
// dropMemory the count begins anew.
type DropCounts map[dropID]dropCount

type dropID struct{ destination, reason string }

type dropCount struct {
	total       uint64    // the replicated counter: all samples that were ever dropped for this reason
	samples     uint64    // dropped between since and last
	since, last time.Time // when the first and the last of the counted samples were dropped
}

// Update returns the counts after the replicated counters were read again. The first call only stores the totals, because this node does
// not know when those samples were dropped.
func (c DropCounts) Update(destinations []fsm.Destination, now time.Time) DropCounts {
	next := make(DropCounts, len(destinations))
	for _, d := range destinations {
		for reason, memory := range dropMemory {
			id := dropID{d.Name, reason}
			count, total := c[id], d.Dropped[reason]
			if reason == unheld {
				total = d.Unheld
			}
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
func (l *Observation) describeDrops(destination, reason string) (api.Problem, bool) {
	count := l.Drops[dropID{destination, reason}]
	age := max(l.Now.Sub(count.last), time.Second)
	return api.Problem{
		Subject: destination, Since: count.since,
		Detail: fmt.Sprintf("At least %s, the last one %s ago.", text.Count(count.samples, "sample"), text.Duration(age)),
	}, age < dropMemory[reason]
}

// outOfOrderAfter is how long samples must be refused as out of order to be a problem. After a change of leader, that is normal for a
// moment.
const outOfOrderAfter = 10 * time.Minute

const refusedAdvice = "Fix or drop the refused series: `highlander dead-letter list` shows what the storage says."

// dropProblems describe the problem samples_dropped for each reason, the worst one first.
var dropProblems = []struct {
	reason, effect string
	after          time.Duration // how long samples must be dropped to be a problem
	text, action   string        // text is a format for the name of the destination
}{
	{
		reason: egress.DroppedFull, effect: api.DataLost, text: "The oldest samples for %s were dropped to make room: they are lost",
		action: "Make the storage take more samples. Or raise the limit that was reached: max_backlog_bytes or storage.max_bytes.",
	}, {
		reason: egress.DroppedUnsendable, text: "Samples for %s were dropped, because their batch cannot be read",
		action: "The leader's log says why. `highlander wal verify` checks the log of a node.",
	}, {
		reason: egress.DroppedInvalid, text: "Samples for %s were dropped, because they have invalid labels after relabelling",
		action: "Correct the write_relabel_configs of this destination, and reload.",
	}, {
		reason: egress.DroppedRefused, text: "Samples that %s refused were dropped: they could not be kept as dead letters",
		action: refusedAdvice + " If that list is empty, the storage has not named the series: see its log.",
	}, {
		reason: fsm.DroppedTrimmed, text: "Dead letters of %s were dropped to make room for newer ones",
		action: refusedAdvice + " To keep more of them, raise storage.dead_letter_max_bytes and restart.",
	}, {
		reason: fsm.DroppedReplayNoRoom, text: "A replay to %s was ended to make room in the log",
		action: "Make the storage take more samples, or raise storage.max_bytes. Then replay what the log still has.",
	}, {
		reason: egress.DroppedCustomBuckets,
		text:   "Histograms with custom buckets for %s were dropped: it gets remote write 1.0, which needs classic histograms",
		action: "Set protobuf_message: " + config.MessageV2 + " if the storage speaks it. " +
			"Otherwise turn off convert_classic_histograms_to_nhcb in the sources.",
	}, {
		reason: egress.DroppedUnconfirmed,
		text:   "%s has refused a part of some requests without saying how much: most of these samples may be stored",
		action: "The storage's log or its count of discarded samples says what is missing. " +
			"After a change of leader or a lost response, these are usually repeats, and nothing is.",
	}, {
		reason: egress.DroppedOutOfOrder, after: outOfOrderAfter, text: "%s keeps refusing samples as out of order",
		action: "See in the log of the storage which series these are. Usually two groups or two targets send the same labels.",
	},
}

// findSamplesDropped reports one problem for each destination that loses samples, about the worst reason.
func findSamplesDropped(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		for _, drop := range dropProblems {
			if p, found := l.describeDrops(d.Name, drop.reason); found && l.Now.Sub(p.Since) >= drop.after {
				p.Effect, p.Text, p.Action = drop.effect, fmt.Sprintf(drop.text, d.Name), drop.action
				report(p)
				break
			}
		}
	}
}
