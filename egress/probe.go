package egress

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/internal/wire"
)

// ErrUnsupportedProtocol is wrapped by the error of a Probe whose protocol the destination refuses.
var ErrUnsupportedProtocol = errors.New("it does not accept the protocol")

// ErrCompressed is wrapped by the error of a Probe whose failed request had another compression than Snappy.
var ErrCompressed = errors.New("sent with compression")

// Probe sends one sample to a destination at once, not through the log. If the destination refuses it, the error has the answer. tooOld
// says whether the sample was refused only for its time. With the zero time, the request has no series.
// A destination that is set to remote write 2.0 also gets the 1.0 batches of sources and refills, so Probe tests both.
func Probe(ctx context.Context, r *config.RemoteWrite, tenant string, at time.Time) (tooOld bool, err error) {
	c, protocol, err := newDoctorClient(r)
	if err != nil {
		return false, err
	}
	defer c.Close()
	request := client.Request{
		Tenant: tenant, Protocol: protocol,
		Zstd: r.Compression == config.CompressionZstd, Compact: r.Compression == config.CompressionCompact,
	}
	answer, err := sendProbe(ctx, c, request, at)
	if err == nil && answer.Outcome == client.Delivered && protocol == wire.V2 && !c.Profile().Allowed().IsOnlyV1 && !at.IsZero() {
		request.Protocol = wire.V1
		answer, err = sendProbe(ctx, c, request, at.Add(time.Millisecond))
		answer.Text += " (for a sample that came by remote write 1.0)"
	}
	if err != nil || answer.Outcome == client.Delivered {
		return false, err
	}
	if answer.Status != 0 && answer.Outcome != client.Refused && answer.Encoding != "snappy" {
		return false, fmt.Errorf("%s (%w: %s)", answer, ErrCompressed, r.Compression)
	}
	if answer.Status == http.StatusUnsupportedMediaType {
		return false, fmt.Errorf("%w: %s", ErrUnsupportedProtocol, answer)
	}
	return answer.Outcome == client.Refused && answer.Reason.AboutTime(), errors.New(answer.String())
}

// sendProbe sends one sample, or none for the zero time. r has the tenant, the compression and the newest protocol.
func sendProbe(ctx context.Context, c *client.Client, r client.Request, at time.Time) (client.Answer, error) {
	if at.IsZero() {
		r.Protocol, r.Body = wire.V1, wire.Compress(nil, nil)
		return c.Send(ctx, r), nil
	}
	answer := client.Answer{Outcome: client.WrongProtocol}
	for ; answer.Outcome == client.WrongProtocol && r.Protocol >= wire.V1; r.Protocol-- { // a delivery also changes to 1.0
		body, err := probeBody(r.Protocol, at.UnixMilli())
		if err != nil {
			return answer, err
		}
		r.Body, r.Samples = wire.Compress(nil, body), 1
		answer = c.Send(ctx, r)
	}
	return answer, nil
}

func probeBody(protocol wire.Protocol, ms int64) ([]byte, error) {
	if protocol == wire.V2 {
		return (&writev2.Request{
			Symbols:    []string{"", "__name__", sitelink.ProbeSeries},
			Timeseries: []writev2.TimeSeries{{LabelsRefs: []uint32{1, 2}, Samples: []writev2.Sample{{Value: 1, Timestamp: ms}}}},
		}).Marshal()
	}
	return (&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels:  []prompb.Label{{Name: "__name__", Value: sitelink.ProbeSeries}},
		Samples: []prompb.Sample{{Value: 1, Timestamp: ms}},
	}}}).Marshal()
}

// AskStreamDedup returns the flag with which the storage deduplicates by time of arrival, or "" if
// none is known. It sends no sample, and requests no page from other storages.
func AskStreamDedup(ctx context.Context, r *config.RemoteWrite, tenant string) string {
	c, _, err := newDoctorClient(r)
	if err != nil {
		return ""
	}
	defer c.Close()
	if !c.Send(ctx, emptyRequest(tenant)).NamesHost {
		return ""
	}
	return c.AskStreamDedup(ctx)
}

// ErrLimited is wrapped by the error of a ProbeAccess that gets 429.
var ErrLimited = errors.New("rate limit")

// ProbeAccess sends a write without samples to a destination, over a new connection. It works on any node. The error is
// nil if the request has passed the storage's authentication. isDenied is true if there was no response, or if the
// request was not allowed. Other errors, such as a 503, say nothing about this node's access.
//
// refusal is the response if the write was refused. Either the storage refuses
// all empty writes, or a gateway such as vmauth denies access with 400. Only another node's result can tell which.
func (e *Egress) ProbeAccess(ctx context.Context, name, tenant string) (refusal string, isDenied bool, _ error) {
	e.mu.Lock()
	t := e.targets[name]
	e.mu.Unlock()
	if t == nil {
		return "", false, fmt.Errorf("destination %q is not in this node's configuration", name)
	}
	c, err := t.client.Detached()
	if err != nil {
		return "", true, err
	}
	defer c.Close()
	answer := c.Send(ctx, emptyRequest(tenant))
	switch answer.Outcome {
	case client.Delivered:
		return "", false, nil
	case client.Refused:
		return answer.String(), false, nil
	case client.Limited:
		return "", false, fmt.Errorf("%w: %s", ErrLimited, answer)
	case client.Cancelled:
		return "", true, cmp.Or(context.Cause(ctx), context.Canceled)
	}
	return "", answer.Status == 0 || answer.Outcome == client.NotAllowed, errors.New(answer.String())
}

// Buffer describes a destination that may acknowledge samples before they are stored.
type Buffer struct {
	IsHighlander bool
	Capabilities client.Capabilities // empty if a proxy hides the header
}

// AskBuffer finds out whether a destination is another highlander. It sends no sample.
func AskBuffer(ctx context.Context, r *config.RemoteWrite, tenant string) (Buffer, error) {
	c, _, err := newDoctorClient(r)
	if err != nil {
		return Buffer{}, err
	}
	defer c.Close()
	return askBuffer(ctx, c, tenant)
}

// askBuffer returns an error only for a highlander that does not accept writes.
func askBuffer(ctx context.Context, c *client.Client, tenant string) (Buffer, error) {
	a := c.Send(ctx, emptyRequest(tenant))
	b := Buffer{Capabilities: a.Highlander}
	b.IsHighlander = a.Highlander != "" || a.Status != 0 && c.AskIsHighlander(ctx)
	if b.IsHighlander && a.Outcome != client.Delivered {
		return b, errors.New(a.String())
	}
	return b, nil
}

func emptyRequest(tenant string) client.Request {
	return client.Request{Tenant: tenant, Protocol: wire.V1, Body: wire.Compress(nil, nil)}
}

// CentralBacklog asks a destination from which periods it may still hold a tenant's samples. The periods include their
// ends. Only highlander 1.9.0 or later reports any. It works on the leader only.
func (e *Egress) CentralBacklog(ctx context.Context, name, tenant string) (periods []fsm.Period) {
	d := e.currentDelivery(backlog.CommonLane(name))
	if d == nil || d.target == nil {
		return nil
	}
	question := emptyRequest(tenant)
	question.AsksBacklog = true
	a := d.target.client.Send(ctx, question)
	// A failed link or a proxy's error is no answer, and must not end the wait of a refill.
	isCentral := d.target.client.WasHighlander(d.target.isCompact())
	if a.Backlog == "" && (!isCentral || a.Outcome == client.Delivered) {
		return nil
	}
	if json.Unmarshal([]byte(a.Backlog), &periods) != nil { // a highlander without a leader, for example, may hold anything
		return []fsm.Period{{To: math.MaxInt64 / 4}}
	}
	return periods
}

// controlAge is how much older the control sample is than the tested time. Any storage that validates timestamps
// refuses a sample that old.
const controlAge = 365 * 24 * time.Hour

// LateCheck is the result of sending a late test sample to a destination.
type LateCheck struct {
	Refusal string // the response, if the destination has refused the sample for its time
	// ConfirmsAnyAge says that the destination accepts samples whether it stores them or not.
	ConfirmsAnyAge bool
	// KeepsOldSamples says that the response to the control sample seems to come from VictoriaMetrics or vmagent.
	KeepsOldSamples bool
}

// CheckLate tests whether a destination accepts a tenant's sample with timestamp at after it has received a newer one.
// It writes to the same series as Probe, and works on the leader only. An error means that the test was inconclusive.
func (e *Egress) CheckLate(ctx context.Context, name, tenant string, at time.Time) (LateCheck, error) {
	d := e.currentDelivery(backlog.CommonLane(name))
	if d == nil || d.target == nil {
		return LateCheck{}, errNotDelivering
	}
	if d.target.client.AskAcceptsAnyAge(ctx, tenant) {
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

// ProbeAnyAge tests whether a destination confirms a sample that is a year old. Like ProbeLate, it must follow Probe.
func ProbeAnyAge(ctx context.Context, r *config.RemoteWrite, tenant string) (LateCheck, error) {
	c, protocol, err := newDoctorClient(r)
	if err != nil {
		return LateCheck{}, err
	}
	defer c.Close()
	return ageCheck{c, protocol, tenant}.offerControl(ctx, time.Now())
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
	return c.offerControl(ctx, at)
}

// offerControl sends a sample that is a year older than at.
func (c ageCheck) offerControl(ctx context.Context, at time.Time) (LateCheck, error) {
	control, err := sendProbe(ctx, c.client, c.request(), at.Add(-controlAge))
	if err != nil {
		return LateCheck{}, err
	}
	result := probe.ResultOf(control)
	if result == probe.NoEvidence {
		return LateCheck{}, fmt.Errorf("the request with a control sample has failed: %s", control)
	}
	return LateCheck{ConfirmsAnyAge: result == probe.SampleAccepted, KeepsOldSamples: control.NamesHost}, nil
}

func (c ageCheck) request() client.Request {
	return client.Request{Tenant: c.tenant, Protocol: c.protocol}
}

// offer sends one sample, and returns the response if that refuses it for its time. If the sample is accepted, both
// results are empty. Any other response is an error, because it says nothing about the out-of-order window.
func (c ageCheck) offer(ctx context.Context, at time.Time) (refusal string, err error) {
	a, err := sendProbe(ctx, c.client, c.request(), at)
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
