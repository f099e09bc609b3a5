package sim

import (
	"bytes"
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	hlserver "github.com/highlander-io/highlander/server"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/pipes"
	"github.com/highlander-io/highlander/test/prompeer/store"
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
	dice   // only the goroutine of the run uses it
	logger *slog.Logger
	logs   bytes.Buffer

	groups  []*group
	cluster *cluster
	link    *link
	storage *remote // of the destination lts
	teams   *remote // of the other destinations, if there are any
	// direct is a storage of the same kind that gets each batch at the moment it is accepted, and has no fault.
	direct  *store.Store
	options // of lts

	// isOrdinary says that it has no fault, or one. Then hardly anything is excused.
	isOrdinary bool
	script     func() // causes the faults that heal
	faults     sync.WaitGroup
	lasting    string         // the fault that stays until the servers stop
	operator   func()         // changes the destinations meanwhile
	background sync.WaitGroup // what runs beside the faults, and does not delay the lasting one

	// cluster.changing guards these.
	versions       []version
	deliveryBegan  time.Duration              // when the last leader began to deliver
	configuredAt   atomic.Uint64              // the index of the last command that has recorded the destinations
	forgotten      map[string]fsm.Destination // as they were last
	lastName       int
	hasLostMachine bool

	mu          sync.Mutex
	story       []event
	alarms      []alarm
	lastLane    map[string]time.Duration // by destination, see noteLanes
	logged      map[string][]loggedPoint // what the log has accepted, by series
	switchovers map[fsm.GroupID][]fsm.PastSwitchover
}

// event is a fault, or a fact about the world.
type event struct {
	at, until time.Duration
	kind      string
	text      string
	group     *group  // nil: it concerns all
	server    *server // which restarts, or whose clock is wrong
}

const eventWorld = "world"

type loggedPoint struct {
	point
	at     time.Duration
	index  uint64
	isLate bool // it is in a late batch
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

// dice is a stream of random choices.
type dice struct{ random *rand.Rand }

func (d *dice) below(n int) int { return d.random.IntN(n) }

func pick[T comparable](d interface{ below(n int) int }, choices ...T) T {
	return choices[d.below(len(choices))]
}

func (d *dice) oneIn(n int) bool { return d.below(n) == 0 }

func (d *dice) between(from, to time.Duration) time.Duration {
	return (from + time.Duration(d.random.Int64N(int64(to-from)))).Truncate(time.Millisecond)
}

func (w *world) note(e event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.story = append(w.story, e)
}

func newEmptyWorld(t testing.TB, seed uint64) *world {
	w := &world{
		t: t, seed: seed, dice: dice{rand.New(rand.NewPCG(seed, 0))}, logged: map[string][]loggedPoint{},
		switchovers: map[fsm.GroupID][]fsm.PastSwitchover{}, script: func() {}, operator: func() {},
		forgotten: map[string]fsm.Destination{}, lastLane: map[string]time.Duration{},
	}
	w.logger = slog.New(slog.NewTextHandler(&w.logs, nil))
	return w
}

// setup has what a world needs beside its groups.
type setup struct {
	storage        store.Kind
	nodes          int
	bytesPerSecond int
	lookUp         time.Duration // the time of a DNS look-up

	options // of lts

	teams   store.Kind // the second storage
	further entries    // its destinations
}

// build adds storages, link and cluster to the groups.
func (w *world) build(s setup) {
	for _, g := range w.groups {
		w.note(event{kind: eventWorld, text: g.describe(), group: g})
	}
	w.storage = &remote{Store: store.New(w.t, s.storage), ledger: newLedger(true)}
	w.direct = store.New(w.t, s.storage)
	w.link = &link{
		open: pipes.Serve(w.t, w.storage), conns: map[*conn]struct{}{}, bytesPerSecond: s.bytesPerSecond, lookUp: s.lookUp,
	}
	w.note(event{kind: eventWorld, text: fmt.Sprintf("%d nodes; %s, %d bytes/s", s.nodes, w.storage, s.bytesPerSecond)})
	if len(s.further) > 0 {
		w.teams = &remote{Store: store.New(w.t, s.teams), ledger: newLedger(false)}
		w.link.openTeams = pipes.Serve(w.t, w.teams)
		w.note(event{kind: eventWorld, text: fmt.Sprint("the second storage: ", w.teams)})
	}
	w.options = s.options
	if s.lookUp > 0 {
		w.timeout = 2 * time.Minute
	}
	lts := entry{name: destination, host: mainHost, path: accountOf("").Path, options: w.options}
	w.versions = []version{{entries: append(entries{lts}, s.further...)}}
	w.cluster = newCluster(w, s.nodes, w.configure())
}

// configure returns the settings of the first configuration file.
func (w *world) configure() hlserver.DataPath {
	text := w.file(w.versions[0].entries)
	w.note(event{kind: eventWorld, text: text})
	settings := hlserver.NewDataPath(parseConfig(text))
	if w.seed%3 != 0 {
		settings.Ingest.WarmSeries = 1
		w.note(event{kind: eventWorld, text: "followers keep their tables warm"})
	}
	return settings
}

func parseConfig(text string) *config.Config {
	c, _, err := config.Parse([]byte(text))
	return expect.Value(&c, err)
}

// addGroup adds a group with fills, and without servers.
func (w *world) addGroup(tenant string, targets ...*target) *group {
	id := fsm.GroupID{Tenant: tenant, Name: fmt.Sprint("g", len(w.groups))}
	g := &group{id: id, isFill: true, targets: targets, series: map[string]*series{}}
	w.groups = append(w.groups, g)
	return g
}

// addServer adds a server with Prometheus' default queue, which scrapes all targets of a group.
func (w *world) addServer(g *group, name string, isAgent bool) *server {
	s := &server{
		world: w, group: g, name: name, targets: g.targets, isAgent: isAgent, protocol: wire.V1, shards: 1,
		deadline: 5 * time.Second, scrapes: map[*target][]*scrape{}, troubles: map[*target]trouble{},
		lifecycle: make(chan struct{}, 1), samplesPerSend: samplesPerSend, newest: map[*series]*sample{},
	}
	for _, t := range g.targets {
		if t.job == "slow" {
			s.troubles[t] = trouble{takes: 8 * time.Second}
		}
	}
	if !isAgent {
		s.db = openDB(w.t)
	}
	g.servers = append(g.servers, s)
	return s
}

func (g *group) describe() string {
	text := fmt.Sprintf("tenant %s, targets %v every %v", g.id.Tenant, g.targets, g.targets[0].interval)
	if g.hasPaths {
		text += ", with paths"
	}
	if g.keeps != keepsAll {
		text += ", sends " + string(g.keeps)
	}
	for _, t := range g.targets {
		if t.isPod() {
			text += fmt.Sprintf(", %s from %v until %v", t, t.born, t.deleted)
		}
		if t.histogram != 0 {
			text += fmt.Sprintf(", %s with %s", t, t.histogram)
		}
	}
	text += fmt.Sprintf(", %s, %d samples a request", g.servers[0].userAgent(), g.servers[0].samplesPerSend)
	text += fmt.Sprintf(", agents %t, by labels %t:", g.servers[0].isAgent, g.servers[0].byLabels)
	for _, s := range g.servers {
		text += fmt.Sprintf(" %s (from %v, %d shards, deadline %v, clock %v)", s.name, s.startsAt, s.shards, s.deadline, s.skew)
	}
	return text
}

// noteAccepted records a batch that the log has accepted, and writes it to the direct storage.
func (w *world) noteAccepted(b fsm.Batch, index uint64, isLate bool) {
	raw := expect.Value(b.Decompress(nil))
	if b.Protocol == wire.V2 {
		raw = expect.Value(wire.ToV1(nil, raw))
	}
	var req prompb.WriteRequest
	expect.NoError(w.t, req.Unmarshal(raw))
	w.direct.Write(accountOf(b.Group.Tenant), &req)
	w.mu.Lock()
	defer w.mu.Unlock()
	var builder labels.ScratchBuilder
	for _, series := range req.Timeseries {
		key := series.ToLabels(&builder, nil).String()
		for _, m := range series.Samples {
			w.logged[key] = append(w.logged[key], loggedPoint{point{m.Timestamp, m.Value}, w.now(), index, isLate})
		}
		for _, h := range series.Histograms {
			w.logged[key] = append(w.logged[key], loggedPoint{point{h.Timestamp, h.Sum}, w.now(), index, isLate})
		}
	}
}

// noteLanes records which destinations have a lane beside the common one, such as for a failing tenant.
func (w *world) noteLanes(all []fsm.Destination) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range all {
		if len(all[i].Tenants) > 0 {
			w.lastLane[all[i].Name] = w.now()
		}
	}
}

// noteSwitchover records a switchover that the state has applied, at its true time.
func (w *world) noteSwitchover(g fsm.Group) {
	change := g.History[len(g.History)-1]
	if change.Reason == fsm.ReasonPath {
		w.note(event{at: w.now(), kind: eventWorld, text: fmt.Sprintf("%s changes its path to %q", g.ID.Name, change.To)})
		return
	}
	change.From = fsm.ServerOf(change.From)
	change.To = fsm.ServerOf(change.To)
	change.At = unixMilli(w.now())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.switchovers[g.ID] = append(w.switchovers[g.ID], change)
}

func (w *world) servers() []*server { return serversOf(w.groups) }

func serversOf(groups []*group) (all []*server) {
	for _, g := range groups {
		all = append(all, g.servers...)
	}
	return all
}

// run runs the world: without faults, with those that heal, and with one that lasts. Then the servers stop, the lasting
// fault ends too, and the backlog drains.
func (w *world) run() *outcome {
	c, o := w.cluster, &outcome{world: w}
	for _, n := range c.nodes {
		c.boot(n)
	}
	c.elect(c.nodes[0])
	stopWatching := w.watchAlarms()
	stopWatchingPaths := w.watchPaths()
	for _, s := range w.servers() {
		w.faults.Go(func() {
			time.Sleep(s.startsAt)
			s.start()
		})
	}
	time.Sleep(warmUp)
	w.faults.Wait()
	w.background.Go(w.operator)
	w.script()
	w.faults.Wait()
	o.calm = w.now()
	w.startLastingFault()
	time.Sleep(settling)
	w.background.Wait()
	o.end = w.now()
	o.atEnd = query(w.storage.Store)
	o.countersAtEnd, _ = c.state.Load().Destination(destination)
	stopWatching()
	for _, s := range w.servers() {
		s.stop(true)
	}
	w.endLastingFault()
	time.Sleep(2*time.Minute + w.deadline) // a standby that stops last may still take over
	for deadline := w.now() + draining; w.now() < deadline && w.hasBacklog(); {
		time.Sleep(10 * time.Second)
	}
	stopWatchingPaths() // only now: another path may have brought the last request of a standby
	c.depose()
	w.link.reset()
	time.Sleep(time.Minute) // until the storage has responded to all
	o.counters, _ = c.state.Load().Destination(destination)
	o.groupCounters, o.stored, o.direct = c.state.Load().Groups(), query(w.storage.Store), query(w.direct)
	o.gaps, _ = c.state.Load().Gaps()
	o.stored = o.withSourcesForms(o.stored)
	o.accounts = o.readAccounts()
	o.destinations = maps.Clone(w.forgotten)
	for _, d := range c.state.Load().Destinations() {
		o.destinations[d.Name] = d
	}
	return o
}

// hasBacklog reports whether samples wait for a destination that is configured.
func (w *world) hasBacklog() bool {
	return slices.ContainsFunc(w.inForce(), func(e entry) bool {
		d, _ := w.cluster.state.Load().Destination(e.name)
		return d.Backlog.Entries > 0
	})
}
