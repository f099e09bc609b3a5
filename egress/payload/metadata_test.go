package payload_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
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

func TestMetadataOfEveryScrapeIsSentEveryTenMinutesToAStorageThatRemembersIt(t *testing.T) {
	storage := profile.New(profile.Declared{Protocol: wire.V1})
	storage.RecordHeader(true)
	decoder := (&payload.Filter{Protocol: wire.V1, Profile: storage}).NewDecoder()
	scrape := prompb.WriteRequest{
		Timeseries: []prompb.TimeSeries{{
			Labels: []prompb.Label{{Name: "__name__", Value: "m"}}, Samples: []prompb.Sample{{Timestamp: 1}},
		}},
		Metadata: []prompb.MetricMetadata{{MetricFamilyName: "m", Help: "help"}},
	}
	for _, tt := range []struct {
		name    string
		index   uint64
		at      time.Duration
		tenant  string
		product profile.Product
		want    int
	}{
		{"the first scrape", 1, 0, "", profile.VictoriaMetrics, 1},
		{"the same batch again", 1, 0, "", profile.VictoriaMetrics, 1},
		{"a later scrape", 2, 9 * time.Minute, "", profile.VictoriaMetrics, 0},
		{"another tenant", 3, 9 * time.Minute, "t", profile.VictoriaMetrics, 1},
		{"after ten minutes", 4, 10 * time.Minute, "", profile.VictoriaMetrics, 1},
		{"a vmagent, which may forward to Vector", 5, 11 * time.Minute, "", profile.VMAgent, 1},
		{"a proxy", 6, 11 * time.Minute, "", profile.UnknownProduct, 1},
	} {
		storage.RecordProduct(tt.product, "")
		b := &backlog.Batch{Index: tt.index}
		b.Time, b.Protocol, b.Group.Tenant = tt.at.Milliseconds(), wire.V1, tt.tenant
		b.Counts, b.Body = wire.Counts{Floats: 1, Metadata: 1}, wire.Compress(nil, expect.Value(scrape.Marshal()))
		expect.Equal(t, tt.name+": must be decoded", decoder.MustDecode(b), tt.product == profile.VictoriaMetrics)
		expect.Value(decoder.Decode(b))
		var sent prompb.WriteRequest
		expect.NoError(t, sent.Unmarshal(expect.Value(wire.Decompress(nil, decoder.Compress(b).Body, 1<<10))))
		expect.Equal(t, tt.name+": metadata", len(sent.Metadata), tt.want)
		expect.Equal(t, tt.name+": series", len(sent.Timeseries), 1)
	}
}
