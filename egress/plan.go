package egress

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// linger is how long a stretch that has room waits for more batches after its first one. That saves most requests, and delays samples
	// less than a sender of remote write does. While requests are under way, it waits up to lingerBusy.
	linger     = 100 * time.Millisecond
	lingerBusy = time.Second
	// lookahead is how many times the bytes in flight may wait in planned requests.
	lookahead = 4
	// A destination is behind if a batch has waited for behindTime, and behindEntries follow it; or 16 times as many.
	behindEntries = 64
	behindTime    = time.Second
)

// planner reads the log and turns it into tasks, a few seconds of sending ahead of the destination.
type planner struct {
	*session
	log     *logReader
	decoder *decoder
	order   *order

	newest     int64 // the newest sample time so far
	open       []openStretch
	fullInRow  int
	repeatZone repeatZone
	sentAhead  map[fsm.GroupID]sentAhead
	// regroupAgain is the end of a time without regrouping.
	regroupAgain time.Time
	// disjointFor has the longest time that batches of a group have spanned without sharing a series. It is negative for a
	// group with a series that has several samples a second.
	disjointFor map[fsm.GroupID]time.Duration
}

// openStretch is a stretch whose tasks may not all have ended.
type openStretch struct {
	begin int64 // the newest sample time at its beginning
	tasks []*task
}

// repeatZone is the beginning of a session's backlog, which an earlier session may have delivered without moving the cursor.
type repeatZone struct {
	upTo  uint64 // the end of the log when the session began
	bytes int64
	begin int64
}

// covers must be called for each batch, in the order of the log.
func (z *repeatZone) covers(b *batch) bool {
	if z.begin == math.MinInt64 {
		z.begin = b.believedTime()
	}
	if z.bytes += int64(len(b.Body)); z.bytes > uncommittedMax || isLater(b.believedTime(), z.begin, 2*stretchTimeMax) {
		z.upTo = 0
	}
	return b.index <= z.upTo
}

// planStretches plans one stretch of the log after the other, starts its tasks, and hands its steps to commitSteps.
func (s *session) planStretches(ctx context.Context, at uint64, out chan<- []*step) error {
	p := &planner{
		session: s, log: s.openLog(s.cursorID, at), decoder: s.newDecoder(), order: newOrder(), newest: math.MinInt64,
		repeatZone: repeatZone{upTo: s.State.Applied(), begin: math.MinInt64}, sentAhead: map[fsm.GroupID]sentAhead{},
		disjointFor: map[fsm.GroupID]time.Duration{},
	}
	defer p.log.entries.Close()
	for {
		if err := s.unfinished.waitUntil(ctx, func(bytes int) bool { return bytes <= lookahead*s.pace.bytesInFlight() }); err != nil {
			return err
		}
		next := &stretch{after: at, to: at, begin: math.MinInt64, groups: map[fsm.GroupID]*groupPart{}}
		if err := p.readStretch(ctx, next); err != nil {
			return err
		}
		if err := p.startStretch(ctx, next, out); err != nil {
			return err
		}
		at = next.to
	}
}

// readStretch fills a stretch until it is full or has lingered. So a busy destination gets large requests, and an idle one
// small delays.
func (p *planner) readStretch(ctx context.Context, next *stretch) error {
	var lingered, overdue <-chan time.Time
	for hasLingered := false; ; {
		changed := p.State.Changed()
		if err := p.fillStretch(ctx, next); err != nil || next.isFull || next.window != nil {
			return err
		}
		bytes, ended := p.unfinished.get()
		switch {
		case hasLingered && bytes == 0:
			return nil
		case overdue == nil && next.isWorthSending():
			lingered, overdue = time.After(linger), time.After(lingerBusy)
		}
		if !hasLingered {
			ended = nil
		}
		select {
		case <-changed:
		case <-ended:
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
	cursor, limit, there := p.cursorAndLimit(p.State) // for a whole destination, the limit is the last applied index
	if !there || cursor > next.to {                   // the cursor was removed, or a new one was made further on: the next session begins there
		return errSessionOver
	}
	end := p.endAtRecordedWindow(next)
	for !next.isFull && ctx.Err() == nil {
		entry, err := p.log.next(limit)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && entry.kind == acceptedBatch && len(next.accounts) == 0 {
			err = p.beginStretch(ctx, next, entry, limit)
		}
		if err != nil {
			return err
		}
		if entry.kind == acceptedBatch {
			if p.log.returned = !p.hasRoomFor(next, entry); p.log.returned {
				next.isFull = true
				return nil
			}
			p.addBatch(next, entry)
		}
		next.to = entry.index
		next.bookkeeping += entry.bookkeeping
		if entry.kind != otherEntry {
			next.entries++
		}
		next.isFull = next.to == end || next.bookkeeping >= bookkeepingMax || next.entries >= stretchEntriesMax
	}
	return context.Cause(ctx)
}

// beginStretch decides at the first batch whether the destination is behind, and then finds out whether it accepts
// repeats. While a destination that is behind accepts nothing, no more is planned: it might have been regrouped.
func (p *planner) beginStretch(ctx context.Context, next *stretch, first *batch, limit uint64) error {
	p.lanes.refresh(ctx)
	following := limit - first.index
	hasWaited := p.Now().Sub(time.UnixMilli(first.Time)) > behindTime
	next.isBehind = following > 16*behindEntries || hasWaited && following > behindEntries || p.fullInRow > 0 && following > 2
	var err error
	if next.isBehind {
		err = p.unfinished.waitUntil(ctx, func(bytes int) bool { return bytes == 0 || p.isAccepting.Load() })
	}
	if err == nil && next.isBehind && p.isAccepting.Load() && !next.window.isResumed() {
		err = p.testRepeatsIfDue(ctx, first)
	}
	next.bytesMax = min(int64(p.pace.bytesInFlight()), stretchBytesMax)
	return err
}

// startStretch makes the tasks of a stretch, and starts them when they can no longer make earlier ones too old.
func (p *planner) startStretch(ctx context.Context, next *stretch, out chan<- []*step) error {
	if p.fullInRow++; !next.isFull {
		p.fullInRow = 0
	}
	if p.fullInRow >= behindAfter || next.isFull && next.window != nil && p.fullInRow > 2 {
		p.lanes.separateFloods(next.accounts)
	}
	plan := p.order.begin(p.pace.limit())
	p.placeWindow(next, plan)
	p.placePlain(next, plan)
	steps, weight := next.steps(plan.tasksOf), int64(0)
	for _, st := range steps {
		st.weight = min(st.weight, windowWeight-weight)
		weight += st.weight
	}
	p.open = slices.DeleteFunc(p.open, func(o openStretch) bool { return !slices.ContainsFunc(o.tasks, (*task).isOpen) })
	for _, o := range p.open {
		if isLater(p.newest, o.begin, 2*stretchTimeMax) {
			if err := awaitTasks(ctx, o.tasks); err != nil {
				return err
			}
		}
	}
	if err := p.awaitLanes(ctx, next); err != nil {
		return err
	}
	if err := p.uncommitted.Acquire(ctx, weight); err != nil {
		return context.Cause(ctx)
	}
	select {
	case out <- steps:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if next.begin > math.MinInt64 {
		p.open = append(p.open, openStretch{next.begin, plan.tasks})
	}
	for _, t := range plan.tasks {
		p.startTask(ctx, t)
	}
	return nil
}

// joinedSpanMax is the longest time within which batches of a group are taken to share no series.
const joinedSpanMax = time.Second

// placePlain gives the plain pieces of a stretch their tasks. While the destination keeps up, it rarely decodes them.
func (p *planner) placePlain(next *stretch, plan *plan) {
	shares, whole := map[fsm.GroupID]sharing{}, map[fsm.GroupID][]piece{}
	for id, part := range next.groups {
		shares[id] = p.sharingOf(id, part, next.isFull, plan)
	}
	for i := range next.plain {
		one := &next.plain[i]
		switch id := one.account.group; {
		case one.Counts.Samples() == 0 && one.Counts.Exemplars == 0:
			plan.place(one.protocol, sharesNothing, nil, one.piece)
		case shares[id] == sharesWithinRequest:
			whole[id] = append(whole[id], one.piece)
		case shares[id] == sharesItsSeries:
			p.placeByItsSeries(plan, one)
		default:
			plan.place(one.protocol, shares[id], nil, one.piece)
		}
	}
	for id, pieces := range whole {
		plan.place(next.groups[id].protocol, sharesWithinRequest, nil, pieces...)
	}
	if len(p.disjointFor) > fsm.GroupsMax {
		clear(p.disjointFor)
	}
	for id, part := range next.groups {
		switch span := part.timeSpan(); {
		case shares[id] != sharesItsSeries || part.batches < 2 || span >= joinedSpanMax || p.disjointFor[id] < 0:
		case plan.repeatsSeries[id]:
			p.disjointFor[id] = -1
		default:
			p.disjointFor[id] = max(p.disjointFor[id], span)
		}
	}
}

// sharingOf decides how the order of a group's series is kept. Its batches are joined unread if repeats do no harm, or if
// they span no more time than batches that were seen to share no series. They follow each other unread if the destination
// is quick. Otherwise they are decoded.
func (p *planner) sharingOf(id fsm.GroupID, part *groupPart, isFull bool, plan *plan) sharing {
	span, allowed := part.timeSpan(), p.repeats.spanOf(id.Tenant)
	switch {
	case isFull || part.batches == 0:
	case allowed > 0 && span <= allowed && fits(part.size, plan.limit):
		return sharesWithinRequest
	case part.isDecoded || plan.hasOpenTasks(id):
	case part.batches == 1 || span <= p.disjointFor[id]:
		return sharesWithEarlierStretches
	case span >= joinedSpanMax && p.pace.isQuickerThan(linger/time.Duration(part.batches)):
		return sharesWithAll
	}
	return sharesItsSeries
}

func (p *planner) placeByItsSeries(plan *plan, one *plainPiece) {
	if one.hashes == nil {
		var err error
		if one.hashes, err = p.decoder.hashesOf(one.Body, one.protocol); err != nil {
			p.logUnsendable(one.account.index, one.Counts.Samples(), err)
			one.account.tally.dropSamples(DroppedUnsendable, one.Counts.Samples())
			return
		}
	}
	plan.place(one.protocol, sharesItsSeries, one.hashes, one.piece)
}
