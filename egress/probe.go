package egress

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/internal/wire"
)

// ErrUnsupportedProtocol is wrapped by the error of a Probe whose protocol the destination refuses.
var ErrUnsupportedProtocol = errors.New("it does not accept the protocol")

// Probe sends one sample to a destination at once, not through the log. If the destination refuses it, the error has the answer. tooOld
// says whether the sample was refused only for its time. With the zero time, the request has no series.
// A destination that is set to remote write 2.0 also gets the 1.0 batches of sources and refills, so Probe tests both.
func Probe(ctx context.Context, r *config.RemoteWrite, tenant string, at time.Time) (tooOld bool, err error) {
	c, protocol, err := newDoctorClient(r)
	if err != nil {
		return false, err
	}
	defer c.Close()
	answer, err := sendProbe(ctx, c, protocol, tenant, at)
	if err == nil && answer.Outcome == client.Delivered && protocol == wire.V2 && !c.RefusesV2() && !at.IsZero() {
		answer, err = sendProbe(ctx, c, wire.V1, tenant, at.Add(time.Millisecond))
		answer.Text += " (for a sample that came by remote write 1.0)"
	}
	if err != nil || answer.Outcome == client.Delivered {
		return false, err
	}
	if answer.Status == http.StatusUnsupportedMediaType {
		return false, fmt.Errorf("%w: %s", ErrUnsupportedProtocol, answer)
	}
	return answer.Outcome == client.Refused && answer.Reason.AboutTime(), errors.New(answer.String())
}

func sendProbe(
	ctx context.Context, c *client.Client, newest wire.Protocol, tenant string, at time.Time,
) (client.Answer, error) {
	if at.IsZero() {
		return c.Send(ctx, emptyRequest(tenant)), nil
	}
	answer := client.Answer{Outcome: client.WrongProtocol}
	for protocol := newest; answer.Outcome == client.WrongProtocol && protocol >= wire.V1; protocol-- { // a delivery also changes to 1.0
		body, err := probeBody(protocol, at.UnixMilli())
		if err != nil {
			return answer, err
		}
		answer = c.Send(ctx, client.Request{Tenant: tenant, Protocol: protocol, Body: wire.Compress(nil, body), Samples: 1})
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

// AskStreamDedup returns the flag with which a VictoriaMetrics or vmagent deduplicates by time of arrival, or "" if
// none is known. It sends no sample, and requests no page from other storages.
func AskStreamDedup(ctx context.Context, r *config.RemoteWrite, tenant string) string {
	c, _, err := newDoctorClient(r)
	if err != nil {
		return ""
	}
	defer c.Close()
	if !c.Send(ctx, emptyRequest(tenant)).IsVictoriaMetrics {
		return ""
	}
	return c.AskStreamDedup(ctx)
}
