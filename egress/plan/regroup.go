package plan

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// A regrouped range ends when it has samplesPerSeries samples per series and at least regroupSamplesMin samples, or
	// when it has used the memory of its Budget.
	samplesPerSeries  = 25
	regroupSamplesMin = 100_000
	// regroupedDecodedMax limits the decoded size of a regrouped request. A larger request would not compress better.
	regroupedDecodedMax = 1 << 20
	// regroupPause is for how long nothing is regrouped after a range that has saved nothing.
	regroupPause = 5 * time.Minute
)

// regroupedRange is the regrouped part of a stretch. Its series are numbered through all its groups.
type regroupedRange struct {
	groups          []*groupPart
	series, samples uint64
	batches, memory int
	progress        cursor.Progress
}

// isResumed reports whether the range continues one that an earlier leader recorded. It is meaningful only until
// placeRegrouped has filled in the record. r may be nil.
func (r *regroupedRange) isResumed() bool { return r != nil && r.progress.Record.To > 0 }

// isFull reports whether the range should end: it has used its memory, or has enough samples per series that more
// would save little. r may be nil.
func (r *regroupedRange) isFull(memoryMax int) bool {
	return r != nil && (r.memory >= memoryMax || r.samples >= max(samplesPerSeries*r.series, regroupSamplesMin))
}

// endAtRecordedRange aligns a stretch with the ranges that an earlier leader recorded, and returns the index at which
// the stretch must end. If a recorded range starts where the stretch does, the stretch resumes it. Otherwise the
// stretch ends where the next recorded range starts. Without such a range the result is math.MaxUint64. Records are
// ignored if the configuration forbids several samples of a series in one request, which rules out regrouping.
func (p *planner) endAtRecordedRange(next *stretch) uint64 {
	if p.Repeats.Profile.Allowed().AreRuledOut {
		return math.MaxUint64
	}
	for _, record := range p.Log.State.Windows(p.Lane.Destination, p.Lane.Lane) {
		switch {
		case record.After > next.after:
			return record.After
		case record.After == next.after:
			if next.regrouped == nil {
				next.regrouped = &regroupedRange{progress: cursor.Progress{Record: record}}
			}
			return record.To
		}
	}
	return math.MaxUint64
}

// regroupBatch decodes a batch, and adds its samples to the stretch's range. All batches of a group share one account
// there, into which a is merged. It updates the range's totals of series, samples, batches and memory, which decide
// when the range is full.
func (p *planner) regroupBatch(next *stretch, b *backlog.Batch, a *payload.Account) error {
	dropped, err := p.decoder.Decode(b)
	if err != nil {
		return err
	}
	if next.regrouped == nil {
		next.regrouped = &regroupedRange{}
	}
	r, g := next.regrouped, next.groups[b.Group]
	if g.account == nil {
		g.account, g.regrouper = a, &wire.Regrouper{}
		r.groups, next.accounts = append(r.groups, g), append(next.accounts, a)
	} else {
		g.account.Join(a)
	}
	g.account.Tally.Add(dropped)
	g.account.Damage = cmp.Or(p.decoder.Damage, g.account.Damage)
	series, memory := g.regrouper.Series(), g.regrouper.Memory()
	g.regrouper.Add(p.decoder.Body())
	r.series, r.memory = r.series+uint64(g.regrouper.Series()-series), r.memory+g.regrouper.Memory()-memory
	r.batches++
	r.samples += p.decoder.Body().Counts.Samples()
	next.samples += p.decoder.Body().Counts.Samples()
	return nil
}

// placeRegrouped builds the requests of a range. It omits the series that an earlier leader has delivered, provided
// that leader's range had the same samples. A checksum in the record shows that. Each run of series is linked to its
// task in r.progress, so that this leader can record its own progress.
func (p *planner) placeRegrouped(ctx context.Context, next *stretch, plan *plan) error {
	r := next.regrouped
	if r.memory >= p.Budget.regroupMemory() && r.samples < 2*r.series { // with so many series, regrouping costs CPU and saves nothing
		p.regroupAgain = time.Now().Add(regroupPause)
		p.Budget.shortage.Store(&shortage{r.series, time.Now()})
	}
	sum, record := uint64(0), &r.progress.Record
	for _, g := range r.groups {
		sum = sum*31 + g.regrouper.Sum() + seriesSalt(g.account.Group)
	}
	if record.To != next.to || record.Sum != sum {
		*record = fsm.Window{After: next.after, To: next.to, Sum: sum}
	}
	limit, first := plan.limit, 0
	plan.limit.Decoded = min(limit.Decoded, regroupedDecodedMax)
	for _, g := range r.groups {
		for part := range g.regrouper.Parts(wire.PartLimits(plan.limit), func(n int) bool { return record.Has(uint64(first + n)) }) {
			if ctx.Err() != nil { // a large range takes seconds, for which a leader that stops must not wait
				return context.Cause(ctx)
			}
			carried := cursor.Carried{SeriesRange: fsm.SeriesRange{From: uint64(first + part.From), To: uint64(first + part.To)}}
			if part.Body == nil {
				g.account.Tally.Delivered += part.Counts.Samples()
			} else {
				piece := payload.Piece{Part: part.Part, Account: g.account, IsRegrouped: true, Hashes: part.Hashes}
				p.Filter.PrepareClassic(&piece, g.protocol)
				carried.Task = &plan.place(g.protocol, sharesItsSeries, piece).Task
			}
			r.progress.Carried = append(r.progress.Carried, carried)
		}
		if metadata := g.regrouper.Metadata(); metadata.Body != nil {
			plan.place(g.protocol, sharesNothing, payload.Piece{Part: metadata, Account: g.account})
		}
		first, g.regrouper = first+g.regrouper.Series(), nil
	}
	plan.limit = limit
	return nil
}
