package problems

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/internal/humanize"
)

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
