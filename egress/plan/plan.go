// Package plan reads the log and turns it into requests. It sends nothing itself.
//
// A stretch is the part of the log that is planned at once, and decide (mode.go) chooses how it is sent. A task is a
// planned request; it waits for the earlier tasks that contain any of its series, and is open until it has finished.
// The regrouped range of a stretch is rearranged by series, so that the labels of a series are sent once for many
// samples. Batches that are not regrouped are called plain.
//
// A request may have several samples of a series only if the destination accepts repeats, because its retry would be
// refused otherwise. The weight of planned batches is about the memory that they take.
package plan

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	// Linger is how long a stretch that is not full waits for more batches after its first one. That saves most
	// requests, and delays samples less than a remote-write sender does. While requests are in flight, the stretch
	// waits up to lingerBusy.
	Linger     = 100 * time.Millisecond
	lingerBusy = time.Second
	// lookahead limits the bytes in planned requests, as a multiple of the bytes allowed in flight.
	lookahead = 4
	// After behindAfter full stretches in a row, a destination counts as persistently behind.
	behindAfter   = 8
	checkInterval = 250 * time.Millisecond
)

// ErrCursorMoved says that the cursor was removed, or that a new one was made further on.
var ErrCursorMoved = errors.New("the cursor has moved")

// Deps are the parts that the planner uses.
type Deps struct {
	Log              backlog.Log
	Lane             backlog.Lane
	Filter           *payload.Filter
	Pace             *flow.Pace
	Health           *flow.Health
	Repeats          *probe.Repeats
	Lanes            *cursor.Lanes
	Share            *Share
	Budget           *Budget
	Committer        *cursor.Committer
	Logger           *slog.Logger
	OutOfOrderWindow time.Duration // zero: not known
	Deadline         time.Duration // how long the first batch of a stretch waits for more
	FullBatch        uint64        // this many samples are sent before the deadline; zero: all wait
	IsNewestFirst    bool          // the destination has newest_first
	// HurryUntil is the time up to which no batch waits for the deadline.
	HurryUntil time.Time
	// Allowances returns what the destination allows at present.
	Allowances func() Allowances
	// MaxSpan returns the most sample time that a stretch starting with first may span, or zero for no limit.
	MaxSpan func(first *backlog.Batch) time.Duration
	// AwaitLanes waits until the accounts, with samples up to the time newest, cannot make the storage refuse samples
	// that other lanes still have to deliver.
	AwaitLanes func(ctx context.Context, accounts []*payload.Account, newest int64) error
	// AgeFloor returns the time up to which the destination refuses a group's samples as too old.
	AgeFloor func(fsm.GroupID) int64
	// Offer sends a request until each of its samples has an outcome, and returns how many were delivered. It runs in
	// Tasks.
	Offer func(context.Context, *payload.Request) (delivered uint64, err error)
	Tasks *errgroup.Group
}

// Allowances are the liberties that the planner may take with a destination.
type Allowances struct {
	// MayWaitLonger is set if fewer requests are worth a longer delay: each planned request is currently sent as two,
	// or the operator has chosen zstd, which compresses large requests better.
	MayWaitLonger bool
	MayOvertake   bool // new samples can overtake a backlog, so no tenant needs its own cursor to get ahead
	MayReorder    bool // a request may be sent before earlier ones with the same series
}

// planner stays a few seconds of sending ahead of the destination.
type planner struct {
	Deps
	reader  *backlog.Reader
	decoder *payload.Decoder
	order   *order

	unfinished atomic.Int64              // bytes of the tasks that have not ended
	ended      chan struct{}             // gets a value when one ends; capacity 1
	progressed atomic.Pointer[time.Time] // when a task last ended, or started while there was no other
	newest     int64                     // the newest sample time so far
	open       []openStretch
	fullInRow  int
	repeatZone repeatZone
	// regroupAgain is the time before which nothing is regrouped.
	regroupAgain time.Time
	// regroupedBytes is the weight of the requests that the last stretch has regrouped.
	regroupedBytes int
	// logged has the time at which each reason was last logged.
	logged map[string]time.Time
}

// openStretch is a stretch whose tasks may not all have ended.
type openStretch struct {
	until int64
	tasks []*task
}

// repeatZone is the beginning of a session's backlog, which an earlier session may have delivered without moving the cursor.
type repeatZone struct {
	upTo  uint64 // the end of the log when the session began
	bytes int64
	begin int64
}

// covers reports whether an earlier session may have delivered b without moving the cursor, so that b may be a repeat.
// That is possible for the batches that were in the log when this session began (z.upTo), as far as a session can get
// ahead of its committed cursor in bytes and in sample time. It must be called for every batch, in log order.
func (z *repeatZone) covers(b *backlog.Batch) bool {
	if z.begin == math.MinInt64 {
		z.begin = b.BelievedTime()
	}
	z.bytes += int64(len(b.Body))
	if z.bytes > cursor.UncommittedMax || backlog.IsLater(b.BelievedTime(), z.begin, 2*stretchTimeMax) {
		z.upTo = 0
	}
	return b.Index <= z.upTo
}

// Run plans the log stretch by stretch, starting after index at, until an error occurs or ctx is done. For each stretch
// it waits until there is room for more requests, reads the batches, and starts their tasks in d.Tasks.
func Run(ctx context.Context, d Deps, at uint64) error {
	p := &planner{
		Deps: d, reader: d.Log.Open(d.Lane, at), decoder: d.Filter.NewDecoder(), ended: make(chan struct{}, 1),
		order:  &order{open: map[uint32]*task{}, groups: map[fsm.GroupID]*groupOrder{}, health: d.Health},
		newest: math.MinInt64, repeatZone: repeatZone{upTo: d.Log.State.Applied(), begin: math.MinInt64},
		logged: map[string]time.Time{},
	}
	defer p.reader.Close()
	p.recordProgress()
	for {
		next := &stretch{
			after: at, to: at, begin: math.MinInt64, until: math.MaxInt64, aheadMax: 2 * stretchTimeMax,
			groups: map[fsm.GroupID]*groupPart{},
		}
		err := p.waitUntil(ctx, p.mayRead)
		if err == nil {
			err = p.readStretch(ctx, next)
		}
		if err == nil {
			err = p.fillUntilNeeded(ctx, next)
		}
		if err == nil {
			err = p.startStretch(ctx, next)
		}
		if err != nil {
			return err
		}
		at = next.to
	}
}

// mayPlanMore reports whether another stretch may be planned, given the bytes in unfinished tasks. These may be up to
// lookahead times the bytes allowed in flight. To save memory when there are very many isolated lanes, a lane whose
// samples are not being accepted plans nothing until its tasks have ended.
func (p *planner) mayPlanMore(bytes int) bool {
	if p.Share.isOversubscribed() && !p.Health.IsAccepting() {
		return bytes == 0
	}
	return bytes <= p.Share.partOf(lookahead*p.Pace.BytesInFlight())
}

// mayRead reports whether the planner may start to read the next stretch from the log, given the bytes in unfinished
// tasks. It may if there is room to plan more, and also while only the last regrouped range is being sent and the
// destination accepts it. With a million series, reading the next regrouped range takes half a minute, during which the
// link would otherwise be idle.
func (p *planner) mayRead(bytes int) bool {
	return p.mayPlanMore(bytes) || bytes <= p.regroupedBytes && p.Health.IsAccepting()
}

// isEarly reports whether it is too early to build the next regrouped range's requests. It is while the unfinished
// tasks, whose size is bytes, still make up more than a quarter of the last regrouped range and are enough to keep the
// link busy.
func (p *planner) isEarly(bytes int) bool {
	return p.regroupedBytes > 0 && bytes > p.regroupedBytes/4 && !p.mayPlanMore(bytes)
}

// fillUntilNeeded keeps adding batches to a stretch that was read early, until the link is about to need it. The
// stretch then has as many samples per series as if it had been read later, and the requests of two whole regrouped
// ranges are never in memory together.
func (p *planner) fillUntilNeeded(ctx context.Context, next *stretch) error {
	for p.isEarly(int(p.unfinished.Load())) {
		if err := periodic.Sleep(ctx, checkInterval); err != nil {
			return err
		}
		if err := p.fillStretch(ctx, next); err != nil {
			return err
		}
	}
	return nil
}

// waitUntil waits until a condition holds for the bytes of the tasks that have not ended.
func (p *planner) waitUntil(ctx context.Context, holds func(bytes int) bool) error {
	for ctx.Err() == nil && !holds(int(p.unfinished.Load())) {
		select {
		case <-p.ended:
		case <-time.After(checkInterval):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// readStretch fills a stretch until it is full or has waited long enough for more batches: until the deadline if there
// is one (next.due), and otherwise for Linger, or up to lingerBusy while requests are unfinished. A busy destination
// thus gets large requests, and an idle one gets short delays. MayWaitLonger asks for the longer wait in any case. A
// regrouped range without a deadline does not wait.
func (p *planner) readStretch(ctx context.Context, next *stretch) error {
	var lingered, overdue <-chan time.Time
	for hasLingered := false; ; {
		changed := p.Log.State.Changed()
		if err := p.fillStretch(ctx, next); err != nil || next.isFull || next.regrouped != nil && next.due == nil {
			return err
		}
		switch {
		case next.due != nil && (next.delaysRefill || p.FullBatch > 0 && next.samples >= p.FullBatch):
			return nil
		case next.due != nil:
			overdue = next.due
		case hasLingered && p.unfinished.Load() == 0:
			return nil
		case overdue == nil && next.isWorthSending():
			overdue = time.After(lingerBusy)
			if !p.Allowances().MayWaitLonger {
				lingered = time.After(Linger)
			}
		}
		select {
		case <-changed:
		case <-p.ended:
		case <-lingered:
			hasLingered = true
		case <-overdue: // the deadline may have passed in an outage, during which more batches have come
			return p.fillStretch(ctx, next)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// fillStretch adds entries of the log to a stretch, until the stretch is full or the cursor may go no further. It
// returns ErrCursorMoved if the lane has ended, or its cursor is already past the stretch.
func (p *planner) fillStretch(ctx context.Context, next *stretch) error {
	at, limit, exists := p.Lane.Position(p.Log.State)
	if !exists || at > next.to {
		return ErrCursorMoved
	}
	end := p.endAtRecordedRange(next)
	_, present := p.Filter.Clock.Present()
	p.newest = min(p.newest, present+fsm.FutureMax.Milliseconds())
	if len(next.accounts) == 0 {
		// beginStretch may block, so it is called between two turns at reading the log.
		first, err := p.readBatches(ctx, next, limit, end, present, true)
		if err != nil || first == nil {
			return err
		}
		if err := p.beginStretch(ctx, next, first, limit); err != nil {
			return err
		}
	}
	_, err := p.readBatches(ctx, next, limit, end, present, false)
	return err
}

// readBatches adds entries to a stretch until it has read up to index limit, or the stretch is full. The stretch counts
// as full when it reaches index end. With onlyFindsFirst, it stops at the first accepted batch and returns it without
// consuming it.
func (p *planner) readBatches(ctx context.Context, next *stretch, limit, end uint64, present int64, onlyFindsFirst bool,
) (first *backlog.Batch, err error) {
	done, err := p.Share.awaitTurn(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	for !next.isFull && ctx.Err() == nil {
		entry, err := p.reader.Next(limit)
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		if onlyFindsFirst && entry.Kind == backlog.Accepted {
			p.reader.Unread()
			return entry, nil
		}
		entry.Time = min(entry.Time, present) // a clock that was ahead at the time must not make future samples trusted now
		next.isFull = entry.Kind == backlog.Accepted && !p.tryAddBatch(next, entry)
		if next.isFull {
			p.reader.Unread()
			return nil, nil
		}
		next.to, next.bookkeeping = entry.Index, next.bookkeeping+entry.Bookkeeping
		next.delaysRefill = next.delaysRefill || entry.IsRefillFor(p.Lane.Destination)
		if entry.Kind != backlog.Other {
			next.entries++
		}
		next.isFull = next.to == end || next.hasTooManyEntries()
	}
	return nil, context.Cause(ctx)
}

// beginStretch waits until decide lets the planner read a stretch, and sets the limits of the stretch.
func (p *planner) beginStretch(ctx context.Context, next *stretch, first *backlog.Batch, limit uint64) error {
	p.Lanes.Refresh(ctx)
	s := &next.situation
	s.age, s.following = p.Filter.Clock.Now().Sub(time.UnixMilli(first.Time)), limit-first.Index
	s.followsFull, s.isReadEarly = p.fullInRow > 0, p.isEarly(int(p.unfinished.Load()))
	if left := p.Deadline - max(s.age, 0); left > 0 && time.Now().After(p.HurryUntil) {
		next.due, s.hasDeadline = time.After(left), true
	}
	var m mode
	err := p.waitUntil(ctx, func(unfinished int) bool {
		p.observe(s, first, unfinished)
		m = p.decide(*s)
		if m.testsRepeats && !s.isBacklog {
			p.Repeats.Want(first.Group.Tenant, p.Lane)
		}
		s.isBacklog, s.hasBegun = m.isBacklog(), !m.waits()
		return s.hasBegun
	})
	next.bytesMax = int64(p.Share.partOf(min(s.inFlight, stretchBytesMax)))
	// Most of the backlog should be read after the test, but other groups must not wait for one that fails.
	if m.testsRepeats && !s.hasGroupInDoubt {
		next.bytesMax, next.aheadMax = next.bytesMax/4, testAheadMax
	}
	if span := p.MaxSpan(first); span > 0 {
		next.aheadMax = min(next.aheadMax, span)
	}
	return err
}

// decide returns the mode for a situation. It logs each reason at most once a minute.
func (p *planner) decide(s situation) mode {
	m := decide(s)
	if time.Since(p.logged[m.reason]) >= time.Minute {
		p.logged[m.reason] = time.Now()
		p.Logger.Debug("planning requests", "reason", m.reason)
	}
	return m
}

// observe updates the facts that change while a stretch waits at its first batch.
func (p *planner) observe(s *situation, first *backlog.Batch, unfinished int) {
	s.isFailing, s.isAccepting = p.Health.IsFailing(), p.Health.IsAccepting()
	s.isTenantRefused = p.Health.Report().IsAboutTenant
	s.isFastLink, s.isNewestFirst = p.Pace.IsQuick(), p.IsNewestFirst && p.Lane.IsCommon()
	p.observeGroups(s, first)
	s.unfinished, s.inFlight = unfinished, p.Pace.BytesInFlight()
	s.sinceProgress, s.slowest = time.Since(*p.progressed.Load()), p.Pace.Slowest()
	s.repeatSpan, s.mayTestRepeats = p.Repeats.Span(first.Group.Tenant)
}

// observeGroups updates the facts about the groups. A storage often recovers for some tenants before others, so the
// groups of several tenants never count as few.
func (p *planner) observeGroups(s *situation, first *backlog.Batch) {
	groups := p.Log.State.FewGroups(fewGroupsMax)
	for id := range groups {
		if id.Tenant != first.Group.Tenant {
			groups = nil
		}
	}
	s.hasFewGroups, s.hasIdleGroup, s.hasGroupInDoubt = groups != nil, false, false
	for id, activeAt := range groups {
		switch {
		case p.order.hasOpenTask(id):
			s.hasGroupInDoubt = s.hasGroupInDoubt || p.Health.IsInDoubt(id)
		case activeAt >= first.Time && (!p.Lane.IsIsolated() || p.Lane.Carries(id, false)):
			s.hasIdleGroup = true
		}
	}
}

// startStretch waits until a stretch can no longer make earlier samples too old, and then builds and starts its tasks.
// Before that, if the destination has been behind for several full stretches, a tenant that dominates the stretch gets
// its own lane, so that it does not delay the other tenants.
func (p *planner) startStretch(ctx context.Context, next *stretch) error {
	p.fullInRow++
	if !next.isFull || next.due != nil {
		p.fullInRow = 0
	}
	if (p.fullInRow >= behindAfter || next.regrouped != nil && p.fullInRow > 2) && !p.Allowances().MayOvertake {
		if id, isFound := p.Lanes.DominantTenant(next.accounts); isFound {
			// Let a failing group get its own cursor first. In its tenant's lane it would hold up the tenant's other
			// groups.
			if err := p.waitUntil(ctx, func(bytes int) bool { return bytes == 0 }); err != nil {
				return err
			}
			p.Lanes.Separate(id, true)
		}
	}
	if err := p.awaitTurn(ctx, next); err != nil {
		return err
	}
	plan := p.order.begin(p.Pace.Limit())
	plan.keepsGroupsApart = next.situation.keepsGroupsApart()
	if next.regrouped != nil {
		if err := p.placeRegrouped(ctx, next, plan); err != nil {
			return err
		}
	}
	p.regroupedBytes = plan.bytes
	p.placePlain(next, plan)
	if p.unfinished.Load() == 0 {
		p.recordProgress()
	}
	p.unfinished.Add(int64(plan.bytes))
	if err := p.Committer.Add(ctx, next.steps(plan.tasksOf)...); err != nil {
		return err
	}
	p.open = append(p.open, openStretch{next.until, plan.tasks})
	for _, t := range plan.tasks {
		p.Tasks.Go(func() error { return p.runTask(ctx, t) })
	}
	return nil
}

// awaitTurn blocks until a stretch can be sent without making the storage refuse older samples that are still on their
// way. It waits for each earlier stretch whose limit on newer sample times (until) is exceeded, and then for other
// lanes.
func (p *planner) awaitTurn(ctx context.Context, next *stretch) error {
	p.open = slices.DeleteFunc(p.open, func(o openStretch) bool { return !slices.ContainsFunc(o.tasks, (*task).IsOpen) })
	for _, o := range p.open {
		if p.newest <= o.until {
			continue
		}
		if err := awaitTasks(ctx, o.tasks); err != nil {
			return err
		}
	}
	if err := p.AwaitLanes(ctx, next.accounts, p.newest); err != nil {
		return err
	}
	if !backlog.IsLater(p.Filter.Clock.Now().UnixMilli(), next.begin, stretchTimeMax) { // live samples never wait
		return nil
	}
	return p.Lanes.AwaitLaggingLanes(ctx, cursor.Advance{
		Accounts: next.accounts, After: next.after, Begin: next.begin, Newest: p.newest,
	})
}

// runTask waits for the tasks that t must follow, and then sends its request, unless one of them has failed. It
// publishes the result by closing t.Done, and wakes the planner, which may now have room to plan more.
func (p *planner) runTask(ctx context.Context, t *task) error {
	if p.Allowances().MayReorder {
		t.after = nil
	}
	t.Err, t.after = awaitTasks(ctx, t.after), nil
	request, delivered := t.begin(), uint64(0)
	weight := t.size.Stored + batchWeightMin*len(request.Pieces)
	samples := request.Counts().Samples()
	if t.Err == nil {
		delivered, t.Err = p.Offer(ctx, request)
	}
	t.IsDelivered = delivered == samples
	close(t.Done)
	p.recordProgress()
	p.unfinished.Add(-int64(weight))
	select {
	case p.ended <- struct{}{}:
	default:
	}
	return t.Err
}

func (p *planner) recordProgress() {
	now := time.Now()
	p.progressed.Store(&now)
}

// placePlain assigns the pieces that are not regrouped to tasks, in the mode of their group. A piece with only metadata
// waits for nothing.
func (p *planner) placePlain(next *stretch, plan *plan) {
	modes := map[fsm.GroupID]mode{}
	for id := range next.groups {
		modes[id] = p.decide(p.observePlain(next, id, plan))
	}
	for _, one := range next.plain {
		m, protocol := modes[one.Account.Group], next.groups[one.Account.Group].protocol
		var err error
		if m.action != join && m.action != sendInTurn && one.Hashes == nil {
			one.Hashes, err = p.decoder.HashesOf(one.Body, protocol)
		}
		switch {
		case err != nil:
			one.Account.DropUnsendable(one.Counts.Samples(), err)
		case one.Counts.Samples() == 0 && one.Counts.Exemplars == 0:
			plan.place(protocol, sharesNothing, one)
		case m.action == join:
			plan.join(protocol, m.span, one)
		case m.action == sendInTurn:
			plan.place(protocol, sharesWithAll, one)
		default:
			plan.place(protocol, sharesItsSeries, one)
		}
	}
}

// observePlain returns the situation of a group's plain batches, once the stretch has all of them.
func (p *planner) observePlain(next *stretch, id fsm.GroupID, plan *plan) situation {
	s := next.situation
	s.repeatSpan, s.mayTestRepeats = p.Repeats.Span(id.Tenant)
	s.plain, s.isFull = next.groups[id].plain, next.isFull
	s.slowest, s.ageLimit = p.Pace.Slowest(), p.Filter.AgeLimit
	var waiting payload.Size
	if earlier := plan.earlierTask(id); earlier != nil {
		s.hasUnfinished = true
		waiting, s.hasWaiting = earlier.waiting()
	}
	s.fitsRequest = s.plain.size.Plus(waiting).Fits(plan.limit)
	return s
}
