package sim

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/rules"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// group is the servers that scrape the same targets.
type group struct {
	id      fsm.GroupID
	isFill  bool
	targets []*target
	servers []*server
	keeps   allowList
	// isNoPair says that each server has targets of its own, and none of another.
	isNoPair bool
	// isStuck says that a lasting fault keeps the group's samples from the storage, and late by how much its servers
	// send them late.
	isStuck        bool
	late           time.Duration
	unlike         unlike
	hasPaths       bool              // its servers have a queue for each node
	pathInUse      map[string]string // by server
	hasChangedPath bool              // of a standby
	hasNewRule     bool              // its servers may get one more rule
	isKubernetes   bool              // its servers also evaluate slowRule
	isPartitioned  bool              // a server is cut off for a long time
	sharesMachine  bool              // its current source dies with the leader, and no other fault chooses it

	mu     sync.Mutex // guards series, and the samples and scrapes of the servers
	series map[string]*series
}

// allowList says what the servers' write_relabel_configs let through.
type allowList string

const (
	keepsAll      allowList = ""
	keepsReports  allowList = "some metrics, up and scrape_*"
	keepsUp       allowList = "some metrics and up"
	keepsNoReport allowList = "some metrics, but neither up nor scrape_*"
)

// filter returns the samples that a server sends.
func (a allowList) filter(samples []*sample) []*sample {
	if a == keepsAll {
		return samples
	}
	return slices.DeleteFunc(slices.Clone(samples), func(m *sample) bool {
		switch m.series.kind {
		case up:
			return a == keepsNoReport
		case report:
			return a != keepsReports
		}
		return m.series.labels.Get(model.MetricNameLabel) == "temperature"
	})
}

// getsFills says whether the group has what fills need: the setting, and the metric `up`.
func (g *group) getsFills() bool { return g.isFill && g.keeps != keepsNoReport }

// findTarget returns the target that the result of a rule is about, or nil.
func (g *group) findTarget(set labels.Labels) *target {
	for _, t := range g.targets {
		instance := t.instance
		if t.isGateway && set.Get("job") == "batch" {
			instance = "worker"
		}
		if set.Get("instance") == instance && set.Get(t.label) == t.value {
			return t
		}
	}
	return nil
}

// findSeries returns a series of the group. The caller holds mu.
func (g *group) findSeries(set labels.Labels, k kind, t *target) *series {
	set = labels.NewBuilder(set).Set("cluster", g.id.Name).Labels()
	key := set.String()
	if g.series[key] == nil {
		g.series[key] = &series{labels: set, key: key, kind: k, form: formOf(set.Get(model.MetricNameLabel)), target: t}
	}
	return g.series[key]
}

// server is a Prometheus server, or an agent, which has neither rules nor a database.
type server struct {
	world    *world
	group    *group
	name     string
	targets  []*target
	isAgent  bool
	isTiny   bool // it has one target of its own, and none of the others
	protocol wire.Protocol
	byLabels bool
	shards   int
	deadline time.Duration
	startsAt time.Duration
	via      int           // the node to which it writes
	skew     time.Duration // its clock is off by so much all the time

	isCollector    bool
	samplesPerSend int
	stalledUntil   atomic.Int64 // it scrapes nothing before this moment

	shift      atomic.Int64 // its clock is off by so many nanoseconds more
	cut        atomic.Int32 // number of faults that keep it from sending
	unanswered atomic.Int32 // so many of its next requests get no response
	slowShard  atomic.Int64 // its first shard takes so many nanoseconds longer for each request
	skipsRules atomic.Int32 // number of faults that keep it from evaluating its rules
	hasNewRule atomic.Bool

	arrivals []time.Duration // when its attempts reached a leader; group.mu guards it
	db       *tsdb.DB
	scrapes  map[*target][]*scrape
	troubles map[*target]trouble // group.mu guards it

	appending sync.Mutex          // locked while a scrape is stored
	newest    map[*series]*sample // see isOutOfOrder

	lifecycle chan struct{} // locked while the server is stopped, and while it is started
	stop      func(flushes bool)
}

// trouble is what a server suffers when it scrapes one target.
type trouble struct {
	unreachable, undiscovered int // numbers of faults
	slow                      int // its scrapes are in turn quick, slow and timed out
	timeouts                  int // so many of the next scrapes time out
	takes                     time.Duration

	// Differences of the server's configuration or discovery.
	discoveredAt time.Duration // it knows the target as it was at this moment; 0: now
	stretch      int           // it scrapes only in every so many intervals
	endsSilently bool          // it writes no stale markers when the target is gone
	dropsGauge   bool
	respells     bool
}

func (s *server) String() string { return s.group.id.Name + "/" + s.name }

func (s *server) changeTrouble(t *target, do func(*trouble)) trouble {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	before := s.troubles[t]
	after := before
	do(&after)
	s.troubles[t] = after
	return before
}

// clockAt returns what the server's clock shows at a moment, in Unix milliseconds.
func (s *server) clockAt(at time.Duration) int64 {
	return unixMilli(at + s.skew + time.Duration(s.shift.Load()))
}

// start starts a process of the server. It knows nothing of the samples that the one before has not sent.
func (s *server) start() {
	ctx, cancel := context.WithCancel(context.Background())
	q := s.startQueues()
	var loops sync.WaitGroup
	for _, t := range s.targets {
		loops.Go(func() { (&scrapeLoop{server: s, target: t, queue: q}).run(ctx) })
	}
	if !s.isAgent {
		loops.Go(func() { s.evaluateRules(ctx, q, ruleInterval, s.usualRules()...) })
	}
	if s.group.isKubernetes {
		rule := rules.NewRecordingRule(slowRule, parse(`sum(up)`), labels.FromStrings("le", "+Inf"))
		loops.Go(func() { s.evaluateRules(ctx, q, slowRuleInterval, rule) })
	}
	s.stop = func(flushes bool) {
		cancel()
		loops.Wait()
		q.stop(flushes)
		s.stop = func(bool) {}
	}
}

// commit stores the samples of one scrape or rule, and queues them. A server's database refuses those that are too old
// for it, as after its clock was set back; they are never sent.
func (s *server) commit(q queues, samples []*sample) (isStored bool) {
	if !s.isAgent {
		app := s.db.Appender(context.Background())
		for _, m := range samples {
			if k := m.series.kind; k != up && k != info || m.series.target.isFederated {
				continue // no rule reads it
			}
			if _, err := app.Append(0, m.series.labels, m.time, m.value); err != nil {
				expect.NoError(s.world.t, app.Rollback())
				return false
			}
		}
		expect.NoError(s.world.t, app.Commit())
	}
	s.enqueue(q, samples)
	return true
}

func (s *server) enqueue(q queues, samples []*sample) {
	samples = s.group.keeps.filter(samples)
	s.group.mu.Lock()
	for _, m := range samples {
		m.from, m.made = s, s.world.now()
		m.series.samples = append(m.series.samples, m)
	}
	s.group.mu.Unlock()
	q.append(samples)
}

const (
	ruleInterval = 30 * time.Second
	newRule      = "site:up:sum"
)

var (
	engine = promql.NewEngine(promql.EngineOpts{MaxSamples: 1e6, Timeout: time.Hour, LookbackDelta: lookback})
	// ruleMetrics is shared, because nobody reads it.
	ruleMetrics = rules.NewGroupMetrics(nil)
)

func parse(query string) parser.Expr {
	return expect.Value(parser.NewParser(parser.Options{}).ParseExpr(query))
}

func (s *server) usualRules() []rules.Rule {
	none, logger := labels.EmptyLabels(), slog.New(slog.DiscardHandler)
	list := []rules.Rule{
		rules.NewRecordingRule("instance:down:count", parse(`count without (job, cluster) (up == 0)`), none),
		rules.NewRecordingRule("instance:build_info:max", parse(`max without (cluster) (build_info)`), none),
		rules.NewRecordingRule("cluster:up:sum", parse(`sum by (site) (up)`), none),
		rules.NewAlertingRule("Watchdog", parse(`vector(1)`), 0, 0, none, none, none, "", true, logger),
	}
	if s.group.hasNewRule {
		list = append(list, rules.NewRecordingRule(newRule, parse(`sum by (site) (up)`), none))
	}
	return list
}

// evaluateRules runs Prometheus' rules engine on the server's own database, for one rule group.
func (s *server) evaluateRules(ctx context.Context, q queues, interval time.Duration, list ...rules.Rule) {
	logger := slog.New(slog.DiscardHandler)
	g := rules.NewGroup(rules.GroupOptions{Name: "sim", Interval: interval, Rules: list, Opts: &rules.ManagerOptions{
		QueryFunc: rules.EngineQueryFunc(engine, s.db), AppendableV2: ruleOutput{s, q}, Queryable: s.db, Context: ctx,
		Logger: logger, Metrics: ruleMetrics, NotifyFunc: func(context.Context, string, ...*rules.Alert) {},
	}})
	offset := s.world.offsetOf(interval, s.String(), "rules")
	for at := s.world.nextTick(offset, interval); s.world.sleepUntil(ctx, at); at += interval {
		if s.skipsRules.Load() == 0 {
			g.Eval(context.WithoutCancel(ctx), time.UnixMilli(s.clockAt(at)))
		}
	}
}

// ruleOutput takes the results of rules into the server's database and its queue.
type ruleOutput struct {
	server *server
	queue  queues
}

func (o ruleOutput) AppenderV2(ctx context.Context) storage.AppenderV2 {
	return &ruleAppender{AppenderV2: o.server.db.AppenderV2(ctx), ruleOutput: &o}
}

type ruleAppender struct {
	storage.AppenderV2
	ruleOutput *ruleOutput
	samples    []*sample
}

var ruleKinds = map[string]kind{
	"instance:down:count": ruleDown, "instance:build_info:max": ruleInfo, "cluster:up:sum": ruleSum, "ALERTS": alert,
	newRule: ruleSum, slowRule: ruleSum,
}

func (a *ruleAppender) Append(
	ref storage.SeriesRef, set labels.Labels, st, t int64, v float64, h *histogram.Histogram, fh *histogram.FloatHistogram,
	opts storage.AppendV2Options,
) (storage.SeriesRef, error) {
	ref, err := a.AppenderV2.Append(ref, set, st, t, v, h, fh, opts)
	k, isKnown := ruleKinds[set.Get(model.MetricNameLabel)]
	isNotLoaded := set.Get(model.MetricNameLabel) == newRule && !a.ruleOutput.server.hasNewRule.Load()
	if err != nil || !isKnown || isNotLoaded {
		return ref, err
	}
	g := a.ruleOutput.server.group
	about := g.findTarget(set)
	g.mu.Lock()
	defer g.mu.Unlock()
	a.samples = append(a.samples, &sample{series: g.findSeries(set, k, about), time: t, value: v})
	return ref, nil
}

func (a *ruleAppender) Commit() error {
	a.ruleOutput.server.enqueue(a.ruleOutput.queue, a.samples)
	return a.AppenderV2.Commit()
}
