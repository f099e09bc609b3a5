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
	// A window ends when it has windowDepth samples per series and at least windowSamplesMin samples, or when it has
	// used the memory of its Budget.
	windowDepth      = 25
	windowSamplesMin = 100_000
	// regroupedDecodedMax limits the decoded size of a regrouped request. A larger request would not compress better.
	regroupedDecodedMax = 1 << 20
	// regroupPause is for how long nothing is regrouped after a window that has saved nothing.
	regroupPause = 5 * time.Minute
)

// window is the regrouped part of a stretch. Its series are numbered through all its groups.
type window struct {
	groups          []*groupPart
	series, samples uint64
	batches, memory int
	progress        cursor.Progress
}

// isResumed reports whether the window continues one that an earlier leader recorded. It is meaningful only until
// placeWindow has filled in the record. w may be nil.
func (w *window) isResumed() bool { return w != nil && w.progress.Record.To > 0 }

// isFull reports whether the window should end: it has used its memory, or has enough samples per series that more
// would save little. w may be nil.
func (w *window) isFull(memoryMax int) bool {
	return w != nil && (w.memory >= memoryMax || w.samples >= max(windowDepth*w.series, windowSamplesMin))
}

// endAtRecordedWindow aligns a stretch with the windows that an earlier leader recorded, and returns the index at which
// the stretch must end. If a recorded window starts where the stretch does, the stretch resumes it. Otherwise the
// stretch ends where the next recorded window starts. Without such a window the result is math.MaxUint64. Records are
// ignored if the configuration forbids several samples of a series in one request, which rules out regrouping.
func (p *planner) endAtRecordedWindow(next *stretch) uint64 {
	if p.Repeats.IsConfigured && p.Repeats.ConfiguredSpan == 0 {
		return math.MaxUint64
	}
	for _, record := range p.Log.State.Windows(p.Lane.Destination, p.Lane.Lane) {
		switch {
		case record.After > next.after:
			return record.After
		case record.After == next.after:
			if next.window == nil {
				next.window = &window{progress: cursor.Progress{Record: record}}
			}
			return record.To
		}
	}
	return math.MaxUint64
}

// regroupBatch decodes a batch, and adds its samples to the stretch's window. All batches of a group share one account
// there, into which a is merged. It updates the window's totals of series, samples, batches and memory, which decide
// when the window is full.
func (p *planner) regroupBatch(next *stretch, b *backlog.Batch, a *payload.Account) error {
	dropped, err := p.decoder.Decode(b)
	if err != nil {
		return err
	}
	if next.window == nil {
		next.window = &window{}
	}
	w, g := next.window, next.groups[b.Group]
	if g.account == nil {
		g.account, g.regrouped = a, &wire.Regrouper{}
		w.groups, next.accounts = append(w.groups, g), append(next.accounts, a)
	} else {
		g.account.Join(a)
	}
	g.account.Tally.Add(dropped)
	g.account.Damage = cmp.Or(p.decoder.Damage, g.account.Damage)
	series, memory := g.regrouped.Series(), g.regrouped.Memory()
	g.regrouped.Add(p.decoder.Body())
	w.series, w.memory = w.series+uint64(g.regrouped.Series()-series), w.memory+g.regrouped.Memory()-memory
	w.batches++
	w.samples += p.decoder.Body().Counts.Samples()
	next.samples += p.decoder.Body().Counts.Samples()
	return nil
}

// placeWindow builds the requests of a window. It omits the series that an earlier leader has delivered, provided that
// leader's window had the same samples. A checksum in the record shows that. Each range of series is linked to its task
// in w.progress, so that this leader can record its own progress.
func (p *planner) placeWindow(ctx context.Context, next *stretch, plan *plan) error {
	w := next.window
	if w.memory >= p.Budget.windowMemory() && w.samples < 2*w.series { // with so many series, regrouping costs CPU and saves nothing
		p.regroupAgain = time.Now().Add(regroupPause)
		p.Budget.shortage.Store(&shortage{w.series, time.Now()})
	}
	sum, record := uint64(0), &w.progress.Record
	for _, g := range w.groups {
		sum = sum*31 + g.regrouped.Sum() + seriesSalt(g.account.Group)
	}
	if record.To != next.to || record.Sum != sum {
		*record = fsm.Window{After: next.after, To: next.to, Sum: sum}
	}
	limit, first := plan.limit, 0
	plan.limit.Decoded = min(limit.Decoded, regroupedDecodedMax)
	for _, g := range w.groups {
		for part := range g.regrouped.Parts(wire.PartLimits(plan.limit), func(n int) bool { return record.Has(uint64(first + n)) }) {
			if ctx.Err() != nil { // a large window takes seconds, for which a leader that stops must not wait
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
			w.progress.Carried = append(w.progress.Carried, carried)
		}
		if metadata := g.regrouped.Metadata(); metadata.Body != nil {
			plan.place(g.protocol, sharesNothing, payload.Piece{Part: metadata, Account: g.account})
		}
		first, g.regrouped = first+g.regrouped.Series(), nil
	}
	plan.limit = limit
	return nil
}
