package egress

import (
	"context"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

// safeAge is the age up to which a storage without an out-of-order window keeps the samples that it acknowledges.
const safeAge = time.Hour

// oldBacklog is the part of a destination's backlog that became too old to be sure of.
type oldBacklog struct {
	from     int64
	tenant   string
	attempts int // to test the storage
}

// ListUnconfirmed lists a gap when a storage that acknowledges samples of any age has taken a backlog that was older
// than its window. It runs on the leader until ctx is done.
func (e *Egress) ListUnconfirmed(ctx context.Context) error {
	const attemptsMax = 3
	old := map[string]*oldBacklog{}
	for range periodic.Ticks(ctx, time.Second) {
		for _, dest := range e.options.State.Destinations() {
			dest = dest.WithoutReplay()
			d := e.currentDelivery(backlog.CommonLane(dest.Name))
			first, err := e.oldestBatch(ctx, &dest)
			if d == nil || d.target == nil || err != nil {
				continue
			}
			edge := e.options.Now().Add(-max(safeAge, d.target.window())).UnixMilli()
			isUp, known := !dest.Paused && d.health.Report().State == Up, old[dest.Name]
			switch isOld := first != nil && first.Late == nil && first.Counts.Samples() > 0 && first.Counts.MaxTime < edge; {
			case isOld && known == nil && (!isUp || e.options.Now().UnixMilli()-first.Time > time.Minute.Milliseconds()):
				old[dest.Name] = &oldBacklog{from: first.Counts.MaxTime, tenant: first.Group.Tenant}
			case !isOld && known != nil && isUp:
				known.attempts++
				if e.listIfUnconfirmed(ctx, d, known, edge) || known.attempts == attemptsMax {
					delete(old, dest.Name)
				}
			}
		}
	}
	return nil
}

// listIfUnconfirmed sends a sample that every validating storage refuses. VictoriaMetrics keeps old samples, and
// vmagent and a highlander pass them on, so these are not tested.
func (e *Egress) listIfUnconfirmed(ctx context.Context, d *delivery, old *oldBacklog, edge int64) (isSettled bool) {
	c := d.target.client
	if buffer, _ := askBuffer(ctx, c, old.tenant); buffer.IsHighlander || c.Profile().Shown().NamesHost == profile.Yes {
		return true
	}
	answer, err := sendProbe(ctx, c, d.target.protocol(), old.tenant, e.options.Now().Add(-controlAge))
	if result := probe.ResultOf(answer); err != nil || result != probe.SampleAccepted {
		return result == probe.SampleRefused
	}
	periods := cursor.DroppedPeriods{}
	for _, g := range e.options.State.Groups() {
		if g.NewestAccepted >= old.from {
			periods[g.ID] = fsm.Period{From: old.from, To: max(old.from, edge)}
		}
	}
	return e.raft.ListGaps(ctx, periods, d.target.Name, fsm.CauseUnconfirmed) == nil
}
