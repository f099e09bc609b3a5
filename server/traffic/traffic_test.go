package traffic_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/server/traffic"
	"github.com/highlander-io/highlander/test/expect"
)

type node struct {
	traffic.Meter
	*raft.InmemStore
	now   time.Time
	reads int
	delay time.Duration // of each read
}

func newNode() *node {
	n := &node{InmemStore: raft.NewInmemStore(), now: time.Unix(1e9, 0)}
	n.State, n.Log, n.Now = fsm.New(fsm.Options{}), n, func() time.Time { return n.now }
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.BaseLevel})
	n.apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})
	return n
}

func (n *node) GetLog(index uint64, entry *raft.Log) error {
	n.reads++
	time.Sleep(n.delay)
	return n.InmemStore.GetLog(index, entry)
}

func (n *node) apply(command any) {
	entry := &raft.Log{Index: n.State.Applied() + 1, Data: expect.Value(fsm.Encode(command))}
	_ = n.StoreLog(entry)
	n.State.Apply(entry)
}

// batch returns a batch with one sample for each of some series of a metric.
func (n *node) batch(group, job, metric string, series int, protocol wire.Protocol) *fsm.Batch {
	var v1 prompb.WriteRequest
	v2 := writev2.Request{Symbols: []string{"", "__name__", metric, "i", "job", job}}
	for i := range series {
		v1.Timeseries = append(v1.Timeseries, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: metric}, {Name: "i", Value: fmt.Sprint(i)}, {Name: "job", Value: job}},
			Samples: []prompb.Sample{{Timestamp: 1, Value: 1}},
		})
		v2.Symbols = append(v2.Symbols, fmt.Sprint(i))
		v2.Timeseries = append(v2.Timeseries, writev2.TimeSeries{
			LabelsRefs: []uint32{1, 2, 3, uint32(6 + i), 4, 5}, Samples: []writev2.Sample{{Timestamp: 1, Value: 1}},
		})
	}
	raw := expect.Value(v1.Marshal())
	if protocol == wire.V2 {
		raw = expect.Value(v2.Marshal())
	}
	b := &fsm.Batch{
		Group: fsm.GroupID{Name: group}, Flags: fsm.FlagWithoutSource, Part: 1, Parts: 1, Protocol: protocol,
		Counts: wire.Counts{Floats: uint32(series)}, Time: n.now.UnixMilli(), Body: wire.Compress(nil, raw),
	}
	binary.PutUvarint(b.RequestID[:], n.State.Applied())
	return b
}

func rates(lines []api.TopLine) string {
	var list []string
	for _, l := range lines {
		list = append(list, fmt.Sprintf("%s %.0f", l.Name, l.SamplesPerSecond))
	}
	return strings.Join(list, ", ")
}

func TestTopCountsTheAcceptedSamplesOfTheLastMinute(t *testing.T) {
	n := newNode()
	n.apply(n.batch("prod", "gone", "old", 900, wire.V1))
	for range 12 {
		n.now = n.now.Add(15 * time.Second)
		large := n.batch("prod", "kubelet", "buckets", 450, wire.V1)
		large.Body = expect.Value(wire.CompressZstd(nil, expect.Value(large.Decompress(nil))))
		n.apply(large)
		n.apply(large) // a duplicate
		n.apply(n.batch("prod", "node", "buckets", 30, wire.V1))
		n.apply(n.batch("edge", "node", "cpu", 15, wire.V2))
	}
	top := n.Top(nil, 10)
	expect.Equal(t, "groups", rates(top.Groups), "prod 32, edge 1")
	expect.Equal(t, "jobs", rates(top.Jobs), "kubelet 30, node 3")
	expect.Equal(t, "metrics", rates(top.Metrics), "buckets 32, cpu 1")
	expect.Equal(t, "sum of shares", math.Round(100*(top.Jobs[0].BytesShare+top.Jobs[1].BytesShare)), 100)
	expect.Equal(t, "estimated", top.Estimated, false)

	reads := n.reads
	selected := n.Top(url.Values{"job": {"node"}}, 1)
	expect.Equal(t, "largest metric of a job", rates(selected.Metrics), "buckets 2")
	expect.Equal(t, "share of a job", selected.Selected.ShareText(), top.Jobs[1].ShareText())
	expect.Equal(t, "reads for a second question", n.reads, reads)
}

func TestMetadataAloneMakesNoGroup(t *testing.T) {
	n := newNode()
	metadata := n.batch("default", "", "", 0, wire.V1)
	request := prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "cpu", Help: "Seconds of CPU time."}}}
	metadata.Body = wire.Compress(nil, expect.Value(request.Marshal()))
	n.apply(metadata)
	n.apply(n.batch("prod", "node", "cpu", 15, wire.V1))
	top := n.Top(nil, 10)
	expect.Equal(t, "groups", rates(top.Groups), "prod 15")
	expect.Equal(t, "the total has the metadata's bytes", top.Groups[0].BytesShare < 1, true)
}

func TestTopOfALargeLogReadsAnEvenPart(t *testing.T) {
	n := newNode()
	n.EntriesMax = 20_000
	const entries = 48_000
	for i := range entries {
		n.now = n.now.Add(time.Minute / entries)
		job := "often"
		if i%4 == 0 && i < entries/2 { // in a regular pattern, and only at first
			job = "rare"
		}
		n.apply(n.batch("prod", job, "m", 1, wire.V1))
	}
	top := n.Top(nil, 10)
	expect.Equal(t, "jobs", rates(top.Jobs), "often 700, rare 100")
	expect.Equal(t, "estimated from less than half", top.Estimated && n.reads < entries/2, true)
}

func TestTopWithoutRecentSamples(t *testing.T) {
	n := newNode()
	expect.Equal(t, "summary", new(n.Top(nil, 10)).Summary(), "No samples were accepted in the last 60s.")
	n.apply(n.batch("prod", "node", "cpu", 10, wire.V1))
	n.now = n.now.Add(time.Hour)
	expect.Equal(t, "groups", len(n.Top(nil, 10).Groups), 0)
}

// A server's requests are not alike: some have only a kubelet's series, which take far more bytes than the others.
func TestSampleInABacklogIsMeasuredOverManyRequests(t *testing.T) {
	expect.Slow(t)
	n := newNode()
	const requests, series = 100, 2000
	stored := 0
	for i := range requests {
		b := n.batch("prod", "node", strings.Repeat("m", 400), series, wire.V1)
		if i%5 == 2 {
			b.Counts.Floats = series / 4
		}
		b.Body = expect.Value(wire.CompressZstd(nil, expect.Value(b.Decompress(nil))))
		n.apply(b)
		stored += len(b.Body)
	}
	want := float64(stored) / (0.85 * requests * series)
	if got := n.BacklogBytesPerSample(); got < want || got > want+0.1 {
		t.Errorf("%.2f bytes a sample, want %.2f and a little for the entry", got, want)
	}
}

func TestSampleInABacklogIsMeasuredInColumns(t *testing.T) {
	n := newNode()
	b := n.batch("prod", "node", "cpu", 2000, wire.V1)
	b.Counts.Series = 2000
	n.apply(b)
	stored := expect.Value(fsm.DecodeBatch(expect.Value(b.AppendRecompressed(nil))))
	expect.Equal(t, "columns", stored.IsColumns(), true)
	if got, want := n.BacklogBytesPerSample(), float64(len(stored.Body))/2000; got < want || got > want+0.1 {
		t.Errorf("%.2f bytes a sample, want %.2f and a little for the entry", got, want)
	}
}

func TestRatesFollowTheCounters(t *testing.T) {
	r, now := traffic.Rates[string]{Period: time.Minute}, time.Unix(1e9, 0)
	var got map[string]float64
	for second := range uint64(300) {
		counters := map[string]uint64{"steady": 5 * second, "stopped": min(second, 100), "begun anew": second % 270}
		if second >= 295 { // between two points
			counters["new"] = 3 * second
		}
		got, _ = r.Update(counters, now.Add(time.Duration(second)*time.Second))
	}
	expect.Equal(t, "rates", fmt.Sprint(got), "map[begun anew:1 new:3 steady:5 stopped:0]")
}

func TestTopOfAnIdleLogReadsNothing(t *testing.T) {
	n := newNode()
	n.apply(n.batch("prod", "node", "cpu", 15, wire.V1))
	n.now = n.now.Add(time.Hour)
	expect.Equal(t, "samples per second", n.Top(nil, 10).Total.SamplesPerSecond, 0)
	expect.Equal(t, "entries that were read", n.reads, 0)
	n.apply(n.batch("prod", "node", "cpu", 15, wire.V1))
	expect.Equal(t, "jobs after the next write", len(n.Top(nil, 10).Jobs), 1)
}
