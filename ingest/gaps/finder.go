package gaps

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	tickInterval  = time.Second
	commitTimeout = 5 * time.Second
)

// State is the part of the replicated state that a Finder reads. *fsm.FSM implements it.
type State interface {
	Groups() []fsm.Group
	GapWatch(id fsm.GroupID) (w fsm.GapWatch, known bool)
	Gaps() (gaps []fsm.GapRecord, since int64)
}

// Deps are the parts of the node that a Finder uses.
type Deps struct {
	State  State
	Log    *commit.Log
	Gate   func(fsm.GroupID) error // returns an error while nothing of a group may be written
	Now    func() time.Time
	Logger *slog.Logger
}

// Finder finds the gaps of all groups, during one leadership. It implements commit.Watcher.
type Finder struct {
	deps Deps
	wake chan struct{}

	mu     sync.RWMutex
	groups map[fsm.GroupID]*group

	unsent map[*group]*change // for Run alone: commands whose outcome is not known
}

// change has the pending commands for one group. Applying either of them twice is harmless.
type change struct {
	watch   *fsm.GapWatch
	covered *fsm.GapOp
}

// New returns the Finder for a node that was just elected. It resumes from what the previous leader committed.
func New(d Deps) *Finder {
	f := &Finder{deps: d, wake: make(chan struct{}, 1), groups: map[fsm.GroupID]*group{}, unsent: map[*group]*change{}}
	for _, known := range d.State.Groups() {
		w, _ := d.State.GapWatch(known.ID)
		f.groups[known.ID] = inherit(&known, &w, d.Now())
	}
	records, _ := d.State.Gaps()
	for _, r := range records {
		isOfGroup := r.Group != nil && r.Destination == ""
		if r.ID == 0 || !isOfGroup {
			continue
		}
		if g := f.groups[*r.Group]; g != nil {
			g.markListed([]fsm.GapRecord{r})
		}
	}
	return f
}

// inherit restores a group from the replicated state for a new leader, with the previous leader's interval and
// provisional gaps. A gap that begins before now is attributed to highlander being unavailable (awayUntil).
//
// The exception is a silence that the previous leader had already recorded, as a provisional gap without an end (To is
// 0). It began at sample time From, was noticed at Found, and keeps its cause. lastUp, the time when the group last had
// `up`, starts at the newest scrape, so that `up` does not seem to have disappeared.
func inherit(known *fsm.Group, w *fsm.GapWatch, now time.Time) *group {
	g := &group{id: known.ID, intervalEstimator: intervalEstimator{interval: w.Interval, hasUp: w.HasUp}, awayUntil: now.UnixMilli()}
	g.usualPause = time.Duration(w.Interval) * time.Millisecond
	g.newest = max(known.NewestAccepted, known.NewestFilled)
	for i := range known.Sources {
		g.newest = max(g.newest, known.Sources[i].Newest)
	}
	for _, r := range w.Provisional {
		if r.To != 0 {
			g.provisional = append(g.provisional, provisionalGap{Period: r.Period, interval: r.Interval, cause: r.Cause, changed: now})
			continue
		}
		// The group fell silent before this election, so the election is not the cause of the gap.
		g.newest = r.From
		g.silentSince = r.Found
		if r.Cause != fsm.CauseAway {
			g.awayUntil = 0
		}
		if r.Cause == fsm.CauseRejected {
			g.rejectedUntil = r.Found
		}
	}
	g.lastUp = g.newest
	return g
}

// findOrAdd returns a group, adding it if it is new. It copies the names, which may point into a request's memory.
func (f *Finder) findOrAdd(id fsm.GroupID) *group {
	f.mu.RLock()
	g := f.groups[id]
	f.mu.RUnlock()
	if g != nil {
		return g
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if g = f.groups[id]; g == nil {
		g = &group{id: fsm.GroupID{Tenant: strings.Clone(id.Tenant), Name: strings.Clone(id.Name)}}
		f.groups[g.id] = g
	}
	return g
}

// ObserveRequest implements commit.Watcher. It records the request's scrape times. If that gives the group its first
// provisional gap, it wakes Run to commit the gap immediately.
func (f *Finder) ObserveRequest(rq *decode.Request, present int64) {
	if rq.Scan.Counts.Samples() == 0 {
		return
	}
	g := f.findOrAdd(rq.Source.Group)
	isFirstGap := g.observeRequest(rq.Source.Name, &rq.Scan.Request, rq.Labels, present, f.deps.Now())
	if isFirstGap {
		select { // the next leader begins behind this request, so it must find the gap in the state
		case f.wake <- struct{}{}:
		default:
		}
	}
}

// ObserveExcerpt implements commit.Watcher. The excerpt's scrapes count like those of a request, so fills can prevent
// or narrow a gap.
func (f *Finder) ObserveExcerpt(o commit.Origin, part wire.Part, present int64) {
	f.findOrAdd(o.Source.Group).observeExcerpt(part, o.Protocol, present, f.deps.Now())
}

// ObserveDenial records that a request in the name of one of the group's sources got a 4xx status. Any client can claim
// that name, so this only decides the cause of a gap: it neither opens one, nor delays it, nor ends a silence.
func (f *Finder) ObserveDenial(id fsm.GroupID) {
	f.mu.RLock()
	g := f.groups[id]
	f.mu.RUnlock()
	if g == nil {
		return
	}
	now := f.deps.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rejectedUntil = now.UnixMilli()
}

// Run keeps the state up to date until ctx is done.
func (f *Finder) Run(ctx context.Context) {
	for tick := periodic.After(tickInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			tick = periodic.After(tickInterval)
			f.Update(ctx, tickInterval)
		case <-f.wake:
			f.Update(ctx, 0)
		}
	}
}

// Update advances each group's timers by passed, and commits the changes. Failed commands are proposed again at the
// next call.
func (f *Finder) Update(ctx context.Context, passed time.Duration) {
	f.mu.RLock()
	groups := slices.Collect(maps.Values(f.groups))
	f.mu.RUnlock()
	for _, g := range groups {
		f.updateGroup(g, passed)
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	proposed := map[*group][]commit.Proposed{}
	for g, c := range f.unsent {
		if c.watch != nil {
			proposed[g] = append(proposed[g], commit.Propose(f.deps.Log, c.watch))
		}
		if c.covered != nil {
			proposed[g] = append(proposed[g], commit.Propose(f.deps.Log, c.covered))
		}
	}
	for g, list := range proposed {
		var err error
		for _, p := range list {
			err = errors.Join(err, p.Wait(ctx))
		}
		if err != nil && !errors.Is(err, fsm.ErrUnknown) {
			f.deps.Logger.Debug("cannot write the gaps of a group into the log; the leader tries again", "group", g.id.Name, "err", err)
			continue
		}
		delete(f.unsent, g)
	}
}

// updateGroup advances the group's timers, and queues the commands that are due in f.unsent, unless earlier commands of
// the group are still queued. One command updates the group's interval and gaps, and another closes the parts of final
// gaps for which samples have arrived after all.
func (f *Finder) updateGroup(g *group, passed time.Duration) {
	known, exists := f.deps.State.GapWatch(g.id)
	isRejected := f.deps.Gate(g.id) != nil
	now := f.deps.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advanceTimers(passed, isRejected, now)
	if !exists && g.quiet > tickInterval { // it was forgotten; a new one is in the state with its first batch
		f.mu.Lock()
		delete(f.groups, g.id)
		f.mu.Unlock()
	}
	if !exists || f.unsent[g] != nil {
		return
	}
	var c change
	if w := g.watchCommand(now); differs(&w, &known) {
		g.markListed(w.Final)
		c.watch = new(w)
	}
	if len(g.covered) > 0 {
		c.covered = &fsm.GapOp{Op: fsm.OpClose, Time: now.UnixMilli()}
		for _, p := range g.covered {
			c.covered.Gaps = append(c.covered.Gaps, fsm.GapRecord{Group: &g.id, Period: p, ClosedBy: fsm.ClosedBySource})
		}
		g.covered = nil
	}
	if c != (change{}) {
		f.unsent[g] = new(c)
	}
}

// differs reports whether committing w would change the state, which currently has known. Provisional gaps are compared
// only by their periods and causes, and HasUp matters only once there is an interval, so a healthy group causes no
// entries.
func differs(w, known *fsm.GapWatch) bool {
	if w.Interval != known.Interval || len(w.Final) > 0 {
		return true
	}
	if w.Interval > 0 && w.HasUp != known.HasUp {
		return true
	}
	return !slices.EqualFunc(w.Provisional, known.Provisional, func(a, b fsm.GapRecord) bool {
		return a.Period == b.Period && a.Cause == b.Cause
	})
}
