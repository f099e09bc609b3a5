package egress

import (
	"context"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/internal/wire"
)

// controlAge is how much older the control sample is than the tested time. Any storage that validates timestamps
// refuses a sample that old.
const controlAge = 365 * 24 * time.Hour

// LateCheck is the result of sending a late test sample to a destination.
type LateCheck struct {
	Refusal string // the response, if the destination has refused the sample for its time
	// ConfirmsAnyAge says that the destination accepts samples whether it stores them or not.
	ConfirmsAnyAge bool
}

// CheckLate tests whether a destination accepts a tenant's sample with timestamp at after it has received a newer one.
// It writes to the same series as Probe, and works on the leader only. An error means that the test was inconclusive.
func (e *Egress) CheckLate(ctx context.Context, name, tenant string, at time.Time) (LateCheck, error) {
	d := e.currentDelivery(backlog.CommonLane(name))
	if d == nil || d.target == nil {
		return LateCheck{}, errNotDelivering
	}
	if d.memory.repeats.IsVictoriaMetrics() {
		return LateCheck{ConfirmsAnyAge: true}, nil
	}
	if err := e.checkProbeIsSafe(ctx, name, at); err != nil {
		return LateCheck{}, err
	}
	// A highlander accepts a sample of any age, and would report data at risk once its own storage refuses the sample.
	if buffer, err := askBuffer(ctx, d.target.client, tenant); buffer.IsHighlander {
		return LateCheck{ConfirmsAnyAge: true}, err
	}
	check := ageCheck{d.target.client, d.target.protocol(), tenant}
	// A storage without an out-of-order window accepts an old sample of a new series, but no older one after that. So
	// send a slightly newer sample first.
	if refusal, err := check.offer(ctx, at.Add(time.Millisecond)); refusal != "" || err != nil {
		return LateCheck{Refusal: refusal}, err
	}
	return check.run(ctx, at)
}

// ProbeLate tests whether a destination accepts a tenant's sample with timestamp at after it has received a newer one,
// which requires an out-of-order window. It needs no cluster, and sends directly to the destination. The caller must
// first have sent the newer sample with Probe. An error means that the test was inconclusive.
func ProbeLate(ctx context.Context, r *config.RemoteWrite, tenant string, at time.Time) (LateCheck, error) {
	c, protocol, err := newDoctorClient(r)
	if err != nil {
		return LateCheck{}, err
	}
	defer c.Close()
	return ageCheck{c, protocol, tenant}.run(ctx, at)
}

// ageCheck tests whether a storage accepts a sample of a given age in a series that already has a newer one.
type ageCheck struct {
	client   *client.Client
	protocol wire.Protocol
	tenant   string
}

// run sends a sample with timestamp at, and returns the response if it is refused for its time. If it is accepted, run
// sends a control sample that is a year older. If that is accepted too, the result is ConfirmsAnyAge and proves
// nothing: vmagent and Mimir with ingest storage respond before they validate a sample. A failed request is an error.
func (c ageCheck) run(ctx context.Context, at time.Time) (LateCheck, error) {
	if refusal, err := c.offer(ctx, at); refusal != "" || err != nil {
		return LateCheck{Refusal: refusal}, err
	}
	control, err := sendProbe(ctx, c.client, c.protocol, c.tenant, at.Add(-controlAge))
	if err != nil {
		return LateCheck{}, err
	}
	result := probe.ResultOf(control)
	if result == probe.NoEvidence {
		return LateCheck{}, fmt.Errorf("the request with a control sample has failed: %s", control)
	}
	return LateCheck{ConfirmsAnyAge: result == probe.SampleAccepted}, nil
}

// offer sends one sample, and returns the response if that refuses it for its time. If the sample is accepted, both
// results are empty. Any other response is an error, because it says nothing about the out-of-order window.
func (c ageCheck) offer(ctx context.Context, at time.Time) (refusal string, err error) {
	a, err := sendProbe(ctx, c.client, c.protocol, c.tenant, at)
	if err != nil {
		return "", err
	}
	switch result := probe.ResultOf(a); {
	case result == probe.SampleAccepted:
		return "", nil
	case result == probe.SampleRefused && a.Reason.AboutTime():
		return a.String(), nil
	}
	return "", fmt.Errorf("a test sample was not accepted: %s", a)
}

// checkProbeIsSafe returns an error if the destination is paused, or if its backlog has samples older than at. A test
// sample with that timestamp could make the storage refuse them as too old.
func (e *Egress) checkProbeIsSafe(ctx context.Context, name string, at time.Time) error {
	dest, err := e.findDestination(name)
	if err != nil {
		return err
	}
	if dest.Paused {
		return fmt.Errorf("destination %q is paused", name)
	}
	dest = dest.WithoutReplay()
	_, lowest := backlog.Lowest(&dest)
	first, err := e.firstBatchAfter(ctx, lowest)
	if err != nil {
		return err
	}
	if first != nil && first.BelievedTime() < at.UnixMilli() {
		return fmt.Errorf("the backlog of %q has older samples, which must arrive first", name)
	}
	return nil
}
