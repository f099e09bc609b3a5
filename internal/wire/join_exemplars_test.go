package wire_test

import (
	"fmt"
	"slices"
	"testing"

	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestJoinExemplars(t *testing.T) {
	req := &writev2.Request{Symbols: []string{"", "__name__", "a", "b", "c", "trace", "t1", "t2", "t3"}}
	series := func(name uint32, times []int64, exemplars ...uint32) {
		ts := writev2.TimeSeries{LabelsRefs: []uint32{1, name}}
		for _, at := range times {
			ts.Samples = append(ts.Samples, writev2.Sample{Timestamp: at, Value: 1})
		}
		for _, trace := range exemplars {
			ts.Exemplars = append(ts.Exemplars, writev2.Exemplar{LabelsRefs: []uint32{5, trace}, Value: 2, Timestamp: 9})
		}
		req.Timeseries = append(req.Timeseries, ts)
	}
	series(2, []int64{1}, 6)
	series(3, nil, 8) // before its samples
	series(2, nil, 7)
	series(4, nil, 7) // without any
	series(2, []int64{2})
	series(3, []int64{3})
	raw, err := req.Marshal()
	expect.NoError(t, err)
	r := scanned(t, raw, wire.V2, wire.Labels{})
	var got writev2.Request
	expect.NoError(t, got.Unmarshal(r.JoinExemplars(nil)))
	var all []string
	for _, ts := range got.Timeseries {
		text := got.Symbols[ts.LabelsRefs[1]]
		for _, s := range ts.Samples {
			text += fmt.Sprint(" at ", s.Timestamp)
		}
		for _, e := range ts.Exemplars {
			text += " " + got.Symbols[e.LabelsRefs[1]]
		}
		all = append(all, text)
	}
	if want := []string{"a at 1 t1 t2", "a at 2", "b at 3 t3"}; !slices.Equal(all, want) {
		t.Errorf("got %q, want %q", all, want)
	}
}
