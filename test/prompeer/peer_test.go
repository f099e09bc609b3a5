package prompeer

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang/snappy"
	remoteapi "github.com/prometheus/client_golang/exp/api/remote"
	"github.com/prometheus/client_golang/prometheus"
	commonconfig "github.com/prometheus/common/config"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/exemplar"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/metadata"
	"github.com/prometheus/prometheus/model/value"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/storage/remote"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/tsdbutil"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func openDB(t testing.TB, dir string) *tsdb.DB {
	t.Helper()
	opts := tsdb.DefaultOptions()
	opts.EnableExemplarStorage = true
	opts.MaxExemplars = 100_000
	opts.EnableMetadataWALRecords = true
	db, err := tsdb.Open(dir, slog.New(slog.DiscardHandler), nil, opts, nil)
	expect.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// sender is a TSDB together with Prometheus' queue manager, which sends the TSDB's write-ahead log.
type sender struct {
	db    *tsdb.DB
	queue *remote.WriteStorage
}

// newSender starts a sender with one queue for each address. It returns when all queues read the write-ahead log, since a queue ignores
// samples with an earlier time.
func newSender(t testing.TB, protocol remoteapi.WriteMessageType, external labels.Labels, addresses ...string) *sender {
	t.Helper()
	dir := t.TempDir()
	db := openDB(t, dir)
	begun := &startedQueues{Handler: slog.DiscardHandler}
	queue := remote.NewWriteStorage(slog.New(begun), prometheus.NewRegistry(), dir, 10*time.Second, nil, false, false, false)
	db.SetWriteNotified(queue)
	cfg := &config.Config{GlobalConfig: config.DefaultGlobalConfig}
	cfg.GlobalConfig.ExternalLabels = external
	for i, address := range addresses {
		cfg.RemoteWriteConfigs = append(cfg.RemoteWriteConfigs, writeConfig(t, fmt.Sprint("queue", i), address, protocol))
	}
	expect.NoError(t, queue.ApplyConfig(cfg))
	t.Cleanup(func() { _ = queue.Close() })
	expect.Eventually(t, "queues that read the log", func() error {
		if n := begun.queues.Load(); n < int64(len(addresses)) {
			return fmt.Errorf("%d of %d", n, len(addresses))
		}
		return nil
	})
	return &sender{db, queue}
}

// startedQueues counts the queues that have begun to read the write-ahead log. It is a log handler: each queue logs a message when it
// begins.
type startedQueues struct {
	slog.Handler
	queues atomic.Int64
}

func (b *startedQueues) Enabled(context.Context, slog.Level) bool { return true }
func (b *startedQueues) WithAttrs([]slog.Attr) slog.Handler       { return b }
func (b *startedQueues) WithGroup(string) slog.Handler            { return b }
func (b *startedQueues) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "Replaying WAL" {
		b.queues.Add(1)
	}
	return nil
}

func writeConfig(t testing.TB, name, address string, protocol remoteapi.WriteMessageType) *config.RemoteWriteConfig {
	t.Helper()
	u, err := url.Parse(address)
	expect.NoError(t, err)
	write := config.DefaultRemoteWriteConfig
	write.Name, write.URL, write.ProtobufMessage = name, &commonconfig.URL{URL: u}, protocol
	write.RemoteTimeout = model.Duration(5 * time.Second)
	write.SendExemplars, write.SendNativeHistograms = true, true
	write.MetadataConfig.Send = false
	write.QueueConfig.BatchSendDeadline = model.Duration(100 * time.Millisecond)
	write.QueueConfig.MaxBackoff = model.Duration(500 * time.Millisecond)
	write.QueueConfig.MaxSamplesPerSend = 500
	return &write
}

// appendSamples appends n samples to series of every kind: counters with exemplars and metadata, a gauge with stale markers, and native
// histograms with exponential and custom buckets.
func (s *sender) appendSamples(t testing.TB, base time.Time, from, n int) {
	t.Helper()
	for i := from; i < from+n; i++ {
		ts := base.Add(time.Duration(i) * 10 * time.Millisecond).UnixMilli()
		app := s.db.Appender(context.Background())
		add := func(_ storage.SeriesRef, err error) {
			t.Helper()
			expect.NoError(t, err)
		}
		for series := range 20 {
			ls := labels.FromStrings("__name__", "requests_total", "job", "peer", "series", string(rune('a'+series)))
			ref, err := app.Append(0, ls, ts, float64(i)+0.1)
			add(ref, err)
			if i == from {
				add(app.UpdateMetadata(ref, ls, metadata.Metadata{Type: model.MetricTypeCounter, Help: "Requests so far.", Unit: "requests"}))
			}
			if i%10 == 0 {
				add(app.AppendExemplar(ref, ls, exemplar.Exemplar{
					Labels: labels.FromStrings("trace_id", "t"+string(rune('a'+i/10%26))), Value: float64(i), Ts: ts, HasTs: true}))
			}
		}
		gauge := float64(i)
		switch i % 50 {
		case 7:
			gauge = math.Inf(-1)
		case 9:
			gauge = math.NaN()
		case 49:
			gauge = math.Float64frombits(value.StaleNaN)
		}
		add(app.Append(0, labels.FromStrings("__name__", "temperature", "job", "peer"), ts, gauge))
		h := func(name string, h *histogram.Histogram, fh *histogram.FloatHistogram) {
			t.Helper()
			add(app.AppendHistogram(0, labels.FromStrings("__name__", name, "job", "peer"), ts, h, fh))
		}
		h("exponential", tsdbutil.GenerateTestHistogram(int64(i)), nil)
		h("exponential_float", nil, tsdbutil.GenerateTestFloatHistogram(int64(i)))
		h("custom", tsdbutil.GenerateTestCustomBucketsHistogram(int64(i)), nil)
		h("custom_float", nil, tsdbutil.GenerateTestCustomBucketsFloatHistogram(int64(i)))
		expect.NoError(t, app.Commit())
	}
}

// receiver is Prometheus' remote-write handler with a TSDB. It keeps a copy of every 2.0 request.
type receiver struct {
	db      *tsdb.DB
	address string

	mu       sync.Mutex
	requests []writev2.Request
}

func newReceiver(t testing.TB, accepted ...remoteapi.WriteMessageType) *receiver {
	t.Helper()
	r := &receiver{db: openDB(t, t.TempDir())}
	handler := remote.NewWriteHandler(slog.New(slog.DiscardHandler), prometheus.NewRegistry(), r.db, accepted, false, true)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	expect.NoError(t, err)
	r.address = listener.Addr().String()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		req.Body = io.NopCloser(bytes.NewReader(body))
		handler.ServeHTTP(w, req)
		raw, err := snappy.Decode(nil, body)
		var decoded writev2.Request
		if err == nil && strings.Contains(req.Header.Get("Content-Type"), string(v2)) && decoded.Unmarshal(raw) == nil {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.requests = append(r.requests, decoded)
		}
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return r
}

func (r *receiver) requestsOf20() []writev2.Request {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]writev2.Request(nil), r.requests...)
}

func (r *receiver) url() string { return "http://" + r.address + "/api/v1/write" }

func (r *receiver) destination(protocol remoteapi.WriteMessageType) harness.Map {
	to := harness.DestinationAt("lts", r.url())
	to["protobuf_message"] = string(protocol)
	to["remote_timeout"] = expect.Patience.String() // long, since the receiver refuses samples that come again
	return to
}

// databaseContent has an entry for each sample and exemplar of a TSDB, as text. The key is the series and the time.
type databaseContent map[string]string

func readDatabase(t testing.TB, db *tsdb.DB) databaseContent {
	t.Helper()
	out := databaseContent{}
	q, err := db.Querier(math.MinInt64, math.MaxInt64)
	expect.NoError(t, err)
	defer q.Close()
	set := q.Select(context.Background(), true, nil, labels.MustNewMatcher(labels.MatchRegexp, "__name__", ".+"))
	for set.Next() {
		name := set.At().Labels().String()
		readSeries(t, out, name, set.At().Iterator(nil))
	}
	expect.NoError(t, set.Err())
	readExemplars(t, db, out)
	return out
}

func readSeries(t testing.TB, out databaseContent, name string, it chunkenc.Iterator) {
	t.Helper()
	for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
		switch kind {
		case chunkenc.ValFloat:
			ts, v := it.At()
			out[entryKey(name, ts)] = "float " + formatBits(v)
		case chunkenc.ValHistogram:
			ts, h := it.AtHistogram(nil)
			out[entryKey(name, ts)] = "histogram " + h.String() + formatFloats(h.CustomValues) + " sum " + formatBits(h.Sum)
		case chunkenc.ValFloatHistogram:
			ts, h := it.AtFloatHistogram(nil)
			out[entryKey(name, ts)] = "float histogram " + h.String() + formatFloats(h.CustomValues) + " sum " + formatBits(h.Sum)
		}
	}
	expect.NoError(t, it.Err())
}

func readExemplars(t testing.TB, db *tsdb.DB, out databaseContent) {
	t.Helper()
	q, err := db.ExemplarQuerier(context.Background())
	expect.NoError(t, err)
	found, err := q.Select(math.MinInt64, math.MaxInt64, []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "__name__", ".+")})
	expect.NoError(t, err)
	for _, f := range found {
		name := f.SeriesLabels.String()
		for _, e := range f.Exemplars {
			out["exemplar "+entryKey(name, e.Ts)] = e.Labels.String() + " " + formatBits(e.Value)
		}
	}
}
