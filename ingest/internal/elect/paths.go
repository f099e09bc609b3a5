package elect

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/internal/commit"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/unlogged"
	"github.com/highlander-io/highlander/ingest/standby"
)

// A server that stops flushes its queues to the nodes that are up, and never sends the rest of the others. So a spare path may
// have samples that the path in use will not bring. The switchover rule cannot know that, because few spare requests are
// decoded. This file reads them where the path in use ends or skips, and lets the furthest path take over. Its backfill then
// writes the rest in order.

const (
	// skipMin is how much older than a request another shard's samples can be, and still be on their way: a little more than
	// Prometheus' batch_send_deadline. A server that restarts needs longer for its first scrape.
	skipMin = 5500 * time.Millisecond
	// The end of a path is read backwards, until so many requests have had nothing new, or one is older by shardSkew.
	knownRequestsMax = 16
	shardSkew        = 15 * time.Second
)

// pathEnd has the last buffered requests of a spare path.
type pathEnd struct {
	source standby.Source
	items  []*standby.Item
	// within has the times of its first and its last sample within the period that was asked for. It is zero without any.
	within fsm.Period
}

// readEnds returns the ends of the current server's spare paths, the furthest within a period first. The period's own
// times are no part of it.
func (e *Elector) readEnds(ctx context.Context, g *fsm.Group, p fsm.Period) (ends []pathEnd, err error) {
	for _, name := range g.SourcesNamed(fsm.ServerOf(g.Current)) {
		if name == g.Current {
			continue
		}
		end := pathEnd{source: standby.Source{Group: g.ID, Name: name}}
		if err := e.readEnd(ctx, &end, p); err != nil {
			return nil, err
		}
		ends = append(ends, end)
	}
	slices.SortStableFunc(ends, func(a, b pathEnd) int { return cmp.Compare(b.within.To, a.within.To) })
	return ends, nil
}

func (e *Elector) readEnd(ctx context.Context, end *pathEnd, p fsm.Period) error {
	it := e.deps.Standbys.Before(end.source, math.MaxInt64)
	for known := 0; it != nil && known < knownRequestsMax; it = e.deps.Standbys.Before(end.source, it.Arrived) {
		err := e.deps.Unlogged.Read(end.source, it, func(rq *decode.Request) error {
			switch c := rq.Scan.Counts; {
			case c.Samples() == 0:
			case c.MaxTime < p.From-shardSkew.Milliseconds():
				known = knownRequestsMax
			default:
				if c.MaxTime <= p.From || c.MinTime < p.From && c.MaxTime >= p.To { // the latter may be a clock that is ahead
					known++
				}
				end.items = append(end.items, it)
				end.within = extendWithin(end.within, rq.Scan, p, e.showsSkip(it))
			}
			return context.Cause(ctx)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// showsSkip says which series of a spare path's request can show that the path in use has skipped something. An exporter's
// timestamp may be older than its scrape, and the shard that has it may still be filling on the other path. So of a request
// that has only just arrived, only `up` counts.
func (e *Elector) showsSkip(it *standby.Item) func(*wire.Series) bool {
	if age := e.deps.Tracker.ArrivalTime().Sub(time.UnixMicro(it.Arrived)); age < skipMin {
		return (*wire.Series).IsUp
	}
	return anySeries
}

func anySeries(*wire.Series) bool { return true }

// extendWithin extends found by the sample times that some series of a request have within a period.
func extendWithin(found fsm.Period, scan *decode.Scan, p fsm.Period, counts func(*wire.Series) bool) fsm.Period {
	for i := range scan.Series {
		if s := &scan.Series[i]; s.Reason != "" || !counts(s) {
			continue
		}
		scan.Times(i, func(ms int64) {
			if p.From < ms && ms < p.To {
				found = fsm.Period{From: min(ms, cmp.Or(found.From, ms)), To: max(ms, found.To)}
			}
		})
	}
	return found
}

// afterAccepted returns the period of the samples that would move a group on.
func (e *Elector) afterAccepted(id fsm.GroupID) fsm.Period {
	return fsm.Period{From: e.deps.State.NewestAccepted(id), To: e.deps.Tracker.BatchTime(id).Add(fsm.FutureMax).UnixMilli()}
}

func (e *Elector) changeOfPath(g *fsm.Group, to standby.Source) fsm.Switchover {
	return fsm.Switchover{Group: g.ID, FromEpoch: g.Epoch, To: to.Name, Reason: fsm.ReasonPath, Time: e.deps.Now().UnixMilli()}
}

// checkSkip returns nil if a live request may be written, because no spare path has samples that it has skipped.
func (e *Elector) checkSkip(ctx context.Context, rq *decode.Request, epoch uint64) error {
	if fsm.PathOf(rq.Source.Name) == "" {
		return nil
	}
	if err := rq.Decode(); err != nil {
		return err
	}
	skipped := e.afterAccepted(rq.Source.Group)
	if skipped.From == 0 || rq.Scan.Counts.MaxTime <= skipped.From+skipMin.Milliseconds() {
		return nil
	}
	skipped.To = extendWithin(fsm.Period{}, rq.Scan, skipped, anySeries).From // an exporter's old timestamps do not hide a skip
	if skipped.To <= skipped.From+skipMin.Milliseconds() {
		return nil
	}
	rq.Release() // while the buffer is read
	select {
	case <-e.deps.Ready:
	case <-ctx.Done():
		return commit.ErrLate
	}
	g, _ := e.deps.State.Group(rq.Source.Group)
	ends, err := e.readEnds(ctx, &g, skipped)
	if err != nil {
		return err
	}
	for _, end := range ends {
		if end.within.From != 0 && end.within.From < skipped.To-skipMin.Milliseconds() {
			return e.switchBefore(ctx, rq, e.changeOfPath(&g, end.source), epoch)
		}
	}
	return nil
}

// examinedEnd says at which state of a silent group its spare paths were found to have nothing more.
type examinedEnd struct {
	epoch    uint64
	accepted int64
}

// WatchPathEnds lets a spare path take over in each group that has fallen silent, if it has samples that the log lacks. It returns
// when ctx ends. Each examination reads the log, which takes seconds at a large site, so it must not hold up CheckGroups.
func (e *Elector) WatchPathEnds(ctx context.Context, interval time.Duration) {
	select {
	case <-e.deps.Ready:
	case <-ctx.Done():
		return
	}
	var examined map[fsm.GroupID]examinedEnd
	for ticks := time.Tick(interval); ; {
		select {
		case <-ticks:
			examined = e.examineSilentGroups(ctx, examined)
		case <-ctx.Done():
			return
		}
	}
}

// examineSilentGroups gets its own last result, and leaves out the groups that have not changed since.
func (e *Elector) examineSilentGroups(ctx context.Context, before map[fsm.GroupID]examinedEnd) map[fsm.GroupID]examinedEnd {
	examined := map[fsm.GroupID]examinedEnd{}
	isDue := true // for one group: all may fall silent at once
	for _, id := range e.deps.Tracker.Groups() {
		current, epoch, _ := e.deps.State.Current(id)
		state := examinedEnd{epoch, e.deps.State.NewestAccepted(id)}
		switch {
		case fsm.PathOf(current) == "", !e.deps.Tracker.IsGroupSilent(id):
		case before[id] == state:
			examined[id] = state
		case isDue && e.deps.Standbys.Bytes(standby.Source{Group: id, Name: current}) == 0: // its own backfill is over
			isDue = false
			if hasNothingMore := e.examineGroup(ctx, id); hasNothingMore {
				examined[id] = state
			}
		}
	}
	return examined
}

func (e *Elector) examineGroup(ctx context.Context, id fsm.GroupID) (hasNothingMore bool) {
	g, _ := e.deps.State.Group(id)
	to, isFound, err := e.findPathWithMore(ctx, &g)
	if !isFound {
		return err == nil
	}
	if p := e.proposeChange(e.changeOfPath(&g, to), g.Current); p != nil {
		e.awaitOrWarn(ctx, p)
	}
	return false
}

// findPathWithMore returns the furthest spare path with samples that the log lacks. They need not be newer: the path in use may
// have ended in the middle of a scrape.
func (e *Elector) findPathWithMore(ctx context.Context, g *fsm.Group) (to standby.Source, isFound bool, err error) {
	ends, err := e.readEnds(ctx, g, e.afterAccepted(g.ID))
	for _, end := range ends {
		lacking, err := e.deps.Unlogged.Find(ctx, end.source, end.items, unlogged.All)
		if err != nil || !lacking.IsEmpty() {
			return end.source, err == nil, err
		}
	}
	return to, false, err
}
