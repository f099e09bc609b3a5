package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/highlander-io/highlander/test/expect"
)

// storageKind describes a storage.
type storageKind struct {
	name            string
	heads           int
	window          time.Duration
	keepsGood       bool // as Cortex and Mimir; otherwise all or nothing, as Prometheus
	ownWords        bool // highlander does not know the texts of its errors
	failsDuplicates bool // it responds 500 to a sample that is not the newest of its series
	dropsHistograms bool // with a 2xx, as a default Cortex
	isVictoria      bool // it says so in a header, reads zstd, and takes samples of the next two days
	decodedMax      int  // it responds 413 to a larger request; 0: no limit
	latency         time.Duration
}

// point is a stored sample.
type point struct {
	time  int64
	value float64
}

// store is a storage. Each tenant has its own heads, which decide about each sample.
type store struct {
	storageKind
	t   testing.TB
	now func() int64

	busy          atomic.Int32 // requests in progress
	slowness      atomic.Int64 // each response takes so many nanoseconds longer
	downHeads     atomic.Int32 // while above 0, the first head is down
	lostResponses atomic.Int32 // so many of the next requests are carried out, and get no response
	// lasting may respond instead of the storage. It gets the tenant, and whether the request has samples of a group.
	lasting atomic.Pointer[func(w http.ResponseWriter, r *http.Request, hasGroup func(string) bool) (isHandled bool)]

	mu  sync.Mutex
	dbs map[string][]*tsdb.DB
}

func openDB(t testing.TB, window time.Duration) *tsdb.DB {
	options := tsdb.DefaultOptions()
	options.WALSegmentSize, options.StripeSize, options.HeadChunksWriteBufferSize = -1, 16, 64<<10
	options.OutOfOrderTimeWindow, options.NoLockfile, options.IsolationDisabled = window.Milliseconds(), true, true
	options.BlockReloadInterval = 24 * time.Hour
	db := expect.Value(tsdb.Open(t.TempDir(), nil, nil, options, nil))
	db.DisableCompactions()
	t.Cleanup(func() { expect.NoError(t, db.Close()) })
	return db
}

func newStore(t testing.TB, k storageKind, tenants []string, now func() int64) *store {
	s := &store{storageKind: k, t: t, now: now, dbs: map[string][]*tsdb.DB{}}
	for _, tenant := range tenants {
		for len(s.dbs[tenant]) < k.heads {
			s.dbs[tenant] = append(s.dbs[tenant], openDB(t, k.window))
		}
	}
	return s
}

func (s *store) decode(r *http.Request) (raw []byte, err error) {
	body, err := io.ReadAll(r.Body)
	switch {
	case err != nil:
		return nil, err
	case r.Header.Get("Content-Encoding") == "zstd" && s.isVictoria:
		reader, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
		expect.NoError(s.t, err)
		defer reader.Close()
		return reader.DecodeAll(body, nil)
	}
	return snappy.Decode(nil, body)
}

func (s *store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.busy.Add(1)
	defer s.busy.Add(-1)
	if s.isVictoria {
		w.Header().Set("X-Server-Hostname", "storage")
	}
	if s.isVictoria && r.Method == http.MethodGet {
		_, _ = io.WriteString(w, "<h2>Single-node VictoriaMetrics</h2>")
		return
	}
	raw, err := s.decode(r)
	var req prompb.WriteRequest
	if err = cmp.Or(err, req.Unmarshal(raw)); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	hasGroup := func(name string) bool {
		return slices.ContainsFunc(req.Timeseries, func(series prompb.TimeSeries) bool {
			return slices.ContainsFunc(series.Labels, func(l prompb.Label) bool { return l.Name == "cluster" && l.Value == name })
		})
	}
	if lasting := s.lasting.Load(); lasting != nil && (*lasting)(w, r, hasGroup) {
		return
	}
	status, text := http.StatusRequestEntityTooLarge, "request too large"
	if s.decodedMax == 0 || len(raw) <= s.decodedMax {
		status, text = s.write(r.Header.Get("X-Scope-OrgID"), &req)
	}
	if time.Sleep(s.latency + time.Duration(s.slowness.Load())); s.lostResponses.Load() > 0 {
		s.lostResponses.Add(-1)
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // the client may be gone
}

var errFuture = fmt.Errorf("%w: timestamp is too far in the future", storage.ErrOutOfBounds)

// write appends a request. The error of a healthy head comes first, because one that is down needs a timeout.
func (s *store) write(tenant string, req *prompb.WriteRequest) (status int, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var first error
	var b labels.ScratchBuilder
	dbs, metDown := s.dbs[tenant], false
	appenders := make([]storage.Appender, len(dbs))
	for i := range req.Timeseries {
		series := &req.Timeseries[i]
		set := series.ToLabels(&b, nil)
		n := int(set.Hash() % uint64(len(dbs)))
		if n == 0 && s.downHeads.Load() > 0 {
			metDown = true
			continue
		}
		if appenders[n] == nil {
			appenders[n] = dbs[n].Appender(context.Background())
		}
		first = cmp.Or(first, s.appendSeries(appenders[n], set, series))
	}
	for _, app := range appenders {
		if app != nil && (first == nil || s.keepsGood) {
			expect.NoError(s.t, app.Commit())
		} else if app != nil {
			expect.NoError(s.t, app.Rollback())
		}
	}
	switch {
	case first == nil && metDown:
		return http.StatusInternalServerError, "connection refused"
	case first == nil || s.isVictoria:
		return http.StatusNoContent, ""
	case s.failsDuplicates && errors.Is(first, storage.ErrOutOfOrderSample):
		return http.StatusInternalServerError, "duplicate key value violates unique constraint"
	case s.ownWords:
		return http.StatusBadRequest, "E4711: not written"
	case s.keepsGood:
		return http.StatusBadRequest, fmt.Sprint("user=fake: err: ", first)
	}
	return http.StatusBadRequest, first.Error()
}

func (s *store) appendSeries(app storage.Appender, set labels.Labels, series *prompb.TimeSeries) (first error) {
	limit := s.now() + (10 * time.Minute).Milliseconds()
	if s.isVictoria {
		limit = math.MaxInt64
	}
	for _, m := range series.Samples {
		err := errFuture
		if m.Timestamp <= limit {
			_, err = app.Append(0, set, m.Timestamp, m.Value)
		}
		first = cmp.Or(first, err)
	}
	for _, h := range series.Histograms {
		err := errFuture
		if s.dropsHistograms {
			err = nil
		} else if h.Timestamp <= limit {
			_, err = app.AppendHistogram(0, set, h.Timestamp, h.ToIntHistogram(), nil)
		}
		first = cmp.Or(first, err)
	}
	return first
}

// database has the samples of a storage by series, in order of time. Series of different tenants differ in `cluster`.
type database map[string][]point

func (d database) has(key string, p point) bool {
	i, found := slices.BinarySearchFunc(d[key], p.time, func(q point, t int64) int { return cmp.Compare(q.time, t) })
	return found && math.Float64bits(d[key][i].value) == math.Float64bits(p.value)
}

// query reads all samples from the heads, those that came out of order too.
func (s *store) query() database {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := database{}
	for _, db := range slices.Concat(slices.Collect(maps.Values(s.dbs))...) {
		querier := expect.Value(db.Querier(math.MinInt64, math.MaxInt64))
		set := querier.Select(context.Background(), false, nil, labels.MustNewMatcher(labels.MatchNotEqual, model.MetricNameLabel, ""))
		for set.Next() {
			key, it := set.At().Labels().String(), set.At().Iterator(nil)
			for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
				var p point
				if kind == chunkenc.ValFloat {
					p.time, p.value = it.At()
				} else {
					at, h := it.AtFloatHistogram(nil)
					p = point{at, h.Sum}
				}
				all[key] = append(all[key], p)
			}
		}
		expect.NoError(s.t, errors.Join(set.Err(), querier.Close()))
	}
	return all
}
