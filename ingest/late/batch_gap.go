package late

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
)

const (
	// A standby's shards send the samples of a gap at different times. They are assumed to be done when the source is
	// past the gap and no more samples of the gap have arrived for gapSettled, which is longer than the usual
	// batch_send_deadline. After gapWaitMax, the complete scrapes are stored without waiting any longer.
	gapSettled = 6 * time.Second
	gapWaitMax = 2 * time.Minute
	// gapNear is how long after a gap the newest sample of a request may be. If a later request spans the gap, that is
	// only due to some exporter's old timestamps.
	gapNear = time.Hour
)

// reaches reports whether the request may have samples of a gap. A request whose newest sample is more than gapNear
// after the gap does not count.
func (q *request) reaches(g *fsm.GapRecord) bool {
	return g.Reaches(q.samples) && q.samples.To <= g.Reach().To+gapNear.Milliseconds()
}

// awaits reports whether the request may have samples of the gap g, and has yet to be examined for it. No request is
// examined for a provisional gap, which has ID 0, so it waits until the gap is final. Final gaps are numbered in order,
// and q.lastGap is the last one for which the request was examined.
func (q *request) awaits(g *fsm.GapRecord) bool {
	return q.reaches(g) && (g.ID == 0 || g.ID > q.lastGap)
}

// gapsWithin returns the group's gaps that this source may close, except those that ended long before all the requests.
// A gap takes late batches from only one server, which g.Source names once it is chosen. While the gap is open, that
// server may continue through another path.
func (c *cycle) gapsWithin(requests []*request) (gaps []fsm.GapRecord) {
	if len(c.gaps) == 0 || len(requests) == 0 {
		return nil
	}
	earliest := requests[0].samples.To
	for _, q := range requests {
		earliest = min(earliest, q.samples.To)
	}
	for _, g := range c.gaps {
		isOfOtherPath := fsm.ServerOf(g.Source) == fsm.ServerOf(c.source.Name) && !g.IsClosed()
		isOpenToSource := g.Source == "" || g.Source == c.source.Name || isOfOtherPath
		if isOpenToSource && g.To+g.Interval+gapNear.Milliseconds() >= earliest {
			gaps = append(gaps, g)
		}
	}
	return gaps
}

// closeGap stores the source's samples for the first final gap that has waiting requests. It does nothing while more of
// them may arrive, or while a refill has the group's lease.
func (c *cycle) closeGap(ctx context.Context) error {
	if c.deps.State.Leases()[c.source.Group] != "" { // the requests stay, in case that refill sends nothing
		return nil
	}
	for i := range c.gaps {
		g := &c.gaps[i]
		waiting := slices.DeleteFunc(slices.Clone(c.requests), func(q *request) bool { return !q.awaits(g) })
		if g.ID == 0 || len(waiting) == 0 {
			continue
		}
		if !c.hasSettled(g, waiting) {
			return nil
		}
		return c.storeGapSamples(ctx, g, waiting)
	}
	return nil
}

// hasSettled reports whether it is time to examine the requests that wait for a gap. Normally that is when the source
// is past the gap, and no request for the gap has arrived for gapSettled. If all requests have been examined already
// and lack a shard, it is when the wait for that shard ends.
func (c *cycle) hasSettled(g *fsm.GapRecord, waiting []*request) bool {
	firstNew := slices.IndexFunc(waiting, func(q *request) bool { return q.lacksShardFor != g.ID })
	if firstNew < 0 { // nothing has come since the last look
		return !c.awaitsShards(g, waiting)
	}
	if c.ageOf(waiting[firstNew].item) >= gapWaitMax { // a long gap is written in parts, to free the buffer
		return true
	}
	_, isPast := c.timeSincePassed(g)
	return isPast && c.ageOf(waiting[len(waiting)-1].item) >= gapSettled
}

// awaitsShards reports whether to keep waiting for a shard that has not sent its part of the gap. The wait ends once
// another shard has been past the gap for gapWaitMax, and no samples of the gap have arrived for the same time.
func (c *cycle) awaitsShards(g *fsm.GapRecord, waiting []*request) bool {
	waited, _ := c.timeSincePassed(g)
	return min(waited, c.ageOf(waiting[len(waiting)-1].item)) < gapWaitMax
}

// timeSincePassed returns how long ago the first buffered request arrived that is at least two intervals past the gap.
// isPast is false if there is no such request.
func (c *cycle) timeSincePassed(g *fsm.GapRecord) (d time.Duration, isPast bool) {
	first := slices.IndexFunc(c.requests, func(q *request) bool { return q.samples.To >= g.To+2*g.Interval })
	if first < 0 {
		return 0, false
	}
	return c.ageOf(c.requests[first].item), true
}

// storeGapSamples writes the waiting requests' samples of a gap, and then closes the parts of the gap that are
// complete. If there is not enough memory to judge the gap, it gives up on these requests, and the gap stays open.
func (c *cycle) storeGapSamples(ctx context.Context, g *fsm.GapRecord, waiting []*request) error {
	closer := NewCloser(g, c.deps.Memory)
	defer closer.Release()
	within, err := c.judgeGap(ctx, g, closer)
	if errors.Is(err, ErrNoMemory) {
		c.logger().Warn("a standby's samples for a gap are not stored; `highlander refill` can close the gap", "gap", g.ID, "err", err)
		giveUp(waiting, g)
		return nil
	}
	if err != nil {
		return err
	}
	isDone, err := c.writeGap(ctx, g, closer, within, c.awaitsShards(g, waiting))
	if err != nil || !isDone {
		return err
	}
	if err := c.closePeriods(ctx, g, closer.Closed()); err != nil {
		waiting[len(waiting)-1].lastGap = 0 // so that there is another cycle; the log recognises the request's batches
		return err
	}
	giveUp(slices.DeleteFunc(waiting, func(q *request) bool { return q.lacksShardFor != g.ID }), g)
	return nil
}

// giveUp excludes requests from later cycles for this gap, once they have stopped waiting for a missing shard or cannot
// be judged. Their incomplete scrapes were not written. If the requests still counted when the missing shard arrived
// after all, these scrapes would look complete, and only that shard's part of them would be written.
func giveUp(requests []*request, g *fsm.GapRecord) {
	for _, q := range requests {
		q.lastGap = g.ID
		q.gaveUpFor = g.ID
	}
}

// judgeGap passes the log's batches and the buffered requests around a gap to closer, including requests that an
// earlier cycle has written. It returns the requests that may have samples of the gap.
func (c *cycle) judgeGap(ctx context.Context, g *fsm.GapRecord, closer *Closer) ([]*request, error) {
	wants := func(e *logscan.Entry) bool { return closer.wantsLogged(e.Counts) }
	if err := c.readLog(ctx, wants, closer.AddLogged); err != nil {
		return nil, err
	}
	around := slices.DeleteFunc(slices.Clone(c.requests), func(q *request) bool {
		return q.gaveUpFor == g.ID || !closer.wantsSurveyed(q.samples)
	})
	if err := c.forEachBuffered(ctx, around, closer.Survey); err != nil {
		return nil, err
	}
	closer.EndSurvey()
	if err := c.forEachBuffered(ctx, around, closer.Judge); err != nil {
		return nil, err
	}
	for _, q := range around {
		if q.lastGap == g.ID {
			closer.Keep(q.verdicts)
		}
	}
	within := slices.DeleteFunc(around, func(q *request) bool { return !q.reaches(g) })
	return within, closer.EndJudging()
}

// writeGap writes the samples that closer selects from the requests around a gap. isDone reports whether no request is
// still waiting. awaitsShards means that a missing shard may still complete a scrape.
func (c *cycle) writeGap(
	ctx context.Context, g *fsm.GapRecord, closer *Closer, requests []*request, awaitsShards bool,
) (isDone bool, err error) {
	var stored uint64
	isDone = true
	otherPath := overlap{cycle: c, gap: g}
	w := gapWriter{cycle: c, gap: g, closer: closer, awaitsShards: awaitsShards}
	for i, q := range requests {
		isStored, err := otherPath.ofFirst(ctx, requests[i:])
		if err != nil {
			return false, err
		}
		var result gapResult // stays zero if the request has left the buffer
		err = c.readBuffered(q, func(rq *decode.Request, body Body) (err error) {
			body.IsStored = isStored
			result, err = w.writeRequest(ctx, q, rq, body)
			return err
		})
		if err != nil {
			return false, err
		}
		stored += result.stored
		if result.keepsWaiting { // it keeps the verdicts on its scrapes for the next cycle
			isDone = false
			continue
		}
		q.lastGap = max(q.lastGap, g.ID) // it no longer awaits this gap
		q.verdicts = q.verdicts.Lasting()
	}
	if stored > 0 {
		c.logger().Info("a standby's samples for a gap are stored as late batches", "gap", g.ID, "samples", stored)
	}
	return isDone, nil
}

// gapWriter holds the arguments of one call of writeGap.
type gapWriter struct {
	cycle        *cycle
	gap          *fsm.GapRecord
	closer       *Closer
	awaitsShards bool
}

// gapResult is what became of one request in writeGap.
type gapResult struct {
	stored       uint64 // samples
	keepsWaiting bool   // for the missing shard of one of its scrapes
}

// writeRequest writes the samples that the closer selects from one request. rq and body are its decoded forms.
func (w gapWriter) writeRequest(
	ctx context.Context, q *request, rq *decode.Request, body Body,
) (gapResult, error) {
	if q.verdicts == nil {
		q.verdicts = Verdicts{}
	}
	pick, lacksShard := w.closer.Take(body, q.verdicts)
	if !q.awaits(w.gap) {
		// An earlier cycle has written it. The closer only needed to see it, to know which periods are complete.
		return gapResult{}, nil
	}
	q.lacksShardFor = 0
	if lacksShard {
		q.lacksShardFor = w.gap.ID
	}
	if lacksShard && w.awaitsShards {
		// A request is written only once per gap, so its complete scrapes wait together with the incomplete one.
		return gapResult{keepsWaiting: true}, nil
	}
	if len(pick) == 0 { // none of its samples is both missing and safe to store
		return gapResult{}, nil
	}
	stored, err := w.cycle.writeForGap(ctx, w.gap, rq, pick)
	q.item.Tally.AddStoredApart(stored)
	return gapResult{stored: stored}, err
}

// closePeriods commits that these periods of a gap are no longer missing.
func (c *cycle) closePeriods(ctx context.Context, g *fsm.GapRecord, periods []fsm.Period) error {
	for some := range slices.Chunk(periods, fsm.GapsPerCommand) {
		op := &fsm.GapOp{Op: fsm.OpClose, Time: c.deps.Now().UnixMilli()}
		for _, p := range some {
			op.Gaps = append(op.Gaps, fsm.GapRecord{Group: g.Group, Period: p, ClosedBy: fsm.ClosedByLate})
		}
		if err := commit.Command(ctx, c.deps.Log, op); err != nil {
			return err
		}
	}
	return nil
}

// forEachBuffered decodes each request that is still in the standby buffer, and calls use with it. It stops when ctx is
// done.
func (c *cycle) forEachBuffered(ctx context.Context, requests []*request, use func(Body)) error {
	for _, q := range requests {
		err := c.readBuffered(q, func(_ *decode.Request, body Body) error {
			use(body)
			return context.Cause(ctx)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// writeForGap writes the picked series of a request, and returns the number of samples written. The batches get an id
// that is derived from the request and the gap. The next leader then recognises them as duplicates, while a backfill
// can still write the rest of the request.
func (c *cycle) writeForGap(ctx context.Context, g *fsm.GapRecord, rq *decode.Request, pick []int32) (uint64, error) {
	parts, err := rq.Scan.Parts(pick, false, fsm.MaxBodyBytes)
	if err != nil {
		return 0, err
	}
	id := rq.ID()
	if g.Source != "" { // the state knows the server by the path that wrote first
		rq.Source.Name = g.Source
	}
	return c.storeLate(ctx, rq, commit.Late{
		Parts: parts, Gap: g, ID: xxh3.Hash128(binary.LittleEndian.AppendUint64(id[:], g.ID)).Bytes(),
	})
}

// overlap finds the samples of a gap that another path of the same server has already stored. Request ids do not show
// them, because each path splits the samples into different requests.
type overlap struct {
	*cycle
	gap   *fsm.GapRecord
	found *logscan.Samples // the last search, which covers only some requests of a long gap
}

// ofFirst returns the value of late.Body.IsStored for requests[0]. If it has to search the log, the search includes the
// following requests.
func (o *overlap) ofFirst(ctx context.Context, requests []*request) (isStored func(uint64, int64) bool, err error) {
	first := requests[0]
	isOfOtherPath := o.gap.Source != "" && o.gap.Source != o.source.Name
	if !isOfOtherPath || !first.awaits(o.gap) || first.item.Tally.IsLogged() { // Find does not read a logged request
		return nil, nil
	}
	if o.found == nil || !slices.Contains(o.found.Items, first.item) {
		items := make([]*standby.Item, len(requests))
		for i, q := range requests {
			items[i] = q.item
		}
		if o.found, err = o.deps.Unlogged.Find(ctx, o.source, items, logscan.All); err != nil {
			return nil, err
		}
	}
	return o.found.IsLogged, nil
}
