package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	hlserver "github.com/highlander-io/highlander/cmd/server"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/pipes"
)

// epoch is the true time at which each run begins. A bubble's clock begins there too.
var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func unixMilli(at time.Duration) int64 { return epoch.Add(at).UnixMilli() }

// momentOf is the reverse of unixMilli.
func momentOf(ms int64) time.Duration { return time.UnixMilli(ms).Sub(epoch) }

const (
	warmUp   = 2 * time.Minute
	settling = 8 * time.Minute // from the end of the random faults until the check of liveness
	draining = 10 * time.Minute
)

// world is one run.
type world struct {
	t      testing.TB
	seed   uint64
	random *rand.Rand // only the goroutine of the run uses it
	logger *slog.Logger
	logs   bytes.Buffer

	groups  []*group
	cluster *cluster
	link    *link
	storage *store
	// direct is a storage of the same kind that gets each batch at the moment it is accepted, and has no fault.
	direct   *store
	ageLimit time.Duration
	deadline time.Duration // the destination's batch_send_deadline

	isCalm  bool // it has no faults
	faults  sync.WaitGroup
	lasting string // the fault that stays for good

	mu          sync.Mutex
	story       []event
	logged      map[string][]loggedPoint // what the log has accepted, by series
	switchovers map[fsm.GroupID][]fsm.PastSwitchover
}

// event is a fault, or a fact about the world.
type event struct {
	at, until time.Duration
	kind      string
	text      string
	group     *group  // nil: it concerns all
	server    *server // whose clock is wrong
}

type loggedPoint struct {
	point
	at time.Duration
}

func (w *world) now() time.Duration { return time.Since(epoch) }

func sleep(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

func (w *world) sleepUntil(ctx context.Context, at time.Duration) bool { return sleep(ctx, at-w.now()) }

// nextTick returns the next moment that is an offset behind a multiple of an interval.
func (w *world) nextTick(offset, interval time.Duration) time.Duration {
	return (w.now() + interval - offset).Truncate(interval) + offset
}

// hash is randomness that does not depend on the order of goroutines.
func (w *world) hash(texts ...string) uint64 {
	h := fnv.New64a()
	for _, text := range texts {
		_, _ = h.Write([]byte(text)) // a hash never fails
	}
	return rand.NewPCG(w.seed, h.Sum64()).Uint64()
}

func (w *world) offsetOf(interval time.Duration, texts ...string) time.Duration {
	return time.Duration(w.hash(texts...)%uint64(interval.Milliseconds())) * time.Millisecond
}

func pick[T comparable](w *world, choices ...T) T { return choices[w.random.IntN(len(choices))] }

func (w *world) oneIn(n int) bool { return w.random.IntN(n) == 0 }

func (w *world) between(from, to time.Duration) time.Duration {
	return (from + time.Duration(w.random.Int64N(int64(to-from)))).Truncate(time.Millisecond)
}

func (w *world) note(e event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.story = append(w.story, e)
}

var storageKinds = []storageKind{
	{name: "Prometheus", heads: 1},
	{name: "Prometheus with a window", heads: 1, window: 2 * time.Hour},
	{name: "Cortex", heads: 2, keepsGood: true, dropsHistograms: true, decodedMax: 300_000},
	{name: "Mimir with a window", heads: 3, keepsGood: true, window: 2 * time.Hour},
	{name: "VictoriaMetrics", heads: 1, keepsGood: true, isVictoria: true, window: 30 * 24 * time.Hour},
	{name: "a storage with words of its own", heads: 1, ownWords: true},
	{name: "a storage that responds 500 to a duplicate", heads: 1, failsDuplicates: true},
}

func newEmptyWorld(t testing.TB, seed uint64) *world {
	w := &world{
		t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), logged: map[string][]loggedPoint{},
		switchovers: map[fsm.GroupID][]fsm.PastSwitchover{},
	}
	w.logger = slog.New(slog.NewTextHandler(&w.logs, nil))
	return w
}

// newWorld draws a world. Nothing runs yet.
func newWorld(t testing.TB, seed uint64) *world {
	w := newEmptyWorld(t, seed)
	tenants := []string{"one", pick(w, "one", "two"), pick(w, "one", "two")}[:2+w.random.IntN(2)]
	for i, tenant := range tenants {
		w.groups = append(w.groups, w.drawGroup(fsm.GroupID{Tenant: tenant, Name: fmt.Sprint("g", i)}))
	}
	k := pick(w, storageKinds...)
	k.latency = pick(w, time.Millisecond, 20*time.Millisecond, 100*time.Millisecond)
	w.build(k, 0)
	return w
}

// build adds storages, link and cluster to the groups. With 0 nodes, their number is drawn.
func (w *world) build(k storageKind, nodes int) {
	var tenants []string
	for _, g := range w.groups {
		tenants = append(tenants, g.id.Tenant)
	}
	now := func() int64 { return unixMilli(w.now()) }
	w.storage, w.direct = newStore(w.t, k, tenants, now), newStore(w.t, k, tenants, now)
	w.link = &link{open: pipes.Serve(w.t, w.storage), conns: map[*conn]struct{}{}, bytesPerSecond: pick(w, 0, 0, 30_000)}
	if !w.isCalm {
		w.lasting = w.drawLastingFault()
	}
	nodes = cmp.Or(nodes, pick(w, 1, 3))
	w.note(event{kind: "world", text: fmt.Sprintf("%d nodes; %s, %v away, %d bytes/s", nodes, k.name, w.storage.latency, w.link.bytesPerSecond)})
	w.cluster = newCluster(w, nodes, w.drawSettings())
}

// drawSettings writes a configuration file, and leaves all else at the product's defaults.
func (w *world) drawSettings() hlserver.DataPath {
	keys := []string{"name: " + destination, "url: http://storage.example/push"}
	if w.link.lookUp > 0 {
		keys = append(keys, "remote_timeout: 2m")
	}
	var queue []string
	if w.oneIn(3) && w.lasting != lastsLateGroup {
		w.ageLimit, queue = 100*time.Minute, append(queue, "sample_age_limit: 100m")
	}
	if w.deadline = []time.Duration{5 * time.Second, 2 * time.Minute, 0, 0, 0, 0}[w.hash("deadline")%6]; w.deadline > 0 {
		queue = append(queue, "batch_send_deadline: "+w.deadline.String())
	}
	if w.storage.window > 0 && !w.storage.isVictoria && w.hash("window")%4 > 0 {
		keys = append(keys, "out_of_order_time_window: "+w.storage.window.String())
	}
	if w.hash("newest first")%2 == 0 {
		keys = append(keys, "newest_first: true")
	}
	keys = append(keys, "queue_config: {"+strings.Join(queue, ", ")+"}")
	var overrides []string
	for _, g := range w.groups {
		if !g.isFill {
			overrides = append(overrides, "{groups: ["+g.id.Name+"], fill: false}")
		}
	}
	text := fmt.Sprintf("{sources: {overrides: [%s]}, remote_write: [{%s}]}", strings.Join(overrides, ", "), strings.Join(keys, ", "))
	w.note(event{kind: "world", text: text})
	c, _, err := config.Parse([]byte(text))
	expect.NoError(w.t, err)
	return hlserver.NewDataPath(&c)
}

func (w *world) drawGroup(id fsm.GroupID) *group {
	g := &group{id: id, isFill: !w.oneIn(5), series: map[string]*series{}}
	interval := pick[time.Duration](w, 5, 15, 15, 15, 30, 60) * time.Second
	for i := range 2 + w.random.IntN(3) {
		t := &target{job: "app", instance: fmt.Sprint("t", i), interval: interval, hasOwnTimes: w.oneIn(5)}
		if w.oneIn(2) {
			t.versionEvery = w.between(3*interval, 3*interval+2*time.Minute)
		}
		g.targets = append(g.targets, t)
	}
	if w.oneIn(4) {
		g.targets = append(g.targets, &target{job: "slow", instance: "slow", interval: time.Minute})
	}
	if w.oneIn(4) {
		upstream := &target{job: "far", instance: "upstream", interval: 15 * time.Second, isFederated: true}
		g.targets = append(g.targets, &target{job: "federate", instance: "federate", interval: max(interval, upstream.interval), upstream: upstream})
	}
	isAgent, byLabels := w.oneIn(4), w.oneIn(2)
	for _, name := range []string{"a", "b", "c"}[:pick(w, 1, 2, 2, 2, 2, 3)] {
		g.servers = append(g.servers, w.drawServer(g, name, isAgent, byLabels))
	}
	if len(g.servers) > 1 && w.oneIn(8) {
		pick(w, g.servers...).skew = w.between(2*time.Second, 25*time.Second) * pick[time.Duration](w, -1, 1)
	}
	if len(g.servers) == 2 && len(g.targets) > 3 && w.oneIn(4) {
		tiny := w.drawServer(g, "tiny", true, byLabels)
		tiny.isTiny, tiny.targets = true, []*target{{job: "own", instance: "own", interval: interval}}
		g.servers = append(g.servers, tiny)
	}
	text := fmt.Sprintf("tenant %s, %d targets every %v, agents %t, by labels %t:", id.Tenant, len(g.targets), interval, isAgent, byLabels)
	for _, s := range g.servers {
		text += fmt.Sprintf(" %s (%d shards, deadline %v, clock %v)", s.name, s.shards, s.deadline, s.skew)
	}
	w.note(event{kind: "world", text: text, group: g})
	return g
}

func (w *world) drawServer(g *group, name string, isAgent, byLabels bool) *server {
	s := &server{
		world: w, group: g, name: name, targets: g.targets, isAgent: isAgent, byLabels: byLabels,
		protocol: pick(w, wire.V1, wire.V1, wire.V2), shards: pick(w, 1, 2, 4), via: w.random.IntN(3),
		deadline: pick[time.Duration](w, 2, 5, 5) * time.Second, skew: w.between(-guard*2/5, guard*2/5),
		scrapes: map[*target][]*scrape{}, troubles: map[*target]trouble{}, lifecycle: make(chan struct{}, 1),
	}
	for _, t := range g.targets {
		if t.job == "slow" {
			s.troubles[t] = trouble{takes: 8 * time.Second}
		}
	}
	if !isAgent {
		s.db = openDB(w.t, 0)
	}
	return s
}

// noteAccepted records a batch that the log has accepted, and writes it to the direct storage.
func (w *world) noteAccepted(b fsm.Batch) {
	raw := expect.Value(b.Decompress(nil))
	if b.Protocol == wire.V2 {
		raw = expect.Value(wire.ToV1(nil, raw))
	}
	var req prompb.WriteRequest
	expect.NoError(w.t, req.Unmarshal(raw))
	w.direct.write(b.Group.Tenant, &req)
	w.mu.Lock()
	defer w.mu.Unlock()
	var builder labels.ScratchBuilder
	for _, series := range req.Timeseries {
		key := series.ToLabels(&builder, nil).String()
		for _, m := range series.Samples {
			w.logged[key] = append(w.logged[key], loggedPoint{point{m.Timestamp, m.Value}, w.now()})
		}
		for _, h := range series.Histograms {
			w.logged[key] = append(w.logged[key], loggedPoint{point{h.Timestamp, h.Sum}, w.now()})
		}
	}
}

// noteSwitchover records a switchover that the state has applied, at its true time.
func (w *world) noteSwitchover(g fsm.Group) {
	change := g.History[len(g.History)-1]
	change.At = unixMilli(w.now())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.switchovers[g.ID] = append(w.switchovers[g.ID], change)
}

func (w *world) servers() (all []*server) {
	for _, g := range w.groups {
		all = append(all, g.servers...)
	}
	return all
}

// run runs the world: without faults, with random ones, and with one that stays. Then the servers stop, and the backlog
// drains.
func (w *world) run() *outcome {
	c, o := w.cluster, &outcome{world: w}
	for _, n := range c.nodes {
		c.boot(n)
	}
	c.elect(c.nodes[0])
	for _, s := range w.servers() {
		if s.isTiny {
			time.Sleep(time.Minute) // so that it is not the first source
		}
		s.start()
	}
	time.Sleep(warmUp)
	if !w.isCalm {
		w.causeRandomFaults()
	}
	o.calm = w.now()
	w.startLastingFault()
	time.Sleep(settling)
	o.end, o.atEnd = w.now(), w.storage.query()
	for _, s := range w.servers() {
		s.stop(true)
	}
	time.Sleep(2*time.Minute + w.deadline) // a standby that stops last may still take over
	isStuck := slices.ContainsFunc(w.groups, func(g *group) bool { return g.isStuck })
	for deadline := w.now() + draining; w.now() < deadline; time.Sleep(10 * time.Second) {
		if o.counters, _ = c.state.Load().Destination(destination); o.counters.Backlog.Entries == 0 || isStuck {
			break
		}
	}
	c.depose()
	w.link.reset()
	time.Sleep(time.Minute) // until the storage has responded to all
	o.counters, _ = c.state.Load().Destination(destination)
	o.groupCounters, o.stored, o.direct = c.state.Load().Groups(), w.storage.query(), w.direct.query()
	return o
}
