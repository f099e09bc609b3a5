package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/switchover"
	"github.com/highlander-io/highlander/ingest/tracker"
)

const (
	// These limits bound the work for one live request: the buffered bytes that the table reads before it, and the time
	// for its fills. Beyond them the request is written with its holes.
	liveReadBytesMax = 64 << 20
	liveFillTimeMax  = 4 * time.Second

	// formerWaitMax is how long a switchover waits for the rest of the last scrapes of a source that still sends.
	// Prometheus repeats a request after 30 s.
	formerWaitMax = 40 * time.Second

	// A buffered request that finds no memory to be decoded is tried so often, with this pause.
	decodeAttempts = 100
	decodePause    = 10 * time.Millisecond
)

// proposeWithFills proposes the batches of a request of the current source. Before them it commits the samples of
// standbys that fill holes before the request's samples.
func (l *leadership) proposeWithFills(ctx context.Context, rq *request) error {
	f := l.fills
	rq.fills = nil
	rq.copies = nil
	if f.state == nil || rq.from.NeverCurrent || rq.scan.Counts.Samples() == 0 {
		return l.proposeBatches(ctx, rq)
	}
	g := f.enter(rq)
	if g == nil {
		defer f.leave(rq.from.Group)
		return l.proposeBatches(ctx, rq)
	}
	body := f.bodyOf(rq)
	pausesUntil := l.now().Add(f.delay(g.id) + pauseSlack)
	for {
		err := f.proposeThroughTable(ctx, g, rq, body, pausesUntil)
		switch {
		case errors.Is(err, errTableClosed): // closed groups have left f.groups, so the next attempt finds another one or none
			return l.proposeWithFills(ctx, rq)
		case !errors.Is(err, errExpectsStandby):
			return err
		}
		select {
		case <-time.After(pauseStep):
		case <-ctx.Done():
			return errLate
		}
	}
}

var (
	errTableClosed    = errors.New("the group no longer has this table")
	errExpectsStandby = errors.New("a standby is about to send what a hole needs")
)

// proposeThroughTable is one attempt of proposeWithFills. Before pausesUntil it may ask for a pause, with errExpectsStandby.
func (f *fills) proposeThroughTable(ctx context.Context, g *groupFills, rq *request, body fill.Body, pausesUntil time.Time) error {
	if err := f.acquireTable(ctx, g); err != nil {
		return err
	}
	defer g.release()
	if g.isClosed {
		return errTableClosed
	}
	if g.epoch != rq.epoch {
		return switchover.ErrCurrentChanged
	}
	if err := f.prepare(g, rq, body, pausesUntil); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return errLate
	}
	rq.fills = g
	err := f.admit(ctx, g, rq, body)
	if err != nil {
		g.isBroken.Store(true)
	}
	return err
}

// bodyOf prepares a scanned request for the table. It needs no lock.
func (f *fills) bodyOf(rq *request) fill.Body {
	rq.scan.hashes = rq.scan.AppendHashes(rq.scan.hashes[:0], rq.sourceLabels())
	believed := f.l.tracker.BatchTime(rq.from.Group).Add(fsm.FutureMax)
	return fill.Body{Request: &rq.scan.Request, Hashes: rq.scan.hashes, Replicas: rq.options.sameTarget, Believed: believed.UnixMilli()}
}

// prepare shows the table the request, and what it needs of the standbys for it. It returns an error if the request
// must wait for a standby.
func (f *fills) prepare(g *groupFills, rq *request, body fill.Body, pausesUntil time.Time) error {
	if !g.table.Inspect(body) || !f.isFilling(g.id) {
		return nil
	}
	newest, _ := body.Counts.BelievedTime(body.Believed)
	f.readUpTo(g, newest)
	now := f.l.now()
	if now.Sub(g.switchedAt) < formerWaitMax && f.l.tracker.IsSending(g.id, g.former) && g.table.AwaitsFormer(g.former) {
		return switchover.ErrAwaitsFormer
	}
	if !rq.backfill && g.table.AwaitsStandbys() && g.mayWait(now, f.l.tracker.Policy(g.id).FailoverTimeout) {
		return errAwaitsStandby
	}
	if rq.backfill || !now.Before(pausesUntil) || !g.table.ExpectsStandby() {
		return nil
	}
	if isAllowed := g.pauses.take(now); isAllowed {
		return errExpectsStandby
	}
	return nil
}

// mayWait says whether requests may still wait for a standby. They do so for one timeout, and then not for three more.
func (g *groupFills) mayWait(now time.Time, timeout time.Duration) bool {
	if now.Sub(g.waitsSince) >= 4*timeout {
		g.waitsSince = now
	}
	return now.Sub(g.waitsSince) < timeout
}

// isFilling says whether a group gets fills now.
func (f *fills) isFilling(id fsm.GroupID) bool { return f.isEnabled(id) && !f.state.IsPinned(id) }

// admit takes a request through the table, commits the fills before it, and proposes it.
func (f *fills) admit(ctx context.Context, g *groupFills, rq *request, body fill.Body) error {
	result, err := g.table.Admit(body, f.isFilling(g.id))
	if err != nil {
		return err
	}
	if err := f.write(ctx, g, result.Fills, liveFillTimeMax); err != nil {
		return err
	}
	f.keepPostponed(g, rq, result.Postponed)
	if result.IsCut {
		rq.deduplicated, rq.moved = rq.deduplicated+result.LeftOut, result.Moved
		if err := rq.cutIntoParts(); err != nil {
			return err
		}
	}
	return f.l.proposeBatches(ctx, rq)
}

// keepPostponed proposes a copy of postponed samples, ahead of the request that no longer has them. So the 204 of that
// request does not rest on this leader's memory.
func (f *fills) keepPostponed(g *groupFills, rq *request, parts []wire.Part) {
	if f.state.FeatureLevel() < fsm.Level4 {
		return
	}
	for _, part := range parts {
		b := fsm.Batch{
			Group: g.id, Source: rq.from.Source, Epoch: g.epoch, Part: 1, Parts: 1, Protocol: rq.protocol,
			Time: f.l.tracker.BatchTime(g.id).UnixMilli(), Flags: fsm.FlagPostponed, Counts: part.Counts, Body: part.Body,
		}
		rq.copies = append(rq.copies, f.l.node.Propose(b.Append(nil), proposeTimeout))
	}
}

// noteFailure tells the table of a request that the request's batches may not be in the log. A caller that only stopped
// waiting changes nothing: the batches are still on their way.
func (rq *request) noteFailure(ctx context.Context, err error) {
	if rq.fills != nil && err != nil && ctx.Err() == nil {
		rq.fills.isBroken.Store(true)
	}
}

// write commits fills, round by round. So each batch has one sample of each series, and a failed proposal is followed by
// no later sample of its series. With a time limit, write is for the holes before a live request: it gives up the
// standbys' samples that take longer, or cannot be read.
func (f *fills) write(ctx context.Context, g *groupFills, list []fill.Fill, limit time.Duration) error {
	type batchKey struct {
		item *standby.Item
		own  *fill.Own
	}
	slices.SortStableFunc(list, func(a, b fill.Fill) int { return cmp.Compare(a.Round, b.Round) })
	for began := time.Now(); len(list) > 0; {
		var order []batchKey
		batches := make(map[batchKey][]fill.Fill)
		for round := list[0].Round; len(list) > 0 && list[0].Round == round; list = list[1:] {
			key := batchKey{list[0].Item, list[0].Own}
			if batches[key] == nil {
				order = append(order, key)
			}
			batches[key] = append(batches[key], list[0])
		}
		var futures []Future
		for _, key := range order {
			isOptional := limit > 0 && key.own == nil
			if isOptional && time.Since(began) >= limit {
				continue
			}
			proposed, err := f.propose(g, batches[key])
			if err != nil && !isOptional {
				return err
			}
			futures = append(futures, proposed...)
		}
		if err := awaitFills(ctx, futures); err != nil {
			return err
		}
	}
	return nil
}

// propose proposes fills of one request. The batches have no request id: with that of a buffered request, its later
// backfill would count as a duplicate.
func (f *fills) propose(g *groupFills, list []fill.Fill) (futures []Future, err error) {
	rq, err := f.decodeFor(g.id, list[0])
	for attempt := 1; errors.Is(err, errOverloaded) && attempt < decodeAttempts; attempt++ {
		time.Sleep(decodePause)
		rq, err = f.decodeFor(g.id, list[0])
	}
	if err != nil {
		return nil, fmt.Errorf("read a buffered request for a fill: %w", err)
	}
	defer rq.releaseScan()
	slices.SortFunc(list, func(a, b fill.Fill) int { return cmp.Compare(a.Series, b.Series) })
	pick := make([]int32, len(list))
	for i, sample := range list {
		if sample.Own != nil {
			sample.Series = sample.Own.IndexOf(sample.Series)
		}
		pick[i] = int32(sample.Series)
		rq.scan.KeepOnly(sample.Series, []int64{sample.Time})
	}
	parts, err := rq.scan.Parts(pick, false, fsm.MaxBodyBytes)
	if err != nil {
		return nil, fmt.Errorf("cut fills out of a buffered request: %w", err)
	}
	b := fsm.Batch{
		Group: g.id, Source: rq.from.Source, Epoch: g.epoch, Part: 1, Parts: 1, Protocol: rq.protocol,
		Time: f.l.tracker.BatchTime(g.id).UnixMilli(),
	}
	if list[0].Own == nil {
		b.Flags, g.hasFilled = fsm.FlagFill, true
	}
	for _, part := range parts {
		b.Counts, b.Body = part.Counts, part.Body
		futures = append(futures, f.l.node.Propose(b.Append(nil), proposeTimeout))
	}
	return futures, nil
}

// decodeFor scans the request that has a fill. The caller releases the scan.
func (f *fills) decodeFor(id fsm.GroupID, sample fill.Fill) (*request, error) {
	if sample.Own == nil {
		return f.decode(id, sample.Source, sample.Item)
	}
	rq := &request{
		options: f.l.options.Load(), protocol: sample.Own.Protocol, body: sample.Own.Body,
		from: tracker.Request{Group: id, Source: sample.Source},
	}
	return rq, f.l.scanBody(rq)
}

// decode reads and scans a buffered request. The caller releases the scan.
func (f *fills) decode(id fsm.GroupID, source string, it *standby.Item) (rq *request, err error) {
	rq = &request{options: f.l.options.Load(), protocol: it.Protocol, from: tracker.Request{Group: id, Source: source}}
	body := newBuffer(&f.l.budget)
	defer body.release()
	if body.b, err = f.l.standbys.AppendBody(body.b, it); err != nil {
		return nil, err
	}
	rq.body = body.b
	err = f.l.scanBody(rq)
	rq.body = nil
	return rq, err
}

func awaitFills(ctx context.Context, futures []Future) error {
	for _, future := range futures {
		response, _, err := future.Wait(ctx)
		if err != nil {
			return fmt.Errorf("fills are not committed, try again: %w", err)
		}
		switch verdict, _ := response.(fsm.Verdict); verdict {
		case fsm.Accepted:
		case fsm.NotCurrent:
			return switchover.ErrCurrentChanged
		default:
			return fmt.Errorf("the log responded %v to a fill", response)
		}
	}
	return nil
}
