package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/highlander-io/highlander/test/expect"
)

// kind describes a storage.
type kind struct {
	heads         int
	window        time.Duration
	keepsGood     bool // as Cortex and Mimir; otherwise all or nothing, as Prometheus
	ownWords      bool // highlander does not know the texts of its errors
	decodedMax    int  // it answers a larger request with tooLarge; zero: no limit
	tooLarge      int
	latency       time.Duration
	seriesLimit   int // series that a head takes; zero: no limit
	limitIs429    bool
	scrapesItself bool
}

// fault is what happens to one request.
type fault struct {
	status        int  // the response, without a look at the request
	losesResponse bool // the request is carried out, and the connection breaks
}

type point struct {
	series string
	time   int64
}

// store is a storage. Its heads decide about each sample.
type store struct {
	kind
	t testing.TB

	mu                    sync.Mutex
	dbs                   []*tsdb.DB
	known                 []map[uint64]bool
	isDown                []bool
	fault                 func(*prompb.WriteRequest) fault
	requests              int
	samples               int // in all requests
	bytes                 int
	inFlight, inFlightMax int
}

func newStore(t testing.TB, k kind) *store {
	s := &store{kind: k, t: t, isDown: make([]bool, k.heads)}
	for range k.heads {
		options := tsdb.DefaultOptions()
		options.WALSegmentSize, options.StripeSize, options.HeadChunksWriteBufferSize = -1, 16, 64<<10
		options.OutOfOrderTimeWindow, options.NoLockfile = k.window.Milliseconds(), true
		head := expect.Value(tsdb.Open(t.TempDir(), nil, nil, options, nil))
		head.DisableCompactions()
		t.Cleanup(func() { expect.NoError(t, head.Close()) })
		s.dbs, s.known = append(s.dbs, head), append(s.known, map[uint64]bool{})
		if k.scrapesItself {
			app := head.Appender(context.Background())
			expect.Value(app.Append(0, labels.FromStrings("__name__", ownSeries), time.Now().UnixMilli(), 1))
			expect.NoError(t, app.Commit())
		}
	}
	return s
}

const ownSeries = "own"

func (s *store) change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

func (s *store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	raw, req := expect.Value(snappy.Decode(nil, body)), &prompb.WriteRequest{}
	expect.NoError(s.t, req.Unmarshal(raw))
	var f fault
	status, text := http.StatusNoContent, ""
	s.change(func() {
		s.requests, s.bytes, s.inFlight = s.requests+1, s.bytes+len(body), s.inFlight+1
		s.inFlightMax = max(s.inFlightMax, s.inFlight)
		for i := range req.Timeseries {
			s.samples += len(req.Timeseries[i].Samples)
		}
		if s.fault != nil {
			f = s.fault(req)
		}
		switch {
		case f.status != 0:
			status = f.status
		case s.decodedMax > 0 && len(raw) > s.decodedMax:
			status = s.tooLarge
		default:
			status, text = s.write(req)
		}
	})
	time.Sleep(max(s.latency, time.Millisecond))
	if s.change(func() { s.inFlight-- }); f.losesResponse {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text)
}

var (
	errBadSeries   = errors.New("label value too long for metric")
	errSeriesLimit = errors.New("per-user series limit exceeded")
)

// write appends a request. The error of a healthy head comes first, because one that is down needs a timeout.
func (s *store) write(req *prompb.WriteRequest) (status int, text string) {
	var first error
	var b labels.ScratchBuilder
	appenders, metDown := make([]storage.Appender, len(s.dbs)), false
	for _, series := range req.Timeseries {
		set := series.ToLabels(&b, nil)
		n := int(set.Hash() % uint64(len(s.dbs)))
		if s.isDown[n] {
			metDown = true
			continue
		}
		if err := s.checkSeries(n, set, series.Exemplars); err != nil {
			first = cmp.Or(first, err)
			continue
		}
		if appenders[n] == nil {
			appenders[n] = s.dbs[n].Appender(context.Background())
		}
		for _, sample := range series.Samples {
			_, err := appenders[n].Append(0, set, sample.Timestamp, sample.Value)
			first = cmp.Or(first, err)
		}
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
	case first == nil:
		return http.StatusNoContent, ""
	case s.ownWords:
		return http.StatusBadRequest, "E4711: not written"
	case s.limitIs429 && errors.Is(first, errSeriesLimit):
		return http.StatusTooManyRequests, "the write request was rejected (err-mimir-max-active-series)"
	case s.keepsGood:
		return http.StatusBadRequest, fmt.Sprint("user=fake: err: ", first)
	case errors.Is(first, errBadSeries):
		return http.StatusBadRequest, "invalid series"
	}
	return http.StatusBadRequest, first.Error()
}

// checkSeries refuses a series with a label "bad", one beyond the limit, and one with an exemplar without labels.
func (s *store) checkSeries(head int, set labels.Labels, exemplars []prompb.Exemplar) error {
	if set.Has("bad") || len(exemplars) > 0 && len(exemplars[0].Labels) == 0 {
		return errBadSeries
	}
	if known := s.known[head]; s.seriesLimit > 0 && !known[set.Hash()] && len(known) >= s.seriesLimit {
		return errSeriesLimit
	}
	s.known[head][set.Hash()] = true
	return nil
}

// points reads all samples from the heads, those that came out of order too.
func (s *store) points() map[point]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[point]bool{}
	for _, head := range s.dbs {
		querier := expect.Value(head.Querier(math.MinInt64, math.MaxInt64))
		set := querier.Select(context.Background(), false, nil, labels.MustNewMatcher(labels.MatchRegexp, "__name__", "m.*"))
		for set.Next() {
			name, samples := set.At().Labels().Get("__name__"), set.At().Iterator(nil)
			for samples.Next() != chunkenc.ValNone {
				all[point{name, samples.AtT()}] = true
			}
		}
		expect.NoError(s.t, errors.Join(set.Err(), querier.Close()))
	}
	return all
}
