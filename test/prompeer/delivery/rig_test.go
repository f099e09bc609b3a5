package delivery

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/memlog"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/pipes"
	"github.com/highlander-io/highlander/test/prompeer/store"
)

const interval = 15 * time.Second

// rig is a log in memory with the real state machine, a storage, and a second one that gets each request directly from
// its source, without a fault.
type rig struct {
	t               *testing.T
	state           *fsm.FSM
	storage, direct *storage
	destination     egress.Destination
	dial            func() (net.Conn, error)

	log    memlog.Log
	isDead atomic.Bool // the leader commits and sends nothing more
	egress *egress.Egress
	stop   func()
}

// configuredWindow returns the value of out_of_order_time_window; zero: not set; negative: the storage has none.
func configuredWindow(window time.Duration) *config.Duration {
	if window == 0 {
		return nil
	}
	return new(config.Duration(max(window, 0)))
}

func newRig(t *testing.T, k store.Kind) *rig {
	r := &rig{t: t, state: fsm.New(fsm.Options{}), storage: newStorage(t, k), direct: newStorage(t, k), stop: func() {}}
	r.dial = pipes.Serve(t, r.storage)
	r.destination = egress.Destination{RemoteWrite: config.DefaultRemoteWrite()}
	r.destination.Name, r.destination.URL = "lts", "http://storage.example/push"
	r.apply(expect.Value(fsm.Encode(&fsm.ClusterOp{FeatureLevel: fsm.BaseLevel})))
	r.apply(expect.Value(fsm.Encode(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: r.destination.URL})))
	t.Cleanup(func() { r.stop() })
	return r
}

// apply appends an entry. It returns the state's response, as egress.Node demands.
func (r *rig) apply(entry []byte) any {
	response, _ := r.log.Commit(r.state, entry)
	return response
}

func (r *rig) Propose(_ context.Context, entry []byte) (any, error) {
	if err := r.Lease(); err != nil {
		return nil, err
	}
	return r.apply(entry), nil
}

func (r *rig) Lease() error {
	if r.isDead.Load() {
		return errors.New("not the leader")
	}
	return nil
}

// lead starts a leader. The one before it dies first, without committing what it has delivered.
func (r *rig) lead() {
	r.isDead.Store(true)
	r.stop()
	r.isDead.Store(false)
	r.egress = egress.New(egress.Options{
		State: r.state, Log: &r.log, Node: r, Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
		HasLittleRoom: func() bool { return false }, Now: time.Now,
		Dial: func(context.Context, string, string) (net.Conn, error) { return r.dial() },
	})
	expect.NoError(r.t, r.egress.Reload([]egress.Destination{r.destination}))
	ctx, cancel := context.WithCancel(context.Background())
	done, leader := make(chan error), r.egress
	go func() { done <- leader.Lead(ctx) }()
	r.stop = sync.OnceFunc(func() { cancel(); expect.NoError(r.t, <-done) })
}

// write commits a request of a group.
func (r *rig) write(group string, req *prompb.WriteRequest) {
	r.direct.Write(account, req)
	raw := expect.Value(req.Marshal())
	var scanned wire.Request
	expect.NoError(r.t, scanned.Scan(raw, wire.V1, wire.Labels{}))
	b := fsm.Batch{
		Group: fsm.GroupID{Name: group}, Source: "a", Part: 1, Parts: 1, Protocol: wire.V1, Counts: scanned.Counts,
		Time: time.Now().UnixMilli(), Flags: fsm.FlagWithoutSource, Body: wire.Compress(nil, raw),
	}
	binary.BigEndian.PutUint64(b.RequestID[:], r.state.Applied())
	if verdict, _ := r.apply(b.Append(nil)).(fsm.Verdict); verdict != fsm.Accepted {
		r.t.Fatalf("batch: %v", verdict)
	}
}

// source is a Prometheus server.
type source struct {
	group          string
	series, shards int
	scrapesInOne   int // how many scrapes a request has; zero: one
	change         func(n int, s *prompb.TimeSeries)
}

// scrape commits the requests of a source for a time, and for the scrapes after it that share them.
func (r *rig) scrape(from source, at time.Time) {
	all := make([]int, from.series)
	for i := range all {
		all[i] = i
	}
	for shard := range slices.Chunk(all, (from.series+from.shards-1)/from.shards) {
		req := &prompb.WriteRequest{}
		for later := range max(from.scrapesInOne, 1) {
			for _, n := range shard {
				s := prompb.TimeSeries{
					Labels:  []prompb.Label{{Name: "__name__", Value: fmt.Sprint("m_", from.group, "_", n)}, {Name: "job", Value: "node"}},
					Samples: []prompb.Sample{{Timestamp: at.Add(time.Duration(later) * interval).UnixMilli(), Value: float64(n)}},
				}
				if from.change != nil {
					from.change(n, &s)
				}
				req.Timeseries = append(req.Timeseries, s)
			}
		}
		r.write(from.group, req)
	}
}

// backlog commits so many scrapes of some sources, the last one now. Then it lets them wait, as in an outage.
func (r *rig) backlog(scrapes int, sources ...source) {
	for i := range scrapes {
		for _, from := range sources {
			if i%max(from.scrapesInOne, 1) == 0 {
				r.scrape(from, time.Now().Add(time.Duration(i-scrapes)*interval))
			}
		}
	}
	time.Sleep(2 * time.Second)
}

func (r *rig) counters() fsm.Destination {
	d, _ := r.state.Destination("lts")
	return d
}

// drain waits until the backlog is empty, and returns how long that took on the test's clock.
func (r *rig) drain() time.Duration {
	r.t.Helper()
	began := time.Now()
	for r.counters().Backlog.Entries > 0 {
		if time.Sleep(50 * time.Millisecond); time.Since(began) > 20*time.Minute {
			r.t.Fatalf("the backlog stays: %+v, %+v", r.counters(), r.egress.Status())
		}
	}
	return time.Since(began)
}

// countMissing returns how many samples the storage lacks that it would have taken from the sources directly.
func (r *rig) countMissing() (missing, stored int) {
	got := r.storage.points()
	for p := range r.direct.points() {
		if !got[p] {
			missing++
		}
	}
	return missing, len(got)
}

// finish drains the backlog, and checks that nothing is missing, and that no more counts as delivered than is stored.
func (r *rig) finish() fsm.Destination {
	r.t.Helper()
	r.drain()
	d := r.counters()
	if missing, stored := r.countMissing(); missing > 0 || d.Delivered > uint64(stored) || !d.Balanced() {
		r.t.Errorf("%d samples are missing, %d are stored; accepted %d, delivered %d, dead letters %d, dropped %v; %+v",
			missing, stored, d.Accepted, d.Delivered, d.DeadLetter, d.Dropped, r.storage.Kind)
	}
	return d
}

// finishWithAllDelivered is finish for a storage that has confirmed each sample.
func (r *rig) finishWithAllDelivered() {
	r.t.Helper()
	if d := r.finish(); d.Delivered != d.Accepted {
		r.t.Errorf("%d of %d samples count as delivered; dead letters %d, dropped %v", d.Delivered, d.Accepted, d.DeadLetter, d.Dropped)
	}
}

func (r *rig) requests() (n int) {
	r.storage.change(func() { n = r.storage.requests })
	return n
}

// onRequest calls do with the number of each request that arrives. The storage is locked meanwhile.
func (r *rig) onRequest(do func(n int, req *prompb.WriteRequest) fault) {
	r.storage.change(func() {
		r.storage.fault = func(req *prompb.WriteRequest) fault { return do(r.storage.requests, req) }
	})
}

func markBad(_ int, s *prompb.TimeSeries) {
	s.Labels = slices.Insert(s.Labels, 1, prompb.Label{Name: "bad", Value: "yes"})
}

var (
	likePrometheus = store.Kind{Heads: 1}
	likeCortex     = store.Kind{Heads: 2, KeepsGood: true}
)
