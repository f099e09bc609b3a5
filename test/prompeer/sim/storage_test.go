package sim

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/tsdb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/prompeer/store"
)

// point is a stored sample.
type point struct {
	time  int64
	value float64
}

// remote is a storage with its faults.
type remote struct {
	*store.Store
	ledger *ledger

	failsWith     atomic.Int32 // if it is not 0, a proxy responds to every request with this status
	busy          atomic.Int32 // requests in progress
	slowness      atomic.Int64 // each response takes so many nanoseconds longer
	lostResponses atomic.Int32 // so many of the next requests are carried out, and get no response
	// lasting may respond instead of the storage. It gets the tenant, and whether the request has samples of a group.
	lasting atomic.Pointer[func(w http.ResponseWriter, r *http.Request, hasGroup func(string) bool) (isHandled bool)]
}

func (s *remote) String() string {
	return fmt.Sprintf("%s, window %v, %v away, %s", s.Name, s.Window, s.Latency, cmp.Or(s.Proxy, "no proxy"))
}

func (w *world) remotes() []*remote {
	if w.teams == nil {
		return []*remote{w.storage}
	}
	return []*remote{w.storage, w.teams}
}

func (w *world) remoteAt(p place) *remote {
	if p.isMain {
		return w.storage
	}
	return w.teams
}

func openDB(t testing.TB) *tsdb.DB {
	db := expect.Value(store.OpenDB(t.TempDir(), 0))
	t.Cleanup(func() { expect.NoError(t, db.Close()) })
	return db
}

// accountOf returns the account in which the destination lts stores a tenant's samples.
func accountOf(tenant string) store.Account { return store.Account{Path: "/push", Tenant: tenant} }

func (s *remote) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.busy.Add(1)
	defer s.busy.Add(-1)
	if status := s.failsWith.Load(); status != 0 {
		w.WriteHeader(int(status))
		return
	}
	req := s.Receive(w, r)
	if req == nil || len(req.Timeseries) == 0 {
		s.ledger.recordQuestion()
	}
	if req == nil {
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
	status, text := s.Handle(w, req)
	s.ledger.record(req, status)
	if time.Sleep(s.Latency + time.Duration(s.slowness.Load())); s.lostResponses.Load() > 0 {
		s.lostResponses.Add(-1)
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // the client may be gone
}

// database has the samples of a storage by series, in order of time. Series of different tenants differ in `cluster`.
type database map[string][]point

func (d database) has(key string, p point) bool { return hasPoint(d[key], p) }

func hasPoint(list []point, p point) bool {
	i, found := slices.BinarySearchFunc(list, p.time, func(q point, t int64) int { return cmp.Compare(q.time, t) })
	return found && math.Float64bits(list[i].value) == math.Float64bits(p.value)
}

// query reads all samples of a storage. Of several with the same time, it returns the first.
func query(s *store.Store) database {
	all := database{}
	for _, series := range s.Read() {
		all[series.Labels.String()] = pointsOf(series)
	}
	return all
}

func pointsOf(s store.Series) []point {
	list := make([]point, len(s.Samples))
	for i, m := range s.Samples {
		list[i] = point{m.Time, m.Value}
	}
	return slices.CompactFunc(list, func(a, b point) bool { return a.time == b.time })
}
