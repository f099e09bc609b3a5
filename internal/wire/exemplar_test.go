package wire_test

import (
	"testing"

	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
)

// A bad exemplar or bad metadata does not remove the samples and the other exemplars of a series. The source is told what was wrong.
func TestBadExemplarDoesNotRejectItsSample(t *testing.T) {
	good := writev2.Exemplar{LabelsRefs: []uint32{1, 2}, Value: 7}
	for _, c := range []struct {
		exemplar writev2.Exemplar
		metadata writev2.Metadata
		detail   string
	}{
		{writev2.Exemplar{LabelsRefs: []uint32{1, 2, 1}}, writev2.Metadata{}, "series 0: an exemplar with 3 label references, which is an odd number"},
		{writev2.Exemplar{LabelsRefs: []uint32{1, 9}}, writev2.Metadata{}, "series 0: an exemplar refers to symbol 9 of 3"},
		{good, writev2.Metadata{Type: 1, HelpRef: 9}, "series 0: its metadata refers to symbol 9 of 3"},
	} {
		raw := []byte(encoded(&writev2.Request{Symbols: []string{"", "__name__", "up"}, Timeseries: []writev2.TimeSeries{{
			LabelsRefs: []uint32{1, 2}, Samples: []writev2.Sample{{Value: 1, Timestamp: testTime}},
			Exemplars: []writev2.Exemplar{good, c.exemplar, good}, Metadata: c.metadata,
		}}}))
		if s := scanned(t, raw, wire.V2, pairs).Series[0]; s.Reason != "" || s.Detail != c.detail {
			t.Errorf("%q %q, expected %q", s.Reason, s.Detail, c.detail)
		}
		checkBody(t, raw, wire.V2)
	}
}
