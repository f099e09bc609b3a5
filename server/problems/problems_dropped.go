package problems

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

// lossMemory is how long a problem remains after the last dropped sample, so that an operator who was paged can still
// see it.
const lossMemory = 30 * time.Minute

// dropMemory returns how long no samples must be dropped for a reason before its problem is resolved. It is short for
// out-of-order refusals, so that the few after each change of leader do not add up to one long streak.
func dropMemory(reason string) time.Duration {
	if reason == egress.DroppedOutOfOrder {
		return 2 * time.Minute
	}
	return lossMemory
}

// isIntended reports whether an operator has asked for the drops with this reason. All other drops are a problem, even
// if dropProblems has no entry for them.
func isIntended(reason string) bool {
	return api.IsFiltered(reason) || reason == egress.DroppedSkipped || reason == fsm.DroppedPurged
}

// DropCounts counts recently dropped samples. Every node counts them, so that a new leader knows when the drops began.
// A count restarts after dropMemory without drops.
type DropCounts map[dropID]dropCount

type dropID struct{ destination, reason string }

type dropCount struct {
	total       uint64    // the replicated counter: all samples that were ever dropped for this reason
	samples     uint64    // dropped between since and last
	since, last time.Time // when the first and the last of the counted samples were dropped
}

// Update returns the counts of recent drops, by destination and reason, after the replicated counters were read again.
// What a counter has gained since the last call counts as dropped now. The first call, on a nil map, only stores the
// totals, because this node does not know when those samples were dropped. Held samples that were never replayed are
// tracked too, under the reason unheld.
func (c DropCounts) Update(destinations []fsm.Destination, now time.Time) DropCounts {
	next := make(DropCounts, len(destinations))
	for _, d := range destinations {
		totals := map[string]uint64{unheld: d.Unheld}
		maps.Copy(totals, d.Dropped)
		_, isKnown := c[dropID{d.Name, unheld}]
		isRenamed := !isKnown && !d.Entry.IsZero() && now.Sub(time.UnixMilli(d.Added)) > failingAfter
		for reason, total := range totals {
			id := dropID{d.Name, reason}
			count := c[id]
			if c != nil && !isRenamed && total > count.total {
				if now.Sub(count.last) >= dropMemory(reason) {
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

// describeDrops returns a partly filled problem about the samples that were recently dropped for a reason. It returns
// false if there are none, or if they have been restored.
func (l *Observation) describeDrops(destination, reason string) (api.Problem, bool) {
	count := l.Drops[dropID{destination, reason}]
	age := max(l.Now.Sub(count.last), time.Second)
	if age >= dropMemory(reason) {
		return api.Problem{}, false
	}
	detail := fmt.Sprintf("At least %s, the last one %s ago.", humanize.Count(count.samples, "sample"), humanize.Duration(age))
	return api.Problem{Subject: destination, Since: count.since, Detail: detail + l.quoteStorage(destination, reason)},
		!l.isRestored(destination, reason)
}

// isRestored reports whether recently lost samples were listed as gaps, and these gaps are closed. Some may be
// acknowledged instead, such as the gap of a group that the destination filters out. A gap records when it last grew, so
// one of them must be as recent as the last drop. Otherwise samples were lost outside any gap.
func (l *Observation) isRestored(destination, reason string) bool {
	const slack = time.Minute // between a drop, its gap, and this node's look at the counters
	since, causes := l.Drops[dropID{destination, reason}].since, []string{reason}
	switch reason {
	case egress.DroppedFull:
	case unheld: // the gaps date from when the samples were refused, and their hold began
		since = since.Add(-fsm.HoldFor)
		causes = []string{egress.DroppedTooOld, egress.DroppedOutOfOrder}
	default:
		return false
	}
	coversLast, isAnyClosed := false, false
	for i := range l.Gaps.Gaps {
		g := &l.Gaps.Gaps[i]
		if g.Destination != destination || !slices.Contains(causes, g.Cause) || since.Sub(g.FoundAt) > slack {
			continue
		}
		if g.State == api.GapOpen {
			return false
		}
		isAnyClosed = isAnyClosed || g.State == api.GapClosed
		coversLast = coversLast || l.Drops[dropID{destination, g.Cause}].last.Sub(g.FoundAt).Abs() <= slack
	}
	return coversLast && isAnyClosed
}

// quoteStorage returns a sentence that quotes the storage's last response that caused drops with this reason, or an
// empty string if none is known.
func (l *Observation) quoteStorage(destination, reason string) string {
	last, isKnown := l.Deliveries[destination].LastDrops[reason]
	if !isKnown {
		return ""
	}
	return fmt.Sprintf(" The storage's last response: %s", last.Answer)
}

// outOfOrderAfter is how long small numbers of samples must keep being refused as out of order before that is a
// problem. Such refusals are normal for a moment after a change of leader.
const outOfOrderAfter = 10 * time.Minute

const outOfOrderAdvice = "The storage's log names the series. " +
	"Usually two groups or two targets send the same labels. " +
	"If an exporter sets old timestamps, the storage needs an out-of-order window."

const refusedAdvice = "Fix or drop the refused series: `highlander dead-letter list` shows what the storage says."

// dropProblem describes the problem samples_dropped for a reason.
type dropProblem struct {
	reason, effect string
	after          time.Duration // how long samples must be dropped to be a problem
	text, action   string        // text is a format for the name of the destination
	key            string        // the key that action advises to raise, if that may need a restart
}

// dropProblems is sorted by severity, the worst reason first.
var dropProblems = []dropProblem{
	{
		reason: egress.DroppedFull, effect: api.DataLost, text: "The oldest samples for %s were dropped to make room: they are lost",
		action: "Increase the storage's throughput. Or raise the limit that was reached: max_backlog_bytes or storage.max_bytes.",
		key:    "storage.max_bytes",
	}, {
		reason: egress.DroppedUnsendable, text: "Samples for %s were dropped, because they are damaged or too large to convert",
		action: "The leader's log says which. If a histogram has too many buckets, drop it with write_relabel_configs. " +
			"Otherwise check the log of each node with `highlander wal verify`.",
	}, {
		reason: egress.DroppedInvalid, text: "Samples for %s were dropped, because they have invalid labels after relabelling",
		action: "Correct the write_relabel_configs of this destination, and reload.",
	}, {
		reason: egress.DroppedRefused, text: "Samples that %s refused were dropped: they could not be kept as dead letters",
		action: refusedAdvice + " If that list is empty, the storage's response did not name the series: check its log.",
	}, {
		reason: fsm.DroppedTrimmed, text: "Dead letters of %s were dropped to make room for newer ones",
		action: refusedAdvice + " To keep more of them, raise storage.dead_letter_max_bytes and restart.",
		key:    "storage.dead_letter_max_bytes",
	}, {
		reason: fsm.DroppedReplayNoRoom, text: "A replay to %s was aborted to make room in the log",
		action: "Increase the storage's throughput, or raise storage.max_bytes. Then replay the samples that are still in the log.",
		key:    "storage.max_bytes",
	}, {
		reason: "duplicate", text: "%s has refused samples as duplicates: it has different values for the same series and timestamps",
		action: "The storage's log names the series. Usually two groups or two targets send the same labels, or " +
			"write_relabel_configs remove the label that tells them apart.",
	}, {
		reason: egress.DroppedUnconfirmed,
		text:   "%s has refused part of some requests without saying how much: most of these samples may be stored",
		action: "The storage's log or its count of discarded samples shows what is missing. " +
			"After a change of leader or a lost response, these samples were usually sent twice, and nothing is missing.",
	}, {
		reason: egress.DroppedOutOfOrder, after: outOfOrderAfter, text: "%s keeps refusing samples as out of order",
		action: outOfOrderAdvice,
	},
}

// findSamplesDropped reports one problem for each destination that loses samples, about the worst reason. If the
// storage has recently refused a large part of one group as out of order, that takes precedence over every reason that
// is only a warning.
func findSamplesDropped(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		p, isFound := l.describeWorstDrop(d.Name)
		isLargeLoss := d.OutOfOrder.Lost > 0 && l.Now.Sub(d.OutOfOrder.Time) < lossMemory
		switch {
		case isLargeLoss && p.Effect != api.DataLost:
			report(l.describeLargeLoss(d.Name, d.OutOfOrder))
		case isFound:
			report(p)
		}
	}
}

// describeWorstDrop returns the problem for the most severe reason for which a destination has recently dropped
// samples, or false if there is none. A reason counts only once its drops have lasted for its dropProblem.after.
func (l *Observation) describeWorstDrop(destination string) (api.Problem, bool) {
	for _, drop := range slices.Concat(dropProblems, l.unexplainedDrops(destination)) {
		if p, found := l.describeDrops(destination, drop.reason); found && l.Now.Sub(p.Since) >= drop.after {
			p.Effect, p.Text, p.Action = drop.effect, fmt.Sprintf(drop.text, destination), l.restartFirst(drop.key, drop.action)
			p.Cause = causeOf(drop.reason)
			p.Reason = drop.reason
			return p, true
		}
	}
	return api.Problem{}, false
}

// describeLargeLoss returns the problem for a minute in which the storage refused more than 1% of a group's samples as
// out of order. Such refusals are harmless if the samples were merely sent twice, so they are normally reported only
// after outOfOrderAfter. loss excludes samples that may have been sent twice, so it is reported immediately.
func (l *Observation) describeLargeLoss(destination string, loss egress.GroupLoss) api.Problem {
	age := max(l.Now.Sub(loss.Time), time.Second)
	group := path.Join(loss.Group.Tenant, loss.Group.Name)
	return api.Problem{
		Subject: destination, Reason: egress.DroppedOutOfOrder, Cause: causeOf("large_loss", l.commonPart(group, destination)),
		Text: fmt.Sprintf("%s has refused %d of %d samples of group %s as out of order within a minute",
			destination, loss.Lost, loss.Samples, humanize.Name(group)),
		Detail: fmt.Sprintf("That was %s ago.", humanize.Duration(age)) + l.quoteStorage(destination, egress.DroppedOutOfOrder),
		Action: outOfOrderAdvice,
	}
}

// unexplainedDrops returns a generic dropProblem for each unintended drop reason of a destination that no other problem
// covers.
func (l *Observation) unexplainedDrops(destination string) (list []dropProblem) {
	for id := range l.Drops {
		isExplained := id.reason == egress.DroppedTooOld || id.reason == unheld ||
			slices.ContainsFunc(dropProblems, func(p dropProblem) bool { return p.reason == id.reason })
		if id.destination == destination && !isExplained && !isIntended(id.reason) {
			list = append(list, dropProblem{
				reason: id.reason, text: "Samples for %s were dropped with the reason " + id.reason,
				action: "Check the logs of the leader and the storage for details.",
			})
		}
	}
	slices.SortFunc(list, func(a, b dropProblem) int { return strings.Compare(a.reason, b.reason) })
	return list
}

// unheld is the pseudo-reason under which DropCounts tracks fsm.Destination.Unheld.
const unheld = "unheld"

// findSamplesTooOld reports one problem for each destination that refuses samples as too old. The log holds such
// samples for a replay, and they are lost if the hold ends first (isLosing). The cases are, in order: samples are held,
// and some may be lost already; the held samples are lost; or samples were dropped without being held, because of
// sample_age_limit.
func findSamplesTooOld(l *Observation, report func(api.Problem)) {
	for _, d := range l.Destinations {
		dropped, isDropping := l.describeDrops(d.Name, egress.DroppedTooOld)
		lost, isLosing := l.describeDrops(d.Name, unheld)
		hasAgeLimit := l.ageLimit(d.Name) > 0
		switch held := l.Deliveries[d.Name].Held; {
		case held != nil:
			p := l.describeHeld(d.Name, held)
			if isLosing {
				p.Effect, p.Text = api.DataLost, d.Name+" has refused samples as too old: some are lost, the others can be sent again"
				p.Detail += " Lost: " + lost.Detail
				p.Action = stopLoss(d.Name, l.heldAdvice(d.Name, held)) + ". " + replayAdvice(d.Name)
			}
			if d.IsBacklogTooOld {
				p.Detail += " New samples are waiting behind the refused ones."
			}
			p.Detail += cmp.Or(l.quoteStorage(d.Name, egress.DroppedTooOld), l.quoteStorage(d.Name, egress.DroppedOutOfOrder))
			report(p)
		case isLosing:
			lost.Detail += l.quoteStorage(d.Name, egress.DroppedTooOld)
			report(describeLost(lost))
		case isDropping && hasAgeLimit: // the operator wants this loss, so it is only a warning
			dropped.Cause, dropped.ActionPerSubject = causeOf("age_limit"), true
			dropped.Text = fmt.Sprintf("Samples for %s were dropped as too old, by its sample_age_limit or by the storage", d.Name)
			dropped.Action = stopLoss(d.Name, "Raise sample_age_limit and reload every node. "+windowAdvice(l.Now, time.Time{}))
			report(dropped)
		}
	}
}

// unrecognizedAgeAdvice returns a sentence for a destination that refuses everything in its backlog, or "". Its
// error may mean "too old" in words that highlander does not know, and then every old batch costs many requests.
func unrecognizedAgeAdvice(d *egress.Status) string {
	if !d.IsHeldUp || len(d.Refused) == 0 || d.Oldest-d.Deadline < behindAfter {
		return ""
	}
	return "New samples are waiting behind refused ones. If the storage's response means that samples are too old, " +
		"widen its out-of-order window, or set queue_config.sample_age_limit to that window and reload, which drops " +
		"older samples. "
}

// describeHeld returns the problem of a destination with held samples: until when the log keeps them, and how to make
// the storage accept them in a replay.
func (l *Observation) describeHeld(name string, held *api.HeldSamples) api.Problem {
	hours := windowHours(l.Now.Sub(held.OldestAt))
	return api.Problem{
		Effect: api.DataAtRisk, Subject: name, Text: name + " has refused samples as too old: they can be sent again",
		Detail: fmt.Sprintf("The log keeps %s until %s UTC, as long as it has room.",
			humanize.Count(held.Samples, "sample"), held.Until.UTC().Format("2006-01-02 15:04")),
		Action: l.heldAdvice(name, held) + " " + replayAdvice(name), ActionPerSubject: true,
		Cause: causeOf("held", fmt.Sprint(hours, l.exceedsAgeLimit(name, held))),
	}
}

// ageLimit returns the sample_age_limit of a destination, or 0.
func (l *Observation) ageLimit(name string) time.Duration {
	if i := slices.IndexFunc(l.Config.RemoteWrite, func(r config.RemoteWrite) bool { return r.Name == name }); i >= 0 {
		return time.Duration(l.Config.RemoteWrite[i].QueueConfig.SampleAgeLimit)
	}
	return 0
}

// heldAdvice says what must change before held samples can be sent again: the storage's out-of-order window must reach
// back to the oldest of them. It also advises raising the destination's sample_age_limit if highlander would not send
// that sample.
func (l *Observation) heldAdvice(name string, held *api.HeldSamples) string {
	advice := windowAdvice(l.Now, held.OldestAt)
	if l.exceedsAgeLimit(name, held) {
		advice += " Raise sample_age_limit to the same duration, and reload every node."
	}
	return advice
}

// exceedsAgeLimit reports whether the oldest held sample is older than the destination's sample_age_limit, or will be
// within the hour that the operator may need.
func (l *Observation) exceedsAgeLimit(name string, held *api.HeldSamples) bool {
	limit := l.ageLimit(name)
	return limit > 0 && l.Now.Sub(held.OldestAt)+time.Hour > limit
}

// describeLost completes a problem from describeDrops for samples that were refused as too old and are no longer held.
func describeLost(p api.Problem) api.Problem {
	p.Effect, p.Text = api.DataLost, p.Subject+" has refused samples as too old: they are lost"
	p.Action = stopLoss(p.Subject, windowAdvice(time.Time{}, time.Time{}))
	p.Cause, p.ActionPerSubject = causeOf("lost"), true
	return p
}

// windowHours returns the out-of-order window for samples of this age. They keep ageing, so it is one to two hours longer.
func windowHours(age time.Duration) int { return int(max(0, age.Hours())) + 2 }

// windowAdvice says which out-of-order window the storage needs to accept a sample from the time oldest. If oldest is
// zero, the advice names no value.
func windowAdvice(now, oldest time.Time) string {
	window := "raise out_of_order_time_window"
	if !oldest.IsZero() {
		window = fmt.Sprintf("set out_of_order_time_window to %dh or more", windowHours(now.Sub(oldest)))
	}
	return fmt.Sprintf("Let the storage accept older samples: in Prometheus, Mimir or Cortex, %s, and reload; "+
		"Thanos has --tsdb.out-of-order.time-window.", window)
}

// replayAdvice returns the commands that replay or discard the held samples of a destination.
func replayAdvice(name string) string {
	return fmt.Sprintf("Then send them again: `highlander destination replay %s`. To discard them: `highlander destination replay --give-up %[1]s`",
		humanize.Arguments(name))
}

// stopLoss returns the advice to pause a destination, apply remedy, and resume. While it is paused, its samples wait in
// the log instead of being refused.
func stopLoss(name, remedy string) string {
	return fmt.Sprintf("Stop the loss: `highlander destination pause %s`. %s Then: `highlander destination resume %[1]s`",
		humanize.ShellWord(name), remedy)
}
