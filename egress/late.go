package egress

import (
	"context"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

// awaitEarlier waits until no lane has a batch of the group that came before a late one. That may have older samples,
// which a storage without a window would refuse once it has the late ones.
func (d *delivery) awaitEarlier(ctx context.Context, late *payload.Account) error {
	for {
		dest, _ := d.raft.State.Destination(d.lane.Destination)
		if !owesEarlier(&dest, late) {
			return nil
		}
		if err := flow.Sleep(ctx, checkInterval); err != nil {
			return err
		}
	}
}

func owesEarlier(dest *fsm.Destination, late *payload.Account) bool {
	if parts := dest.Overtaken(); len(parts) > 0 && parts[0].Cursor < late.Index {
		return true
	}
	key, isApart := dest.LaneOf(late.Group)
	return isApart && dest.CursorOf(key) < late.Index
}

// controlAge is how much older than the wanted time a sample is that a storage refuses, if it judges samples at all.
const controlAge = 365 * 24 * time.Hour

// LateCheck is what a destination has said to a late sample.
type LateCheck struct {
	Refusal string // the response, if the destination has refused the sample for its time
	// ConfirmsAnyAge says that the destination accepts samples whether it stores them or not.
	ConfirmsAnyAge bool
}

// CheckLate asks a destination whether it takes a tenant's sample of a time behind a newer one. It writes to the series
// of Probe, and works on the leader only. An error means that there is no verdict.
func (e *Egress) CheckLate(ctx context.Context, name, tenant string, at time.Time) (LateCheck, error) {
	d := e.currentDelivery(backlog.CommonLane(name))
	if d == nil || d.target == nil {
		return LateCheck{}, errNotDelivering
	}
	if d.memory.repeats.IsVictoriaMetrics() {
		return LateCheck{ConfirmsAnyAge: true}, nil
	}
	if err := e.checkProbeInTurn(ctx, name, at); err != nil {
		return LateCheck{}, err
	}
	// A storage without a window takes an old sample of a new series, but not the one before it.
	for _, sampleAt := range []time.Time{at.Add(time.Millisecond), at} {
		a, err := sendProbe(ctx, d.target.client, d.target.Protocol, tenant, sampleAt)
		switch {
		case err != nil:
			return LateCheck{}, err
		case a.Outcome == client.Refused && a.Reason.AboutTime():
			return LateCheck{Refusal: a.String()}, nil
		case a.Outcome != client.Delivered:
			return LateCheck{}, fmt.Errorf("a test sample was not accepted: %s", a)
		}
	}
	control, err := sendProbe(ctx, d.target.client, d.target.Protocol, tenant, at.Add(-controlAge))
	return LateCheck{ConfirmsAnyAge: control.Outcome == client.Delivered}, err
}

// checkProbeInTurn returns an error if a sample of a time could move the storage's clock past samples that wait.
func (e *Egress) checkProbeInTurn(ctx context.Context, name string, at time.Time) error {
	dest, err := e.findDestination(name)
	if err != nil {
		return err
	}
	if dest.Paused {
		return fmt.Errorf("destination %q is paused", name)
	}
	dest = dest.WithoutReplay()
	_, lowest := backlog.Lowest(&dest)
	first, err := e.firstBehind(ctx, lowest)
	if err != nil {
		return err
	}
	if first != nil && first.BelievedTime() < at.UnixMilli() {
		return fmt.Errorf("the backlog of %q has older samples, which must arrive first", name)
	}
	return nil
}
