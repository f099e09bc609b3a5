package egress

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// A window ends at windowDepth samples for each series, if it has windowSamplesMin; or at windowMemory.
	windowDepth      = 25
	windowSamplesMin = 100_000
	windowMemory     = 48 << 20
	// windowWeight lets two windows be under way.
	windowWeight = uncommittedMax / 2
	// regroupedDecodedMax bounds a regrouped request. A larger one would have no fewer bytes for each sample.
	regroupedDecodedMax = 1 << 20
)

// window is the regrouped part of a stretch. Its series are numbered through all its groups.
type window struct {
	groups          []*regroupedGroup
	series, samples uint64
	memory          int

	record  fsm.Window // what is recorded of its progress; at first, what an earlier leader has recorded
	carried []carriedSeries
}

type regroupedGroup struct {
	wire.Regrouper
	account  *account
	protocol wire.Protocol
}

// carriedSeries says which task has the series from one number up to, but without, another. Series that an earlier
// leader has delivered have no task.
type carriedSeries struct {
	fsm.SeriesRange
	task *task
}

func (w *window) isResumed() bool { return w != nil && w.record.To > 0 }

func (w *window) isFull() bool {
	return w != nil && (w.memory >= windowMemory || w.samples >= max(windowDepth*w.series, windowSamplesMin))
}

// endAtRecordedWindow makes a stretch the window that an earlier leader began at the same index, or lets it end where the
// next such window begins. It returns that end.
func (p *planner) endAtRecordedWindow(next *stretch) uint64 {
	if p.target.Repeats == RepeatsRefused {
		return math.MaxUint64
	}
	for _, record := range p.State.Windows(p.destination, p.apart, p.tenant) {
		switch {
		case record.After > next.after:
			return record.After
		case record.After == next.after:
			if next.window == nil {
				next.window = &window{record: record}
			}
			return record.To
		}
	}
	return math.MaxUint64
}

// regroupBatch adds a batch to the window. Its account is joined with that of its group.
func (p *planner) regroupBatch(next *stretch, b *batch, a *account) error {
	dropped, err := p.decoder.decode(b)
	if ahead := p.sentAhead[b.Group]; err == nil && b.index <= ahead.upTo {
		dropped.Delivered, err = p.decoder.leaveOutSeries(ahead.hash)
	}
	if err != nil {
		return err
	}
	if next.window == nil {
		next.window = &window{}
	}
	w, part := next.window, next.groups[b.Group]
	if part.regrouped == nil {
		part.regrouped = &regroupedGroup{account: a, protocol: part.protocol}
		w.groups, next.accounts = append(w.groups, part.regrouped), append(next.accounts, a)
	} else {
		all := part.regrouped.account
		all.index, all.source, all.backlog = a.index, a.source, all.backlog.Plus(a.backlog)
	}
	g := part.regrouped
	g.account.tally.addTally(&dropped)
	series, memory := g.Series(), g.Memory()
	g.Add(&p.decoder.body)
	w.series, w.memory = w.series+uint64(g.Series()-series), w.memory+g.Memory()-memory
	w.samples += p.decoder.body.Counts.Samples()
	return nil
}

// placeWindow writes the requests of a window. It leaves out the series that an earlier leader has delivered, if that
// leader had the same samples in the window.
func (p *planner) placeWindow(next *stretch, plan *plan) {
	w := next.window
	if w == nil {
		return
	}
	if w.memory >= windowMemory && w.samples < 2*w.series { // with so many series, regrouping costs CPU and saves nothing
		p.regroupAgain = time.Now().Add(repeatsMemory)
	}
	sum := uint64(0)
	for _, g := range w.groups {
		sum = sum*31 + g.Sum() + seriesSalt(g.account.group)
	}
	if w.record.To != next.to || w.record.Sum != sum {
		w.record = fsm.Window{After: next.after, To: next.to, Sum: sum}
	}
	limit, first := plan.limit, 0
	plan.limit.Decoded = min(limit.Decoded, regroupedDecodedMax)
	for _, g := range w.groups {
		for part := range g.Parts(plan.limit, func(n int) bool { return w.record.Has(uint64(first + n)) }) {
			carried := carriedSeries{SeriesRange: fsm.SeriesRange{From: uint64(first + part.From), To: uint64(first + part.To)}}
			if part.Body == nil {
				g.account.tally.Delivered += part.Counts.Samples()
			} else {
				carried.task = plan.place(g.protocol, sharesItsSeries, part.Hashes, piece{part.Part, g.account, true})
			}
			w.carried = append(w.carried, carried)
		}
		if metadata := g.Metadata(); metadata.Body != nil {
			plan.place(g.protocol, sharesNothing, nil, piece{Part: metadata, account: g.account})
		}
		first += g.Series()
		g.Regrouper = wire.Regrouper{}
	}
	plan.limit, w.groups = limit, nil
}

// recordProgress commits which series of a window are delivered, so that the next leader repeats only what is in flight.
// A failure costs no more than these repeats.
func (d *delivery) recordProgress(ctx context.Context, w *window) {
	if w == nil || d.State.FeatureLevel() < fsm.Level2 || d.HasLittleRoom() {
		return
	}
	var done []fsm.SeriesRange
	for _, c := range w.carried {
		switch last := len(done) - 1; {
		case c.task != nil && (c.task.isOpen() || !c.task.isDelivered):
		case last >= 0 && done[last].To == c.From:
			done[last].To = c.To
		case len(done) < fsm.WindowRangesMax:
			done = append(done, c.SeriesRange)
		}
	}
	if slices.Equal(done, w.record.Done) {
		return
	}
	w.record.Done = done
	err := d.proposeUntilCommitted(ctx, &fsm.WindowProgress{
		Destination: d.destination, Apart: d.apart, Lane: d.tenant, Window: w.record, Time: d.Now().UnixMilli(),
	})
	if err != nil {
		d.logger.Debug("cannot record the progress of a window; the next leader may send more of it again", "err", err)
	}
}
