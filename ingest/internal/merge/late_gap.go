package merge

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/commit"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/late"
	"github.com/highlander-io/highlander/ingest/internal/recent"
)

const (
	// A standby's shards bring a gap unevenly. They have all done so when the source is past it, and none has brought
	// more for gapSettled, which is above the usual batch_send_deadline. After gapPatience, what has come is taken.
	gapSettled  = 6 * time.Second
	gapPatience = 2 * time.Minute
	// gapNear is how far the newest sample of a request may lie behind a gap. A later request spans it only by the old
	// timestamps of some exporter.
	gapNear = time.Hour
)

func gapOf(g *fsm.GapRecord) late.Gap { return late.Gap{From: g.From, To: g.To, Interval: g.Interval} }

// reaches says whether the request may have samples of a gap.
func (q *lateRequest) reaches(g *fsm.GapRecord) bool {
	from, to := gapOf(g).Reach()
	return q.newest >= from && q.oldest <= to && q.newest <= to+gapNear.Milliseconds()
}

// awaits says whether the request has still to be examined for a gap, which may be provisional.
func (q *lateRequest) awaits(g *fsm.GapRecord) bool {
	return q.reaches(g) && (g.ID == 0 || g.ID > q.lastGap)
}

// gapsWithin returns the gaps of the group that the source may close, and that are not far older than all its requests.
func (r *lateRound) gapsWithin(requests []*lateRequest) (gaps []fsm.GapRecord) {
	if len(r.gaps) == 0 || len(requests) == 0 {
		return nil
	}
	earliest := requests[0].newest
	for _, q := range requests {
		earliest = min(earliest, q.newest)
	}
	for _, g := range r.gaps {
		isOpenToSource := g.Source == "" || g.Source == r.source.Name
		if isOpenToSource && g.To+g.Interval+gapNear.Milliseconds() >= earliest {
			gaps = append(gaps, g)
		}
	}
	return gaps
}

// closeGap writes what the source has of the first final gap for which requests wait, once they have all come.
func (r *lateRound) closeGap(ctx context.Context) error {
	for i := range r.gaps {
		g := &r.gaps[i]
		waiting := slices.DeleteFunc(slices.Clone(r.requests), func(q *lateRequest) bool { return !q.awaits(g) })
		if g.ID == 0 || len(waiting) == 0 {
			continue
		}
		if !r.hasSettled(g, waiting) {
			return nil
		}
		return r.takeGap(ctx, g)
	}
	return nil
}

func (r *lateRound) hasSettled(g *fsm.GapRecord, waiting []*lateRequest) bool {
	isPast := slices.ContainsFunc(r.requests, func(q *lateRequest) bool { return q.newest >= g.To+2*g.Interval })
	isQuiet := r.tables.ageOf(waiting[len(waiting)-1].item) >= gapSettled
	return isPast && isQuiet || r.tables.ageOf(waiting[0].item) >= gapPatience
}

// takeGap judges all buffered requests around a gap, also those that an earlier round has written, and writes the others.
func (r *lateRound) takeGap(ctx context.Context, g *fsm.GapRecord) error {
	closer := late.NewCloser(gapOf(g))
	wants := func(e *recent.Entry) bool { return closer.WantsLogged(e.Counts) }
	if err := r.readLog(ctx, wants, closer.NoteLogged); err != nil {
		return err
	}
	around := slices.DeleteFunc(slices.Clone(r.requests), func(q *lateRequest) bool {
		return !closer.WantsSurveyed(q.oldest, q.newest)
	})
	within := slices.DeleteFunc(slices.Clone(around), func(q *lateRequest) bool { return !q.reaches(g) })
	if err := r.showBuffered(ctx, around, closer.Survey); err != nil {
		return err
	}
	if err := r.showBuffered(ctx, within, closer.Judge); err != nil {
		return err
	}
	var stored uint64
	for _, q := range within {
		err := r.readBuffered(q, func(rq *decode.Request, body late.Body) error {
			pick := closer.Take(body)
			if len(pick) == 0 || !q.awaits(g) {
				return nil
			}
			samples, err := r.writeForGap(ctx, g, rq, pick)
			q.item.Tally.AddStoredApart(samples)
			stored += samples
			return err
		})
		if err != nil {
			return err
		}
		q.lastGap = max(q.lastGap, g.ID)
	}
	if stored > 0 {
		r.logger().Info("a standby's samples of a gap are stored as late batches", "gap", g.ID, "samples", stored)
	}
	return nil
}

func (r *lateRound) showBuffered(ctx context.Context, requests []*lateRequest, use func(late.Body)) error {
	for _, q := range requests {
		err := r.readBuffered(q, func(_ *decode.Request, body late.Body) error {
			use(body)
			return context.Cause(ctx)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// writeForGap writes some series of a request. The batches have an id of their own: the next leader reads the request
// again, and a backfill needs the rest of it.
func (r *lateRound) writeForGap(ctx context.Context, g *fsm.GapRecord, rq *decode.Request, pick []int32) (uint64, error) {
	parts, err := rq.Scan.Parts(pick, false, fsm.MaxBodyBytes)
	if err != nil {
		return 0, err
	}
	id := rq.ID()
	return r.storeLate(ctx, rq, commit.Late{
		Parts: parts, Gap: g, ID: xxh3.Hash128(binary.LittleEndian.AppendUint64(id[:], g.ID)).Bytes(),
	})
}
