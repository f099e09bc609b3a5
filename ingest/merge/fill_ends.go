package merge

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/internal/wire"
)

// markersFor encodes a stale marker in place of each given sample of a buffered request, as remote write 1.0 series.
// The markers end series that fills have continued, and that the standby would not end.
func markersFor(scan *wire.Request, o *decode.Options, samples []fill.Fill) ([]byte, error) {
	var markers prompb.WriteRequest
	for _, sample := range samples {
		markers.Timeseries = append(markers.Timeseries, prompb.TimeSeries{
			Labels:  storedLabels(scan, o, sample.Series),
			Samples: []prompb.Sample{{Timestamp: sample.Time, Value: math.Float64frombits(value.StaleNaN)}},
		})
	}
	raw, err := markers.Marshal()
	if err != nil {
		return nil, fmt.Errorf("encode stale markers: %w", err)
	}
	return raw, nil
}

// storedLabels returns the labels that a series of a request has in the log.
func storedLabels(scan *wire.Request, o *decode.Options, series int) (labels []prompb.Label) {
	for _, l := range scan.Labels(series, nil) {
		if !o.IsReplicaLabel(l.Name) && l.Value != "" {
			labels = append(labels, prompb.Label{Name: l.Name, Value: l.Value})
		}
	}
	slices.SortFunc(labels, func(a, b prompb.Label) int { return strings.Compare(a.Name, b.Name) })
	return labels
}
