package egress

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/probe"
	"github.com/highlander-io/highlander/egress/internal/send"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// A backlog is overtaken only if it is overtakeAge old, beyond the deadline, and takes overtakeGain to deliver.
	overtakeAge, overtakeGain = 30 * time.Second, 3 * time.Second
	// overtakeMargin is how many times as long as at the measured speed an overtaken backlog may take.
	overtakeMargin = 2
	// liveLate is how long beyond the deadline a live batch may wait until overtaken parts yield the link to it.
	liveLate = 3 * time.Second
	// hurryFor is for how long after a jump no batch waits for the deadline: about until each series has a fresh sample.
	hurryFor = 30 * time.Second
	// overtakeWithin is how long delivery waits for the command.
	overtakeWithin = 5 * time.Second
	// victoriaWindow is the default retention of VictoriaMetrics, within which it takes samples in any order.
	victoriaWindow = 30 * 24 * time.Hour
)

// errOvertake ends a session, so that the cursor can jump to the end of the log.
var errOvertake = errors.New("new samples go first")

// Overtaken is the part of a backlog that newer samples have overtaken.
type Overtaken struct {
	Samples  uint64
	From, To time.Time // the period that the storage lacks, or has only parts of
	// FreshTo is the time up to which the storage has the samples that came after that period. Until it has the first of
	// them, FreshTo lies within the period.
	FreshTo time.Time
}

// reach returns by how much the newest sample may be ahead of an overtaken one. It is zero if no sample may overtake another.
func (d *delivery) reach() time.Duration {
	_, isContradicted := d.memory.claim.Contradiction()
	switch {
	case !d.target.NewestFirst, isContradicted:
		return 0
	case d.target.OutOfOrderWindow == 0 && d.memory.repeats.IsVictoriaMetrics():
		return probe.Reliable(victoriaWindow)
	}
	return probe.Reliable(d.target.OutOfOrderWindow)
}

// jump is a step of the cursor to the end of the log, with what it demands of the storage.
type jump struct {
	groups []fsm.GroupID // those with waiting samples
	window time.Duration // how far behind the newest sample the oldest one will be when it is delivered
}

// watchBacklog returns errOvertake as soon as new samples may go first. Meanwhile it tells the gate whether they are late.
func (d *delivery) watchBacklog(ctx context.Context, sender *send.Sender) error {
	defer d.memory.gate.SetLiveLate(false)
	for flow.Sleep(ctx, checkInterval) == nil {
		d.noteLag(ctx)
		next, whyNot := d.planJump(ctx)
		if next != nil {
			isConfirmed, err := sender.ConfirmWindow(ctx, next.groups, next.window)
			if err != nil {
				return err
			}
			next, whyNot = nil, "the storage has not confirmed its window yet"
			if isConfirmed { // that has taken a while, in which a group may have failed
				next, whyNot = d.planJump(ctx)
			}
		}
		d.inOrder.Store(&whyNot)
		if next != nil {
			return errOvertake
		}
	}
	return context.Cause(ctx)
}

// lag returns for how long beyond the deadline the first batch behind the destination's cursor has waited, and that batch.
func (d *delivery) lag(ctx context.Context, dest *fsm.Destination) (time.Duration, *backlog.Batch) {
	first, err := d.egress.firstBehind(ctx, dest.Cursor)
	if err != nil || first == nil {
		return 0, nil
	}
	return d.raft.Now().Sub(time.UnixMilli(first.Time)) - d.target.Queue.deadline(), first
}

// noteLag lets overtaken parts yield to live samples that are late, and allows the next jump after a new outage.
func (d *delivery) noteLag(ctx context.Context) {
	dest, _ := d.raft.State.Destination(d.lane.Destination)
	lag, _ := d.lag(ctx, &dest)
	d.memory.gate.SetLiveLate(lag > liveLate && d.health.IsAccepting())
	isThrough := lag <= liveLate && len(dest.Overtaken()) == 0
	isOutage := !d.health.IsAccepting() && d.memory.evidence.SinceDelivery() > overtakeAge/2
	if isThrough || isOutage {
		d.jumpedAt = time.Time{}
	}
}

// planJump returns nil unless the cursor should jump now. whyNot is empty unless something forbids that.
func (d *delivery) planJump(ctx context.Context) (next *jump, whyNot string) {
	state, now, reach := d.raft.State, d.raft.Now().UnixMilli(), d.reach()
	dest, _ := state.Destination(d.lane.Destination)
	switch {
	case state.FeatureLevel() < fsm.Level3:
		return nil, "the cluster has not agreed on feature level 3 yet"
	case reach == 0 && d.target.OutOfOrderWindow > 0:
		return nil, "the storage does not have the window that out_of_order_time_window names"
	case reach == 0:
		return nil, "the storage's window is not known; set out_of_order_time_window"
	case d.raft.HasLittleRoom(): // the command may not use the log's reserve
		return nil, "the disk is full"
	}
	lag, first := d.lag(ctx, &dest)
	if lag <= overtakeAge {
		return nil, ""
	}
	parts, own := dest.Overtaken(), dest.Backlog.Samples
	switch {
	case !d.jumpedAt.IsZero(): // on a link that is up, another jump would only leave another gap
		return nil, ""
	case len(parts) < len(dest.Tenants):
		return nil, "a tenant, a group or a replay has a cursor of its own"
	case len(parts) >= fsm.OvertakenMax:
		return nil, "the backlogs of too many outages wait already"
	}
	for _, part := range parts {
		own -= part.Backlog.Samples
	}
	_, lowest := backlog.Lowest(&dest)
	waiting, err := d.survey.Extent(ctx, lowest, state.Applied()) // during the outage, so that little is left to read
	_, measured, _ := d.memory.pace.Measured()
	speed := float64(measured)
	if err != nil || !d.health.IsAccepting() || float64(own) <= speed*overtakeGain.Seconds() {
		return nil, ""
	}
	// New samples take their share of the speed. A source that catches up sends hours in minutes, so their times count.
	spare := speed - float64(own)/(float64(now)-float64(min(first.Time, first.BelievedTime())))*1000
	seconds := overtakeMargin * float64(dest.Backlog.Samples) / spare
	seconds += (float64(max(now, waiting.Newest)) - float64(waiting.Oldest)) / 1000
	switch {
	case slices.ContainsFunc(waiting.Groups, d.memory.evidence.HasFailed): // it would hold up the overtaken samples of all others
		return nil, "the last request of a group has failed"
	case d.queue.HasGroupInDoubt():
		return nil, ""
	case spare <= 0:
		return nil, "samples arrive faster than they are delivered"
	case seconds >= reach.Seconds():
		return nil, "the oldest samples might leave the storage's window before they are delivered"
	}
	return &jump{groups: waiting.Groups, window: time.Duration(seconds * float64(time.Second))}, ""
}

// overtake moves the cursor to the end of the log, between two sessions. After a failure the next session goes on in order.
func (d *delivery) overtake(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, overtakeWithin)
	defer cancel()
	at, _, _ := d.lane.Position(d.raft.State)
	err := d.raft.Commit(ctx, &fsm.Overtake{Destination: d.lane.Destination, From: at, Time: d.raft.Now().UnixMilli()})
	if err != nil {
		d.raft.Logger.Debug("cannot let new samples go first", "err", err)
		return
	}
	d.jumpedAt = time.Now()
	d.raft.Logger.Info("new samples go first, and the backlog follows")
	notify(d.egress.changed)
}

// awaitOvertaken waits while samples up to a time would move the storage's window too close to an overtaken sample.
// That gives the overtaken parts the whole link, and keeps them safe however wrong the estimate of their speed was.
func (d *delivery) awaitOvertaken(ctx context.Context, newest int64) error {
	for {
		dest, _ := d.raft.State.Destination(d.lane.Destination)
		parts := dest.Overtaken()
		if len(parts) == 0 {
			return nil
		}
		if reach := d.reach(); reach > 0 {
			waiting, err := d.survey.Extent(ctx, parts[0].Cursor, parts[len(parts)-1].To)
			if err == nil && !backlog.IsLater(max(newest, d.raft.Now().UnixMilli()), waiting.Oldest, reach) {
				return nil
			}
		}
		if err := flow.Sleep(ctx, checkInterval); err != nil {
			return err
		}
	}
}

// firstBehind returns the first batch with samples behind an index, or nil.
func (e *Egress) firstBehind(ctx context.Context, index uint64) (*backlog.Batch, error) {
	return e.log.First(ctx, backlog.Lane{}, index, min(e.options.State.Applied(), index+ageSearchMax), true)
}

// describeOvertaken returns nil if no part of the backlog is overtaken. It works on followers as well.
func (e *Egress) describeOvertaken(dest *fsm.Destination) *Overtaken {
	parts := dest.Overtaken()
	if len(parts) == 0 {
		return nil
	}
	timeBehind := func(index uint64) time.Time {
		at := int64(math.MaxInt64)
		if first, err := e.firstBehind(context.Background(), index); err == nil && first != nil {
			at = max(first.Counts.MinTime, 1)
		}
		return time.UnixMilli(min(at, e.options.Now().UnixMilli()))
	}
	o := &Overtaken{From: timeBehind(parts[0].Cursor), To: timeBehind(parts[len(parts)-1].To), FreshTo: timeBehind(dest.Cursor)}
	last := parts[len(parts)-1]
	if live, err := e.firstBehind(context.Background(), last.To); err == nil && (live == nil || live.Index > dest.Cursor) {
		o.FreshTo = timeBehind(last.Cursor) // nothing was delivered since the jump
	}
	for _, part := range parts {
		o.Samples += part.Backlog.Samples
	}
	return o
}
