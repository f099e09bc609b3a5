package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/internal/commit"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

const (
	// liveFillTimeMax bounds the time for the fills of one live request. Beyond it the request is written with its holes.
	liveFillTimeMax = 4 * time.Second
	// briefFillTimeMax is the same for a sender that may give up, whose request may have paused before.
	briefFillTimeMax = time.Second

	// A buffered request that finds no memory to be decoded is tried so often, with this pause.
	decodeAttempts = 100
	decodePause    = 10 * time.Millisecond
)

// propose proposes the batches of a prepared request, unless it meets an obstacle. Before them it commits the samples of
// standbys that fill holes before the request's samples.
func (f *tables) propose(ctx context.Context, w *write) (*obstacle, error) {
	if f.state == nil || w.flags&fsm.FlagWithoutSource != 0 || w.Scan.Counts.Samples() == 0 {
		return nil, f.proposeBatches(ctx, w)
	}
	g := f.enter(w.Request)
	if g == nil {
		defer f.leave(w.Source.Group)
		return nil, f.proposeBatches(ctx, w)
	}
	body := f.bodyOf(w.Request)
	body.GoesBack = w.pushed.GoesBack
	if o, err := f.tryTable(ctx, g); o != nil || err != nil {
		return o, err
	}
	defer g.release()
	switch {
	case g.isClosed: // it has left f.groups, so the next attempt finds another table or none
		return &obstacle{}, nil
	case g.epoch != w.epoch:
		return nil, commit.ErrCurrentChanged
	}
	if needsStandbys := g.table.Inspect(body); needsStandbys && f.isFilling(g.id) {
		newest, _ := body.Reached()
		f.readUpTo(g, newest)
		if o, err := f.judgeWait(g, w); o != nil || err != nil {
			return o, err
		}
	}
	if ctx.Err() != nil {
		return nil, commit.ErrLate
	}
	if err := f.admit(ctx, g, w, body); err != nil {
		g.isBroken.Store(true)
		return nil, err
	}
	w.table = g
	g.unconfirmed.Add(1)
	return nil, nil
}

func (f *tables) proposeBatches(ctx context.Context, w *write) (err error) {
	origin := w.origin()
	if f.isAheadOfScrapes(w.Request) && f.state != nil && f.state.FeatureLevel() >= fsm.Level7 {
		origin.Flags |= fsm.FlagAhead
	}
	w.batches, w.isDuplicate, err = f.deps.Log.ProposeRequest(ctx, w.Request, origin, w.parts)
	return err
}

// bodyOf prepares a decoded request for the table. It needs no lock.
func (f *tables) bodyOf(rq *decode.Request) fill.Body {
	present := f.deps.Tracker.BatchTime(rq.Source.Group).UnixMilli()
	body := fill.Body{Request: &rq.Scan.Request, Hashes: rq.Hashes(), Replicas: rq.SameTarget, Believed: present + fsm.FutureMax.Milliseconds()}
	body.NodeTime = f.deps.Now().UnixMilli()
	if f.isAheadOfScrapes(rq) {
		body.Present = present
	}
	return body
}

func (f *tables) isAheadOfScrapes(rq *decode.Request) bool {
	return f.deps.Tracker.IsAheadOfScrapes(rq.Source.Group, rq.Source.Name, rq.Scan.Counts)
}

// isFilling says whether a group gets fills now.
func (f *tables) isFilling(id fsm.GroupID) bool { return f.isEnabled(id) && !f.state.IsPinned(id) }

// admit takes a request through the table, commits the fills before it, and proposes it.
func (f *tables) admit(ctx context.Context, g *groupTable, w *write, body fill.Body) error {
	result, err := g.table.Admit(body, f.isFilling(g.id))
	if err != nil {
		return err
	}
	limit := liveFillTimeMax
	if len(result.Fills) > 0 && f.deps.Tracker.MayGiveUp(g.id, g.current) {
		limit = briefFillTimeMax
	}
	if err := f.write(ctx, g, result.Fills, limit); err != nil {
		return err
	}
	// A copy of postponed samples goes ahead of the request that no longer has them. So the 204 of that request does not
	// rest on this leader's memory.
	if len(result.Postponed) > 0 && f.state.FeatureLevel() >= fsm.Level4 {
		origin := w.origin()
		origin.Flags = fsm.FlagPostponed
		w.copies = f.deps.Log.ProposeExcerpt(origin, result.Postponed)
	}
	if result.IsCut {
		w.deduplicated += result.LeftOut
		if w.parts, err = commit.Cut(w.Request, w.deduplicated+result.Moved == 0); err != nil {
			return err
		}
	}
	return f.proposeBatches(ctx, w)
}

// write commits fills, round by round. So each batch has one sample of each series, and a failed proposal is followed by
// no later sample of its series. With a time limit, write is for the holes before a live request: it gives up the
// standbys' samples that take longer, or cannot be read, unless they replace one of the current source.
func (f *tables) write(ctx context.Context, g *groupTable, list []fill.Fill, limit time.Duration) error {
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
		var futures commit.Batches
		var buffered []batchKey // those that are proposed
		for _, key := range order {
			isOptional := limit > 0 && key.own == nil && !slices.ContainsFunc(batches[key], isReplacement)
			if isOptional && time.Since(began) >= limit {
				continue
			}
			proposed, err := f.proposeFills(g, batches[key])
			if err != nil && !isOptional {
				return err
			}
			futures = append(futures, proposed...)
			if err == nil && key.item != nil {
				buffered = append(buffered, key)
			}
		}
		if _, err := futures.Wait(ctx); err != nil {
			return fmt.Errorf("fills: %w", err)
		}
		for _, key := range buffered {
			key.item.Tally.AddCommitted(len(batches[key]))
		}
	}
	return nil
}

func isReplacement(f fill.Fill) bool { return f.IsReplacement }

// proposeFills proposes fills of one request.
func (f *tables) proposeFills(g *groupTable, list []fill.Fill) (commit.Batches, error) {
	rq, err := f.decodeFor(g.id, list[0])
	for attempt := 1; errors.Is(err, decode.ErrOverloaded) && attempt < decodeAttempts; attempt++ {
		time.Sleep(decodePause)
		rq, err = f.decodeFor(g.id, list[0])
	}
	if err != nil {
		return nil, fmt.Errorf("read a buffered request for a fill: %w", err)
	}
	defer rq.Release()
	slices.SortFunc(list, func(a, b fill.Fill) int { return cmp.Compare(a.Series, b.Series) })
	var pick []int32
	var ends []fill.Fill
	for _, sample := range list {
		if sample.Own != nil {
			sample.Series = sample.Own.IndexOf(sample.Series)
		}
		if sample.IsEnd {
			ends = append(ends, sample)
			continue
		}
		pick = append(pick, int32(sample.Series))
		rq.Scan.KeepOnly(sample.Series, []int64{sample.Time})
	}
	var parts, markers []wire.Part
	if len(pick) > 0 {
		parts, err = rq.Scan.Parts(pick, false, fsm.MaxBodyBytes)
	}
	if len(ends) > 0 && err == nil {
		markers, err = markersFor(rq, ends)
	}
	if err != nil {
		return nil, fmt.Errorf("cut fills out of a buffered request: %w", err)
	}
	origin := commit.Origin{Source: rq.Source, Protocol: rq.Protocol, Epoch: g.epoch}
	if list[0].Own == nil {
		origin.Flags = fsm.FlagFill
		g.hasFilled = true
	} else {
		origin.Source.Name = g.current // with its path
	}
	proposed := f.deps.Log.ProposeExcerpt(origin, parts)
	origin.Protocol = wire.V1
	return append(proposed, f.deps.Log.ProposeExcerpt(origin, markers)...), nil
}

// decodeFor decodes the request that has a fill. The caller releases it.
func (f *tables) decodeFor(id fsm.GroupID, sample fill.Fill) (*decode.Request, error) {
	if sample.Own == nil {
		return f.decode(id, sample.Source, sample.Item)
	}
	rq := &decode.Request{
		Options: f.deps.Options().Decode, Source: standby.Source{Group: id, Name: sample.Source},
		Protocol: sample.Own.Protocol, Body: sample.Own.Body,
	}
	return rq, rq.Decode()
}

// decode reads and decodes a buffered request. The caller releases it.
func (f *tables) decode(id fsm.GroupID, source string, it *standby.Item) (*decode.Request, error) {
	return decode.Buffered(f.deps.Standbys, standby.Source{Group: id, Name: source}, it, f.deps.Options().Decode)
}
