package egress

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// A backlog is overtaken only if it is overtakeAge old, beyond the deadline, and takes overtakeGain to deliver.
	overtakeAge, overtakeGain = 30 * time.Second, 3 * time.Second
	// overtakeMargin is how many times as long as at the measured speed an overtaken backlog may take.
	overtakeMargin = 2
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
	// FreshTo is the time up to which the storage has the samples that came after that period.
	FreshTo time.Time
}

// reach returns by how much the newest sample may be ahead of an overtaken one: nine tenths of the storage's window.
// It is zero if no sample may overtake another.
func (d *delivery) reach() time.Duration {
	window := d.target.OutOfOrderWindow
	if window == 0 && d.memory.repeats.IsVictoriaMetrics() {
		window = victoriaWindow
	}
	if !d.target.NewestFirst {
		return 0
	}
	return window - window/10
}

// watchBacklog returns errOvertake as soon as new samples may go first.
func (d *delivery) watchBacklog(ctx context.Context) error {
	for flow.Sleep(ctx, checkInterval) == nil {
		isDue, whyNot := d.mayOvertake(ctx)
		if d.inOrder.Store(&whyNot); isDue {
			return errOvertake
		}
	}
	return context.Cause(ctx)
}

// mayOvertake says whether the cursor should jump now. whyNot is empty unless something forbids that.
func (d *delivery) mayOvertake(ctx context.Context) (isDue bool, whyNot string) {
	state, now, reach := d.raft.State, d.raft.Now().UnixMilli(), d.reach()
	dest, _ := state.Destination(d.lane.Destination)
	switch {
	case state.FeatureLevel() < fsm.Level3:
		return false, "the cluster has not agreed on feature level 3 yet"
	case reach == 0:
		return false, "the storage's window is not known; set out_of_order_time_window"
	case d.raft.HasLittleRoom(): // the command may not use the log's reserve
		return false, "the disk is full"
	}
	first, err := d.egress.firstBehind(ctx, dest.Cursor)
	if err != nil || first == nil || !backlog.IsLater(now, first.Time, overtakeAge+d.target.Queue.deadline()) {
		return false, ""
	}
	parts, own := dest.Overtaken(), dest.Backlog.Samples
	if len(parts) < len(dest.Tenants) {
		return false, "a tenant, a group or a replay has a cursor of its own"
	} else if len(parts) >= fsm.OvertakenMax {
		return false, "the backlogs of too many outages wait already"
	}
	for _, part := range parts {
		own -= part.Backlog.Samples
	}
	_, lowest := backlog.Lowest(&dest)
	waiting, err := d.survey.Extent(ctx, lowest, state.Applied()) // during the outage, so that little is left to read
	_, measured, _ := d.memory.pace.Measured()
	speed := float64(measured)
	if err != nil || !d.health.IsAccepting() || float64(own) <= speed*overtakeGain.Seconds() {
		return false, ""
	}
	// New samples take their share of the speed. A source that catches up sends hours in minutes, so their times count.
	spare := speed - float64(own)/(float64(now)-float64(min(first.Time, first.BelievedTime())))*1000
	seconds := overtakeMargin * float64(dest.Backlog.Samples) / spare
	switch {
	case slices.ContainsFunc(waiting.Groups, d.memory.evidence.HasFailed): // it would hold up the overtaken samples of all others
		return false, "the last request of a group has failed"
	case d.queue.HasGroupInDoubt():
		return false, ""
	case spare <= 0:
		return false, "samples arrive faster than they are delivered"
	case seconds >= reach.Seconds(),
		backlog.IsLater(max(now, waiting.Newest), waiting.Oldest, reach-time.Duration(seconds*float64(time.Second))):
		return false, "the oldest samples might leave the storage's window before they are delivered"
	}
	return true, ""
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
	for _, part := range parts {
		o.Samples += part.Backlog.Samples
	}
	return o
}
