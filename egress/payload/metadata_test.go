package payload_test

import (
	"fmt"
	"testing"

	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestConvertedMetadataIsSentOnceAMinute(t *testing.T) {
	decoder := (&payload.Filter{Protocol: wire.V1}).NewDecoder()
	for _, tt := range []struct {
		index        uint64
		second       int64
		tenant, help string
		want         uint32
	}{
		{1, 0, "a", "old", 1}, {1, 0, "a", "old", 1}, {2, 15, "a", "old", 0}, {3, 15, "b", "old", 1},
		{4, 30, "a", "new", 1}, {5, 59, "a", "new", 0}, {6, 60, "a", "new", 1},
	} {
		request := writev2.Request{Symbols: []string{"", "__name__", "m", tt.help, "n"}, Timeseries: []writev2.TimeSeries{
			{LabelsRefs: []uint32{1, 2}, Samples: []writev2.Sample{{Timestamp: 1}}, Metadata: writev2.Metadata{HelpRef: 3}},
			{LabelsRefs: []uint32{1, 4}, Samples: []writev2.Sample{{Timestamp: 1}}},
		}}
		b := &backlog.Batch{Index: tt.index}
		b.Group.Tenant = tt.tenant
		b.Time = tt.second * 1000
		b.Protocol = wire.V2
		b.Counts = wire.Counts{Floats: 2, Metadata: 1}
		b.Body = wire.Compress(nil, expect.Value(request.Marshal()))
		expect.Value(decoder.Decode(b))
		expect.Equal(t, fmt.Sprint("metadata of ", tt), decoder.Body().Counts.Metadata, tt.want)
		expect.Equal(t, fmt.Sprint("samples of ", tt), decoder.Body().Counts.Samples(), 2)
	}
}
