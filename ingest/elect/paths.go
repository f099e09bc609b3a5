package elect

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/internal/wire"
)

// When a server stops, it flushes its queues to the nodes that are up, and discards the queues for the other nodes. So
// a spare path may have samples that the path in use will never send. The switchover rule cannot see that, because few
// spare requests are decoded. The code in this file reads them when the path in use stops or skips samples, and
// switches to the path that got furthest. The backfill of that path then writes the remaining samples in order.

const (
	// skipMin is how much older than a request the samples still queued in another shard can be: a little more than
	// Prometheus' batch_send_deadline. A restarted server needs longer than that for its first scrape.
	skipMin = 5500 * time.Millisecond
	// A path's requests are read from newest to oldest, until knownRequestsMax of them had nothing new, or one is more
	// than shardSkew older than the period of interest.
	knownRequestsMax = 16
	shardSkew        = 15 * time.Second
	// comparingMax is how long comparing the spare paths may delay a switchover.
	comparingMax = 2 * time.Second
)

// pathEnd has the last buffered requests of a spare path.
type pathEnd struct {
	source standby.Source
	items  []*standby.Item
	// samples counts the path's samples inside the requested period. skippedFrom is the time of the oldest one that is
	// evidence of a skip, or 0.
	samples     int
	skippedFrom int64
	newest      int64 // the time of the path's newest sample, also outside that period
}

// readEnds reads the last buffered requests of each spare path of the current server, and finds which of their sample
// times lie strictly inside p. The path with the most such samples comes first, because it has got furthest.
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
	slices.SortStableFunc(ends, func(a, b pathEnd) int { return cmp.Compare(b.samples, a.samples) })
	return ends, nil
}

// readEnd reads a spare path's buffered requests from the newest backwards, collects them in end.items, and records in
// end which of their sample times lie inside p. Shards do not send in time order, so one old request does not
// end the search. It stops after knownRequestsMax requests with nothing new, or at a request that is more than
// shardSkew older than p.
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
				end.newest = max(end.newest, c.MaxTime)
				end.skippedFrom = oldestWithin(end.skippedFrom, rq.Scan, p, e.skipEvidence(it))
				forTimesWithin(rq.Scan, p, anySeries, func(int64) { end.samples++ })
			}
			return context.Cause(ctx)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// skipEvidence returns a filter for the series of a spare path's request that count as evidence that the path in use
// skipped samples. An exporter's timestamp may be older than its scrape, and on the path in use that sample may still
// be queued. So if the request has only just arrived, only `up` counts.
func (e *Elector) skipEvidence(it *standby.Item) func(*wire.Series) bool {
	if age := e.deps.Tracker.ArrivalTime().Sub(time.UnixMicro(it.Arrived)); age < skipMin {
		return (*wire.Series).IsUp
	}
	return anySeries
}

// anySeries is a filter for forTimesWithin that accepts every series.
func anySeries(*wire.Series) bool { return true }

// oldestWithin returns the oldest of found and the times that forTimesWithin selects. 0 stands for no time.
func oldestWithin(found int64, scan *decode.Scan, p fsm.Period, counts func(*wire.Series) bool) int64 {
	forTimesWithin(scan, p, counts, func(ms int64) { found = min(ms, cmp.Or(found, ms)) })
	return found
}

// forTimesWithin calls use with each sample time strictly inside p, of the valid series for which counts returns true.
func forTimesWithin(scan *decode.Scan, p fsm.Period, counts func(*wire.Series) bool, use func(ms int64)) {
	for i := range scan.Series {
		if s := &scan.Series[i]; s.Reason != "" || !counts(s) {
			continue
		}
		scan.Times(i, func(ms int64) {
			if p.From < ms && ms < p.To {
				use(ms)
			}
		})
	}
}

// afterAccepted returns the period from the group's newest accepted sample to the latest plausible sample time.
func (e *Elector) afterAccepted(id fsm.GroupID) fsm.Period {
	return fsm.Period{From: e.deps.State.NewestAccepted(id), To: e.deps.Tracker.BatchTime(id).Add(fsm.FutureMax).UnixMilli()}
}

// changeOfPath returns the switchover that makes to, a spare path of the current server, the group's current source.
func (e *Elector) changeOfPath(g *fsm.Group, to standby.Source) fsm.Switchover {
	return fsm.Switchover{Group: g.ID, FromEpoch: g.Epoch, To: to.Name, Reason: fsm.ReasonPath, Time: e.deps.Now().UnixMilli()}
}

// fullestPath returns the spare path that should take over. That is chosen, the switchover rule's choice, unless the
// server may have restarted and another path has more of its last scrapes. The backfill continues beyond the restart,
// so those samples would be out of order afterwards. Samples that may still be queued are not compared.
func (e *Elector) fullestPath(ctx context.Context, chosen standby.Source) string {
	g, _ := e.deps.State.Group(chosen.Group)
	if !e.hasPausedSince(chosen, time.UnixMilli(g.NewestAccepted)) { // the usual case: only a node has failed
		return chosen.Name
	}
	ctx, cancel := context.WithTimeout(ctx, comparingMax)
	defer cancel()
	ends, err := e.readEnds(ctx, &g, fsm.Period{
		From: g.NewestAccepted - shardSkew.Milliseconds(), To: e.deps.Tracker.BatchTime(g.ID).Add(-skipMin).UnixMilli(),
	})
	// A path that got no further than the log may be gone, such as an entry that a reload has removed.
	ends = slices.DeleteFunc(ends, func(end pathEnd) bool { return end.source != chosen && end.newest <= g.NewestAccepted })
	at := slices.IndexFunc(ends, func(end pathEnd) bool { return end.source == chosen })
	if err != nil || at < 0 || ends[at].samples == ends[0].samples { // after an error, the switchover is more urgent
		return chosen.Name
	}
	return ends[0].source.Name
}

// hasPausedSince reports whether a path's buffered requests have a pause after a time, as long as that of a restart.
func (e *Elector) hasPausedSince(path standby.Source, since time.Time) bool {
	last := since.UnixMicro()
	for _, arrived := range e.deps.Standbys.Arrivals(path) {
		if arrived-last > skipMin.Microseconds() {
			return true
		}
		last = max(last, arrived)
	}
	return false
}

// checkSkip returns nil if a live request may be written. If a spare path has samples that the request's path has
// skipped, it switches to that spare path first. A server that restarts may have flushed its last samples through only
// some of its paths, and they would be out of order after this request. A skip is suspected if the request's new
// samples begin more than skipMin after the group's newest sample, whether that was accepted or postponed.
func (e *Elector) checkSkip(ctx context.Context, rq *decode.Request, epoch uint64) error {
	if fsm.PathOf(rq.Source.Name) == "" {
		return nil
	}
	if err := rq.Decode(); err != nil {
		return err
	}
	skipped := e.afterAccepted(rq.Source.Group)
	skipped.From = max(skipped.From, e.deps.Tracker.NewestWritten(rq.Source.Group))
	if skipped.From == 0 || rq.Scan.Counts.MaxTime <= skipped.From+skipMin.Milliseconds() {
		return nil
	}
	skipped.To = oldestWithin(0, rq.Scan, skipped, anySeries) // an exporter's old timestamps do not hide a skip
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
		if end.skippedFrom != 0 && end.skippedFrom < skipped.To-skipMin.Milliseconds() {
			return e.switchBefore(ctx, rq, e.changeOfPath(&g, end.source), epoch)
		}
	}
	return nil
}

// examinedEnd is the state of a silent group at the time when its spare paths were found to have no further samples.
type examinedEnd struct {
	epoch    uint64
	accepted int64
}

// WatchPathEnds checks the silent groups at each interval, and switches to a spare path that has samples missing from
// the log. It returns when ctx is done. It runs separately from CheckGroups because each check reads the log, which
// takes seconds at a large site.
func (e *Elector) WatchPathEnds(ctx context.Context, interval time.Duration) {
	select {
	case <-e.deps.Ready:
	case <-ctx.Done():
		return
	}
	var examined map[fsm.GroupID]examinedEnd
	for {
		select {
		case <-periodic.After(interval):
			examined = e.examineSilentGroups(ctx, examined)
		case <-ctx.Done():
			return
		}
	}
}

// examineSilentGroups looks for silent groups in which a spare path has samples that are missing from the log. Each
// check reads the log, so it examines at most one group per call. It returns the groups that are known to have no such
// samples. before is its previous result; a group in it is skipped until its epoch or newest sample changes.
func (e *Elector) examineSilentGroups(ctx context.Context, before map[fsm.GroupID]examinedEnd) map[fsm.GroupID]examinedEnd {
	examined := map[fsm.GroupID]examinedEnd{}
	isDue := true // for one group: all may fall silent at once
	for _, id := range e.deps.Tracker.GroupsWithPaths() {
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

// examineGroup switches a silent group to a spare path that has samples missing from the log, so that the backfill
// writes them. It reports whether there certainly is no such path. Otherwise the group is examined again later.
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

// findPathWithMore returns a spare path whose last buffered requests have samples that are missing from the log. It
// prefers the path with the most new samples. The missing samples need not be newer than the log's: the path in use may
// have stopped in the middle of a scrape.
func (e *Elector) findPathWithMore(ctx context.Context, g *fsm.Group) (to standby.Source, isFound bool, err error) {
	ends, err := e.readEnds(ctx, g, e.afterAccepted(g.ID))
	for _, end := range ends {
		lacking, err := e.deps.Unlogged.Find(ctx, end.source, end.items, logscan.All)
		if err != nil || !lacking.IsEmpty() {
			return end.source, err == nil, err
		}
	}
	return to, false, err
}
