package commit_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// outage is a node whose backlog grows. It keeps the last proposed entry.
type outage struct{ entry []byte }

func (*outage) PredictVerdict(fsm.Batch) fsm.Verdict   { return fsm.Accepted }
func (*outage) OldestBacklog() (uint64, time.Duration) { return 1, time.Hour }
func (*outage) BatchTime(fsm.GroupID) time.Time        { return time.UnixMilli(1000) }

func (o *outage) Propose(entry []byte, _ time.Duration) commit.Future {
	o.entry = entry
	return nil
}

func usualRequest(t testing.TB) *decode.Request {
	series := make([]prompb.TimeSeries, 2000)
	for i := range series {
		series[i] = fixture.Series(fmt.Sprint("metric_", i/50), time.Now().UnixMilli(),
			"instance", fmt.Sprint("10.0.0.", i/500), "job", "kubelet", "pod", fmt.Sprint("pod-", i%50), "uid", fixture.Noise(16))
	}
	rq := fixture.NewLeader(t).Request("a", series...)
	expect.NoError(t, rq.Decode())
	t.Cleanup(rq.Release)
	return rq
}

// proposeInOutage returns the entry of a request, the body that ProposeRequest got, and how long that call took.
func proposeInOutage(t testing.TB, rq *decode.Request, packs bool) (entry, body []byte, took time.Duration) {
	o := &outage{}
	log, parts := commit.NewLog(o, o, o, time.Now, slog.Default()), expect.Value(commit.Cut(rq, true))
	if packs {
		log.Pack(rq, parts)
	}
	began := time.Now()
	_, _, err := log.ProposeRequest(context.Background(), rq, commit.Origin{Source: rq.Source, Protocol: wire.V1}, parts)
	expect.NoError(t, err)
	return o.entry, parts[0].Body, time.Since(began)
}

func TestPackingAheadGivesTheSameEntry(t *testing.T) {
	rq := usualRequest(t)
	want, _, _ := proposeInOutage(t, rq, false)
	got, body, _ := proposeInOutage(t, rq, true)
	expect.Equal(t, "the body is in columns before it is proposed", (&fsm.Batch{Body: body}).IsColumns(), true)
	expect.Equal(t, "the entries are equal", bytes.Equal(got, want), true)
}

func TestFailedRecompressionIsLoggedOnce(t *testing.T) {
	var lines strings.Builder
	o := &outage{}
	log := commit.NewLog(o, o, o, time.Now, slog.New(slog.NewTextHandler(&lines, nil)))
	rq, parts := &decode.Request{Protocol: wire.V1}, []wire.Part{{Body: []byte("not Snappy")}}
	log.Pack(rq, parts)
	log.Pack(rq, parts)
	expect.Equal(t, "body", string(parts[0].Body), "not Snappy")
	expect.Equal(t, "warnings", strings.Count(lines.String(), "stored as received"), 1)
}

// ProposeRequest runs under the lock of a pair's table.
func BenchmarkProposalInAnOutage(b *testing.B) {
	rq := usualRequest(b)
	var with, without time.Duration
	for b.Loop() {
		_, _, took := proposeInOutage(b, rq, true)
		with += took
		_, _, took = proposeInOutage(b, rq, false)
		without += took
	}
	b.ReportMetric(float64(with.Microseconds())/float64(b.N), "µs-locked")
	b.ReportMetric(float64(without.Microseconds())/float64(b.N), "µs-locked-without-Pack")
}

// healthy is a node without a backlog.
type healthy struct{ outage }

func (*healthy) OldestBacklog() (uint64, time.Duration) { return 0, 0 }

func TestHealthyClusterWithAWitnessIsPackedUpToALimit(t *testing.T) {
	expect.Slow(t)
	h, rq := &healthy{}, usualRequest(t)
	log, began := commit.NewLog(h, h, h, time.Now, slog.Default()), time.Now()
	log.PackForWitness(func() bool { return true })
	packed := 0
	for packed < 256<<20 {
		parts := expect.Value(commit.Cut(rq, true))
		size := len(parts[0].Body)
		if log.Pack(rq, parts); !(&fsm.Batch{Body: parts[0].Body}).IsColumns() {
			break
		}
		packed += size
	}
	if most := (17 + int(time.Since(began).Seconds())) << 20; packed < 15<<20 || packed > most {
		t.Errorf("%d bytes were recompressed, want 15 MiB to %d", packed, most)
	}
}

func TestHealthyClusterWithoutAWitnessStoresWhatItReceives(t *testing.T) {
	h, rq := &healthy{}, usualRequest(t)
	log, parts := commit.NewLog(h, h, h, time.Now, slog.Default()), expect.Value(commit.Cut(rq, true))
	log.PackForWitness(func() bool { return false })
	log.Pack(rq, parts)
	expect.Equal(t, "the body is unchanged", bytes.Equal(parts[0].Body, rq.Body), true)
}

func TestBodyOfAWeakerEncoderIsCompressedAnew(t *testing.T) {
	var series []prompb.TimeSeries
	ids := make([]string, 20)
	for i := range 2000 {
		ids[i%20] = cmp.Or(ids[i%20], fixture.Noise(200))
		series = append(series, fixture.Series(fmt.Sprint("container_", i/20), 1000, "id", ids[i%20]))
	}
	l := fixture.NewLeader(t)
	rq := l.Request("a", series...)
	raw := expect.Value(snappy.Decode(nil, rq.Body))
	rq.Body = snappy.Encode(nil, raw) // as Prometheus does
	expect.NoError(t, rq.Decode())
	defer rq.Release()
	parts := expect.Value(commit.Cut(rq, true))
	l.Commit.Pack(rq, parts)
	body := parts[0].Body
	expect.Equal(t, "the body is smaller", len(body) < len(rq.Body), true)
	expect.Equal(t, "the message is the same", bytes.Equal(expect.Value(snappy.Decode(nil, body)), raw), true)
}
