package proof

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
)

const (
	spansMax  = 32
	groupsMax = 4096
)

// addCompared adds the run's period to the compared time, with or without findings, and advances the schedule. It adds
// only settled time in which every group had a server that was scraping. A narrowed run records nothing. It also sets
// p.Delay, the largest lag of timestamps behind their scrapes, and adds the keys of the compared groups to p.Groups.
// every is the time between scheduled runs.
func (p *Proof) addCompared(r *Run, every time.Duration) {
	if r.IsNarrowed || len(r.ByGroup) == 0 {
		return
	}
	settledTo, compared := r.judgedTo(), periods{r.Period}
	p.Delay = 0
	for _, g := range r.ByGroup {
		settledTo = min(settledTo, g.SettledTo)
		compared = compared.within(g.Scraped...)
		p.Delay = max(p.Delay, g.Delay)
		if !slices.Contains(p.Groups, keyOf(g.ID)) {
			p.Groups = append(p.Groups, keyOf(g.ID))
		}
	}
	p.Groups = p.Groups[max(len(p.Groups)-groupsMax, 0):]
	for _, part := range compared.without(since(settledTo)) {
		p.addSpan(fsm.ProofSpan{Period: part, Groups: r.Groups, IsEverySeries: r.IsEverySeries})
	}
	p.advance(r, settledTo, every)
}

// addSpan adds a period to the compared time. If one of two spans contains the other, the larger one stays. Spans that
// only overlap or touch are joined, and the result claims only what holds for both: the smaller number of groups, and
// every series only if both checked every series. Above spansMax a span is dropped, so less time counts as verified
// (PRF-4).
func (p *Proof) addSpan(added fsm.ProofSpan) {
	var spans []fsm.ProofSpan
	for _, known := range p.Compared {
		switch {
		case distance(known.Period, added.Period) > 0:
			spans = append(spans, known)
		case contains(added.Period, known.Period):
		case contains(known.Period, added.Period):
			return
		default:
			added.Period = periods{known.Period, added.Period}.enclosure()
			added.Groups = min(added.Groups, known.Groups)
			added.IsEverySeries = added.IsEverySeries && known.IsEverySeries
		}
	}
	spans = append(spans, added)
	slices.SortFunc(spans, func(a, b fsm.ProofSpan) int { return cmp.Compare(a.From, b.From) })
	if len(spans) > spansMax { // the shortest goes, unless it is the newest
		shortest := slices.MinFunc(spans[:spansMax], func(a, b fsm.ProofSpan) int { return cmp.Compare(a.To-a.From, b.To-b.From) })
		spans = slices.DeleteFunc(spans, func(span fsm.ProofSpan) bool { return span == shortest })
	}
	p.Compared = spans
}

// verifiedSpan returns the newest part of the compared time that contains neither a finding nor a gap.
//
// Suppose an operator verifies the last hour at noon. That hour lies beyond SettledTo, and the next nightly run will
// join it to the preceding weeks. Until then, it must not replace those weeks as the verified period.
func (p *Proof) verifiedSpan() (verified fsm.ProofSpan) {
	missing := periodsOf(p.Unmended)
	for i := range p.gaps {
		if g := &p.gaps[i]; g.Group == nil || len(p.Groups) == 0 || slices.Contains(p.Groups, keyOf(*g.Group)) {
			missing = append(missing, g.Missing...)
		}
	}
	missing = missing.widened()
	for _, span := range p.Compared {
		if span.From > p.SettledTo && verified.To != 0 {
			break
		}
		if parts := (periods{span.Period}).without(missing...); len(parts) > 0 {
			verified = span
			verified.Period = parts[len(parts)-1]
		}
	}
	return verified
}

// Times are in milliseconds. A period does not include its end.
const (
	minute = 60_000
	hour   = 60 * minute
	// margin is how far beyond a finding or a gap unchecked series may be missing samples.
	margin = minute
)

type periods []fsm.Period

// without returns the time of ps that is in none of others, as sorted periods that do not overlap.
func (ps periods) without(others ...fsm.Period) periods {
	return holes.Closed(slices.Clone(ps), slices.Clone(others))
}

// within returns the time of ps that is also in one of others.
func (ps periods) within(others ...fsm.Period) periods { return ps.without(ps.without(others...)...) }

// widened returns ps with each period extended by margin at both ends. Series that a run did not check may be missing
// samples that far beyond a finding or a gap.
func (ps periods) widened() (wide periods) {
	for _, p := range ps {
		wide = append(wide, fsm.Period{From: p.From - margin, To: p.To + margin})
	}
	return wide
}

// enclosure returns the shortest period that contains all of ps, or the zero period if ps is empty.
func (ps periods) enclosure() (all fsm.Period) {
	for i, p := range ps {
		if i == 0 {
			all = p
		}
		all = fsm.Period{From: min(all.From, p.From), To: max(all.To, p.To)}
	}
	return all
}

// since returns the period that begins at t and never ends.
func since(t int64) fsm.Period { return fsm.Period{From: t, To: math.MaxInt64} }

func contains(outer, inner fsm.Period) bool { return outer.From <= inner.From && inner.To <= outer.To }

// distance returns the time between two periods. It is negative if they overlap.
func distance(a, b fsm.Period) int64 { return max(a.From, b.From) - min(a.To, b.To) }
