package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/highlander-io/highlander/test/expect"
)

// OwnSeries is the name of the series that a storage with ScrapesItself has.
const OwnSeries = "own"

const futureMax = 10 * time.Minute

var (
	errFuture      = fmt.Errorf("%w: timestamp is too far in the future", storage.ErrOutOfBounds)
	errBadSeries   = errors.New("label value too long for metric")
	errSeriesLimit = errors.New("per-user series limit exceeded")
)

// OpenDB opens a small TSDB without a write-ahead log and without compactions.
func OpenDB(dir string, window time.Duration) (*tsdb.DB, error) {
	options := tsdb.DefaultOptions()
	options.WALSegmentSize, options.StripeSize, options.HeadChunksWriteBufferSize = -1, 16, 64<<10
	options.OutOfOrderTimeWindow, options.NoLockfile, options.IsolationDisabled = window.Milliseconds(), true, true
	options.BlockReloadInterval = 24 * time.Hour
	db, err := tsdb.Open(dir, nil, nil, options, nil)
	if err == nil {
		db.DisableCompactions()
	}
	return db, err
}

// heads divides the series of an account among TSDBs, which decide about each sample.
type heads struct {
	store *Store
	dbs   []*tsdb.DB
	known []map[uint64]bool // the series of each head, if there is a limit
}

func (s *Store) openHeads() *heads {
	h := &heads{store: s}
	for range s.Heads {
		db := expect.Value(OpenDB(expect.Value(os.MkdirTemp(s.dir, "")), s.Window))
		s.closers = append(s.closers, db.Close)
		h.dbs = append(h.dbs, db)
		h.known = append(h.known, map[uint64]bool{})
		if s.ScrapesItself {
			app := db.Appender(context.Background())
			expect.Value(app.Append(0, labels.FromStrings(model.MetricNameLabel, OwnSeries), time.Now().UnixMilli(), 1))
			expect.NoError(s.t, app.Commit())
		}
	}
	return h
}

func (h *heads) write(req *prompb.WriteRequest) (status int, text string) {
	var first error
	var b labels.ScratchBuilder
	s, appenders, metDown := h.store, make([]storage.Appender, len(h.dbs)), false
	for i := range req.Timeseries {
		series := &req.Timeseries[i]
		set := series.ToLabels(&b, nil)
		n := int(set.Hash() % uint64(len(h.dbs)))
		if s.Down[n].Load() > 0 {
			metDown = true
			continue
		}
		if err := h.checkSeries(n, set, series.Exemplars); err != nil {
			first = cmp.Or(first, err)
			continue
		}
		if appenders[n] == nil {
			appenders[n] = h.dbs[n].Appender(context.Background())
		}
		first = cmp.Or(first, h.appendSeries(appenders[n], set, series))
	}
	for _, app := range appenders {
		if app != nil && (first == nil || s.KeepsGood) {
			expect.NoError(s.t, app.Commit())
		} else if app != nil {
			expect.NoError(s.t, app.Rollback())
		}
	}
	if first == nil && metDown { // the error of a healthy head comes first, because one that is down needs a timeout
		return http.StatusInternalServerError, textDown
	}
	return s.responseTo(first)
}

const textDown = "connection refused"

func (k *Kind) responseTo(err error) (status int, text string) {
	switch {
	case err == nil:
		return http.StatusNoContent, ""
	case k.FailsDuplicates && errors.Is(err, storage.ErrOutOfOrderSample):
		return http.StatusInternalServerError, "duplicate key value violates unique constraint"
	case k.OwnWords:
		return http.StatusBadRequest, "E4711: not written"
	case k.LimitIs429 && errors.Is(err, errSeriesLimit):
		return http.StatusTooManyRequests, "the write request was rejected (err-mimir-max-active-series)"
	case k.KeepsGood:
		return http.StatusBadRequest, fmt.Sprint("user=fake: err: ", err)
	case errors.Is(err, errBadSeries):
		return http.StatusBadRequest, "invalid series"
	}
	return http.StatusBadRequest, err.Error()
}

// checkSeries refuses a series with a label "bad", one beyond the limit, and one with an exemplar without labels.
func (h *heads) checkSeries(head int, set labels.Labels, exemplars []prompb.Exemplar) error {
	if set.Has("bad") || len(exemplars) > 0 && len(exemplars[0].Labels) == 0 {
		return errBadSeries
	}
	known, limit := h.known[head], h.store.SeriesLimit
	if limit == 0 || known[set.Hash()] {
		return nil
	}
	if len(known) >= limit {
		return errSeriesLimit
	}
	known[set.Hash()] = true
	return nil
}

func (h *heads) appendSeries(app storage.Appender, set labels.Labels, series *prompb.TimeSeries) (first error) {
	limit := time.Now().Add(futureMax).UnixMilli()
	for _, m := range series.Samples {
		err := errFuture
		if m.Timestamp <= limit {
			_, err = app.Append(0, set, m.Timestamp, m.Value)
		}
		first = cmp.Or(first, err)
	}
	for _, m := range series.Histograms {
		err := errFuture
		if h.store.DropsHistograms {
			err = nil
		} else if m.Timestamp <= limit {
			_, err = app.AppendHistogram(0, set, m.Timestamp, m.ToIntHistogram(), nil)
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (h *heads) read() (all []Series) {
	named := labels.MustNewMatcher(labels.MatchNotEqual, model.MetricNameLabel, "")
	for _, db := range h.dbs {
		querier := expect.Value(db.Querier(math.MinInt64, math.MaxInt64))
		set := querier.Select(context.Background(), false, nil, named)
		for set.Next() {
			series, it := Series{Labels: set.At().Labels()}, set.At().Iterator(nil)
			for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
				var m Sample
				if kind == chunkenc.ValFloat {
					m.Time, m.Value = it.At()
				} else {
					m.Time, m.Histogram = it.AtFloatHistogram(nil)
					m.Value = m.Histogram.Sum
				}
				series.Samples = append(series.Samples, m)
			}
			all = append(all, series)
		}
		expect.NoError(h.store.t, errors.Join(set.Err(), querier.Close()))
	}
	return all
}
