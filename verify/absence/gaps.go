package absence

import (
	"cmp"
	"context"
	"slices"

	"github.com/highlander-io/highlander/verify/compare"
)

// Gaps is what the cluster knows of a group's gaps at the destination.
type Gaps struct {
	Listed []compare.Period // all of them, also those that are closed
	// Refilled holds the periods in which any stored scrape comes from a refill.
	Refilled []compare.Period
	// Skipped holds the periods that an operator has skipped or acknowledged, unless this run asks for them.
	Skipped []compare.Period
	// NeedsSide is set if the run is about a specific gap. Nothing is then sent for a gap without a side (stored data
	// next to it). Other runs may be importing history into a storage that has no data for that time.
	NeedsSide bool
	// Requested is the requested period of a refill, and Named is the gap that it was started for. Either may be zero.
	Requested, Named compare.Period
	IsUnattended     bool
}

// raggedEdge returns how far apart the series of a group may stop or resume at the edges of a gap.
func raggedEdge(interval int64) int64 { return compare.ShardsApart + interval }

// sideLength returns how far the sides of a gap extend from it.
func sideLength(interval int64) int64 {
	return raggedEdge(interval) + max(2*minute, 4*interval) + interval
}

func delayOf(a *compare.Absence) compare.Delay { return a.Series.Delay }

// decideUnrelated keeps a refill from sending samples from before the requested period, by adding the verdict Unrelated
// for them to out. judged is the period of the view, and interval is the longest scrape interval.
//
// Suppose that an operator requests 10:00 to 11:00. The view may begin earlier, and show that a series is also absent
// at 09:30. That is not the loss that the operator has asked for.
func (j *Judge) decideUnrelated(
	ctx context.Context, absences []*compare.Absence, judged compare.Period, interval int64, out verdicts,
) error {
	requested := j.gaps.Requested
	beginsInTime := func(a *compare.Absence) bool { return a.Lacking.From >= requested.From }
	earlier := slices.DeleteFunc(slices.Clone(absences), beginsInTime)
	// This is needed for every view, because it also tells the caller how far back to read.
	lossStarts, err := j.findLossStarts(ctx, earlier, interval)
	if err != nil {
		return err
	}
	if judged.From >= requested.From { // the view sends nothing from before the requested period
		return nil
	}
	for _, a := range earlier {
		// If a stuck shard has stopped the series before the named gap, its loss is refilled from that earlier start.
		refillFrom := cmp.Or(lossStarts[a], requested.From)
		tooEarly := compare.Period{From: 0, To: refillFrom} // all time before it
		// If the exporter's timestamps lag by 90 s, the scrape at 10:00:00 has returned samples of 09:58:30.
		scrapedInTime := a.Series.Delay.Shift(requested)
		for _, p := range compare.Subtract([]compare.Period{tooEarly}, []compare.Period{scrapedInTime}) {
			out.add(a, compare.Verdict{Period: p, Kind: compare.Unrelated, Reason: compare.BeforeRequestedPeriod})
		}
	}
	return nil
}

// findLossStarts finds the series that a stuck shard may have stopped before the named gap, and that resume after it.
// For each, it returns the time from which to refill: its last stored sample, or the start of the requested period if
// that is earlier. It also records the earliest such time for EarliestLoss, so that the caller can read further back.
func (j *Judge) findLossStarts(
	ctx context.Context, absences []*compare.Absence, interval int64,
) (map[*compare.Absence]int64, error) {
	requested, named := j.gaps.Requested, j.gaps.Named
	if !requested.Has(named.From - compare.ShardsApart) { // no gap is named, or --since leaves its beginning out
		return nil, nil
	}
	starts := map[*compare.Absence]int64{}
	for _, alike := range compare.GroupBy(absences, delayOf) {
		delayed := newLoss(named, delayOf(alike[0]), interval)
		resumed, err := j.survey.findResumed(ctx, loss{gap: named, step: delayed.step}, alike)
		if err != nil {
			return nil, err
		}
		for a, start := range resumed {
			if j.gaps.IsUnattended { // the sides explain nothing beyond themselves, and those of a delayed series lie earlier
				start = max(start, delayed.withSides().From)
			}
			starts[a] = min(start, requested.From)
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, start := range starts {
		j.earliestLoss = min(cmp.Or(j.earliestLoss, start), start)
	}
	return starts, nil
}

// decideSkipped gives the verdict Skipped to the parts of absences that lie in a skipped gap: an operator has accepted
// that loss, so nothing is sent for it. The verdict also covers the gap's ragged edges, unless they are part of another
// gap, and the earlier timestamps that a delayed series has lost in the gap.
func (j *Judge) decideSkipped(absences []*compare.Absence, interval int64, out verdicts) {
	for _, skipped := range j.gaps.Skipped {
		edges := compare.Subtract([]compare.Period{skipped.Widen(raggedEdge(interval))}, j.gaps.Listed)
		for _, p := range append(edges, skipped) {
			for _, a := range absences {
				for _, p := range []compare.Period{p, a.Series.Delay.Shift(p)} {
					out.add(a, compare.Verdict{Period: p.Widen(1), Kind: compare.Skipped, Reason: compare.DismissedGap})
				}
			}
		}
	}
}

// decideRespelled marks the buckets that are stored next to their gap only with another spelling of the bound. A filter
// is not the cause, so the verdict applies even if the operator states that the rules are unchanged.
func (j *Judge) decideRespelled(ctx context.Context, absences []*compare.Absence, interval int64, out verdicts) error {
	buckets := slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool { return !hasBound(a.Series) })
	for _, gap := range j.gaps.Listed {
		l := newLoss(gap, compare.Delay{}, interval)
		respelled, err := j.survey.findRespelled(ctx, l, buckets)
		if err != nil {
			return err
		}
		for _, a := range respelled {
			out.add(a, compare.Verdict{Period: l.withSides(), Kind: compare.MissingUnderOtherLabels, Reason: compare.RespelledBucket})
		}
	}
	return nil
}

// decideInGaps adds the verdicts for each gap that the absences overlap. A delayed series is judged first against the
// gap shifted by its delay, and then like any other series.
func (j *Judge) decideInGaps(ctx context.Context, absences []*compare.Absence, interval int64, out verdicts) error {
	for _, alike := range compare.GroupBy(absences, delayOf) {
		if delay := delayOf(alike[0]); delay.Max > 0 {
			if err := j.decideLosses(ctx, alike, interval, delay, out); err != nil {
				return err
			}
		}
	}
	return j.decideLosses(ctx, absences, interval, compare.Delay{}, out)
}

// decideLosses adds verdicts to out for what each listed gap has lost of series with this delay. The first verdict for
// a time applies, so those that send samples (sent) are added last. Where two gaps are near each other, a verdict that
// withholds a series then takes precedence.
func (j *Judge) decideLosses(
	ctx context.Context, absences []*compare.Absence, interval int64, delay compare.Delay, out verdicts,
) error {
	sent := verdicts{}
	for _, gap := range j.gaps.Listed {
		g, families, err := j.survey.examine(ctx, newLoss(gap, delay, interval), absences)
		if err != nil {
			return err
		}
		for _, f := range families {
			for i, verdict := range g.judgeFamily(f) {
				if verdict.Kind == compare.Missing {
					sent.add(f[i].Absence, verdict)
				} else {
					out.add(f[i].Absence, verdict)
				}
			}
		}
	}
	for key, list := range sent {
		out[key] = append(out[key], list...)
	}
	return nil
}
