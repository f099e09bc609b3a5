// Package plan reads the log in stretches, and turns each into tasks: requests that wait for the earlier ones with one
// of their series. It sends nothing itself.
package plan

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/cursor"
	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/egress/internal/probe"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// Linger is how long a stretch that has room waits for more batches after its first one. That saves most requests, and
	// delays samples less than a sender of remote write does. While requests are under way, it waits up to lingerBusy.
	Linger     = 100 * time.Millisecond
	lingerBusy = time.Second
	// lookahead is how many times the bytes in flight may wait in planned requests.
	lookahead = 4
	// A destination is behind if a batch has waited for behindTime, and behindEntries follow it; or 16 times as many. It
	// stays behind after behindAfter full stretches in a row.
	behindEntries, behindTime, behindAfter = 64, time.Second, 8
	// Batches of this average size cost more to decode than to send in a request each.
	unreadBytesMin = 32 << 10
	checkInterval  = 250 * time.Millisecond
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
	Now              func() time.Time
	OutOfOrderWindow time.Duration // zero: not known
	Deadline         time.Duration // how long the first batch of a stretch waits for more
	// HurryUntil is the time up to which no batch waits for the deadline.
	HurryUntil time.Time
	// IsSparing says that each planned request costs the storage two, so fewer are worth a longer wait.
	IsSparing func() bool
	// MayOvertake says that new samples can overtake a backlog. Then no tenant needs a cursor to get ahead of it.
	MayOvertake func() bool
	// LeadFor may bound the sample time that a stretch with this first batch spans; zero: no bound.
	LeadFor func(first *backlog.Batch) time.Duration
	// AwaitOvertaken waits until samples up to a time cannot make an overtaken one too old.
	AwaitOvertaken func(ctx context.Context, newest int64) error
	// AwaitEarlier waits until the other lanes have delivered what the log has of a group before a late batch.
	AwaitEarlier func(ctx context.Context, late *payload.Account) error
	// Offer gives each sample of a request its outcome, and returns how many are delivered. It runs in Tasks.
	Offer func(context.Context, *payload.Request) (delivered uint64, err error)
	Tasks *errgroup.Group
}

// planner stays a few seconds of sending ahead of the destination.
type planner struct {
	Deps
	reader  *backlog.Reader
	decoder *payload.Decoder
	order   *order

	unfinished atomic.Int64  // bytes of the tasks that have not ended
	ended      chan struct{} // gets a value when one ends; capacity 1
	newest     int64         // the newest sample time so far
	open       []openStretch
	fullInRow  int
	repeatZone repeatZone
	// regroupAgain is the end of a time without regrouping.
	regroupAgain time.Time
	// windowBytes is the weight of the requests that the last stretch has regrouped.
	windowBytes int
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

// covers must be called for each batch, in the order of the log.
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

// Run plans one stretch of the log after the other, from behind an index on, until an error or the end of ctx.
func Run(ctx context.Context, d Deps, at uint64) error {
	p := &planner{
		Deps: d, reader: d.Log.Open(d.Lane, at), decoder: d.Filter.NewDecoder(), ended: make(chan struct{}, 1),
		order:  &order{open: map[uint32]*task{}, groups: map[fsm.GroupID]*groupOrder{}},
		newest: math.MinInt64, repeatZone: repeatZone{upTo: d.Log.State.Applied(), begin: math.MinInt64},
	}
	defer p.reader.Close()
	for {
		next := &stretch{
			after: at, to: at, begin: math.MinInt64, until: math.MaxInt64, lead: 2 * stretchTimeMax, groups: map[fsm.GroupID]*groupPart{},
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

// mayPlanMore says whether another stretch may be read while tasks of so many bytes have not ended.
func (p *planner) mayPlanMore(bytes int) bool {
	if p.Share.isShort() && !p.Health.IsAccepting() {
		return bytes == 0
	}
	return bytes <= p.Share.partOf(lookahead*p.Pace.BytesInFlight())
}

// mayRead is mayPlanMore, but also true while only the last window is being sent. With a million series, reading the next
// one takes half a minute, in which the link would be idle.
func (p *planner) mayRead(bytes int) bool {
	return p.mayPlanMore(bytes) || bytes <= p.windowBytes && p.Health.IsAccepting()
}

// isEarly says whether the last window still keeps the link busy for longer than it takes to write the next one's requests.
func (p *planner) isEarly(bytes int) bool {
	return p.windowBytes > 0 && bytes > p.windowBytes/4 && !p.mayPlanMore(bytes)
}

// fillUntilNeeded keeps a stretch open that was read early. So it gets as many samples of a series as a later one would,
// and the requests of two whole windows are never in memory.
func (p *planner) fillUntilNeeded(ctx context.Context, next *stretch) error {
	for p.isEarly(int(p.unfinished.Load())) {
		if err := flow.Sleep(ctx, checkInterval); err != nil {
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

// readStretch fills a stretch until it is full or has lingered. So a busy destination gets large requests, and an idle one
// small delays. With a deadline, it waits for that instead.
func (p *planner) readStretch(ctx context.Context, next *stretch) error {
	var lingered, overdue <-chan time.Time
	for hasLingered := false; ; {
		changed := p.Log.State.Changed()
		if err := p.fillStretch(ctx, next); err != nil || next.isFull || next.window != nil && next.due == nil {
			return err
		}
		switch {
		case next.due != nil:
			overdue = next.due
		case hasLingered && p.unfinished.Load() == 0:
			return nil
		case overdue == nil && next.isWorthSending():
			overdue = time.After(lingerBusy)
			if !p.IsSparing() {
				lingered = time.After(Linger)
			}
		}
		select {
		case <-changed:
		case <-p.ended:
		case <-lingered:
			hasLingered = true
		case <-overdue:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// fillStretch adds entries of the log to a stretch, until the stretch is full or the cursor may go no further.
func (p *planner) fillStretch(ctx context.Context, next *stretch) error {
	at, limit, exists := p.Lane.Position(p.Log.State)
	if !exists || at > next.to {
		return ErrCursorMoved
	}
	end := p.endAtRecordedWindow(next)
	_, present := p.Filter.Clock.Present()
	p.newest = min(p.newest, present+fsm.FutureMax.Milliseconds())
	if len(next.accounts) == 0 {
		// beginStretch may wait, so the turn at reading ends before it.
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

// readBatches reads the log up to the index limit, or until the stretch is full. That is so at the index end at the
// latest. With onlyFindsFirst, it returns the first accepted batch instead of adding it, and leaves it unread.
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
		entry.Time = min(entry.Time, present) // a clock that was ahead then makes no sample believed now
		next.isFull = entry.Kind == backlog.Accepted && !p.takes(next, entry)
		if next.isFull {
			p.reader.Unread()
			return nil, nil
		}
		next.to, next.bookkeeping = entry.Index, next.bookkeeping+entry.Bookkeeping
		if entry.Kind != backlog.Other {
			next.entries++
		}
		next.isFull = next.to == end || next.hasTooManyEntries()
	}
	return nil, context.Cause(ctx)
}

// beginStretch decides at the first batch whether the destination is behind. If so, little is planned while it accepts
// nothing, or may soon show that it accepts repeats: what is planned too early cannot be regrouped.
func (p *planner) beginStretch(ctx context.Context, next *stretch, first *backlog.Batch, limit uint64) (err error) {
	p.Lanes.Refresh(ctx)
	age := p.Now().Sub(time.UnixMilli(first.Time)) // negative after a clock was set back
	if left := p.Deadline - max(age, 0); left > 0 && time.Now().After(p.HurryUntil) {
		next.due = time.After(left)
	}
	following, hasWaited := limit-first.Index, age.Abs() > behindTime
	next.isBehind = following > 16*behindEntries || hasWaited && following > behindEntries || p.fullInRow > 0 && following > 2
	next.isBehind = next.isBehind || p.isEarly(int(p.unfinished.Load()))
	isLearning := func() bool {
		_, isOpen := p.Repeats.Span(first.Group.Tenant)
		return next.isBehind && isOpen && !p.Pace.IsQuick()
	}
	if isLearning() {
		p.Repeats.Want(first.Group.Tenant)
	}
	if next.isBehind {
		err = p.waitUntil(ctx, func(bytes int) bool {
			return bytes == 0 || p.Health.IsAccepting() && (bytes <= p.Pace.BytesInFlight()/2 || !isLearning())
		})
	}
	next.bytesMax = int64(p.Share.partOf(min(p.Pace.BytesInFlight(), stretchBytesMax)))
	next.isQuick = p.Pace.IsQuick()
	if isLearning() {
		next.bytesMax, next.lead = next.bytesMax/4, learningLead
	}
	if lead := p.LeadFor(first); lead > 0 {
		next.lead = min(next.lead, lead)
	}
	return err
}

// startStretch makes the tasks of a stretch when they can no longer make earlier ones too old, and starts them.
func (p *planner) startStretch(ctx context.Context, next *stretch) error {
	p.fullInRow++
	if !next.isFull || next.due != nil {
		p.fullInRow = 0
	}
	if (p.fullInRow >= behindAfter || next.window != nil && p.fullInRow > 2) && !p.MayOvertake() {
		if id, isFound := p.Lanes.DominantTenant(next.accounts); isFound {
			// A failing group gets its cursor first. Within its tenant's, it would hold up its siblings.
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
	if next.window != nil {
		if err := p.placeWindow(ctx, next, plan); err != nil {
			return err
		}
	}
	p.windowBytes = plan.bytes
	p.placePlain(next, plan)
	p.unfinished.Add(int64(plan.bytes))
	if err := p.Committer.Add(ctx, next.steps(plan.tasksOf, p.Log.State.FeatureLevel())...); err != nil {
		return err
	}
	p.open = append(p.open, openStretch{next.until, plan.tasks})
	for _, t := range plan.tasks {
		p.Tasks.Go(func() error { return p.runTask(ctx, t) })
	}
	return nil
}

// awaitTurn waits for the earlier stretches, and the lanes, that a stretch would overtake too far.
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
	if p.Lane.Purpose == backlog.Late {
		for _, a := range next.accounts {
			if err := p.AwaitEarlier(ctx, a); err != nil {
				return err
			}
		}
	}
	if p.Lane.IsCommon() {
		if err := p.AwaitOvertaken(ctx, p.newest); err != nil {
			return err
		}
	}
	if !backlog.IsLater(p.Now().UnixMilli(), next.begin, stretchTimeMax) { // live samples never wait for a lane
		return nil
	}
	return p.Lanes.AwaitLaggingLanes(ctx, cursor.Advance{
		Accounts: next.accounts, After: next.after, Begin: next.begin, Newest: p.newest,
	})
}

func (p *planner) runTask(ctx context.Context, t *task) error {
	t.Err, t.after = awaitTasks(ctx, t.after), nil
	request, delivered := t.begin(), uint64(0)
	weight := t.size.Stored + batchWeightMin*len(request.Pieces)
	if t.Err == nil {
		delivered, t.Err = p.Offer(ctx, request)
	}
	t.IsDelivered = delivered == t.size.Samples
	close(t.Done)
	p.unfinished.Add(-int64(weight))
	select {
	case p.ended <- struct{}{}:
	default:
	}
	return t.Err
}

// placePlain gives the plain pieces of a stretch their tasks. While the destination keeps up, it rarely decodes them.
func (p *planner) placePlain(next *stretch, plan *plan) {
	shares := map[fsm.GroupID]sharing{}
	for id, part := range next.groups {
		shares[id] = p.sharingOf(id, part, next, plan)
	}
	for _, one := range next.plain {
		id := one.Account.Group
		var err error
		if shares[id] == sharesItsSeries && one.Hashes == nil {
			one.Hashes, err = p.decoder.HashesOf(one.Body, next.groups[id].protocol)
		}
		switch protocol := next.groups[id].protocol; {
		case err != nil:
			one.Account.DropUnsendable(one.Counts.Samples(), err)
		case one.Counts.Samples() == 0 && one.Counts.Exemplars == 0:
			plan.place(protocol, sharesNothing, one)
		case shares[id] == sharesWithinRequest:
			plan.join(protocol, next.groups[id].joinedSpan, one)
		default:
			plan.place(protocol, shares[id], one)
		}
	}
}

// sharingOf decides how the order of a group's series is kept. Each way keeps it whatever the batches hold, so the
// choice is only about cost. They are joined unread if repeats do no harm. They follow each other unread if that delays
// nothing. Otherwise they are decoded.
func (p *planner) sharingOf(id fsm.GroupID, part *groupPart, next *stretch, plan *plan) sharing {
	span, size, earlier := part.timeSpan(), part.size, plan.earlierTask(id)
	allowed, isOpen := p.Repeats.Span(id.Tenant)
	if earlier != nil {
		more, isWaiting := earlier.waiting()
		if isWaiting {
			size = size.Plus(more)
		}
		if isWaiting && isOpen && !next.isQuick { // round trips are the limit, so it is worth finding out
			allowed = stretchTimeMax
		}
	}
	switch {
	case part.batches == 0:
	case allowed > 0 && (next.isQuick || !next.isFull && span <= allowed && size.Fits(plan.limit)):
		part.joinedSpan = allowed
		if p.Filter.AgeLimit > 0 { // what it drops leaves the log only with the rest of its task
			part.joinedSpan = min(allowed, p.Filter.AgeLimit/10)
		}
		return sharesWithinRequest
	case part.isDecoded, next.isFull, earlier != nil:
	case p.isCheaperUnread(part):
		return sharesWithAll
	}
	return sharesItsSeries
}

// isCheaperUnread says whether a group's batches had better go one after the other than be decoded and joined.
func (p *planner) isCheaperUnread(part *groupPart) bool {
	if part.batches == 1 {
		return true
	}
	// They must be through before the next stretch is planned.
	if slowest := p.Pace.Slowest(); slowest == 0 || slowest >= Linger/time.Duration(part.batches) {
		return false
	}
	// Batches that span a second may be several scrapes, which need a request each anyway.
	return part.timeSpan() >= time.Second || part.size.Stored >= part.batches*unreadBytesMin
}
