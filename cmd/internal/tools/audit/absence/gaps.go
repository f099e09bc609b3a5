package absence

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/cmd/internal/tools/audit/compare"
)

// Gaps is what the cluster knows of a group's gaps at the destination.
type Gaps struct {
	Listed []compare.Period // all of them, also those that are closed
	// Skipped has what an operator has skipped or acknowledged, and has not asked for now.
	Skipped []compare.Period
	// NeedsSide says that the run is about a gap, which gets nothing without a side to look at. Any other run may be moving
	// history into a storage that has nothing of that time.
	NeedsSide bool
	// Asked is the period of a refill, and Named the gap that it is about. Each may be zero.
	Asked, Named compare.Period
	IsUnattended bool
}

// listedGaps gives the verdicts within gaps: a gap gets what was stored beside it.
type listedGaps struct {
	reader Reader
	facts  *Facts
	jobs   *jobIndex
	Gaps

	mu             sync.Mutex
	sides          map[compare.Period][]*side // by gap, the earlier one first
	resumedBuckets map[bucketOfGap]bool
	endedLacks     map[compare.Period]bool // by gap
	earliestLoss   int64                   // of the named gap, if it is before the period that was asked for
}

// raggedEdge is how far from each other the series of a group may stop and resume at the edges of a gap.
func raggedEdge(interval int64) int64 { return compare.ShardsApart + interval }

// lookLength is how far from a gap its sides end.
func lookLength(interval int64) int64 {
	return raggedEdge(interval) + max(2*minute, 4*interval) + interval
}

// decideSkipped marks what lies in a skipped gap, or in its ragged edges unless those are part of another gap.
func (l *listedGaps) decideSkipped(absences []*compare.Absence, interval int64, out verdicts) {
	for _, skipped := range l.Skipped {
		edges := compare.Subtract([]compare.Period{skipped.Widen(raggedEdge(interval))}, l.Listed)
		for _, p := range append(edges, skipped) {
			for _, a := range absences {
				out.add(a, p.Widen(1), compare.Skipped)
				out.add(a, a.Series.Delay.Shift(p).Widen(1), compare.Skipped)
			}
		}
	}
}

// decide gives the verdicts for each gap that absences reach. A delayed series is judged where its loss should be, and
// elsewhere like any other.
func (l *listedGaps) decide(ctx context.Context, absences []*compare.Absence, interval int64, out verdicts) error {
	for _, alike := range compare.GroupBy(absences, delayOf) {
		if delay := alike[0].Series.Delay; delay.Max > 0 {
			if err := l.decideWithDelay(ctx, alike, interval, delay, out); err != nil {
				return err
			}
		}
	}
	return l.decideWithDelay(ctx, absences, interval, compare.Delay{}, out)
}

func (l *listedGaps) decideWithDelay(
	ctx context.Context, absences []*compare.Absence, interval int64, delay compare.Delay, out verdicts,
) error {
	// Of two gaps that are near each other, the one that leaves a series out counts.
	missing := verdicts{}
	for _, gap := range l.Listed {
		lost, step := delay.Shift(gap), max(interval, delay.Blur())
		reach, looked := lost.Widen(raggedEdge(step)), lost.Union(gap).Widen(lookLength(step))
		doubtful, err := l.withoutStoredAtBothEdges(ctx, lost, doubtfulIn(lost, absences, step), step)
		if err != nil {
			return err
		}
		kinds, err := l.judgeBySides(ctx, gap, delay, doubtful, absences, interval)
		if err != nil {
			return err
		}
		if err := l.reviseLeftOut(ctx, edgesOf(gap, delay, step), l.kindOfEarlyLoss(gap), kinds); err != nil {
			return err
		}
		skipped, err := l.reviseAfterRestart(ctx, gap, delay, absences, kinds, interval)
		if err != nil {
			return err
		}
		for _, a := range skipped {
			missing.add(a, lost.Union(gap).Widen(raggedEdge(step)), compare.Missing)
		}
		for _, a := range absences {
			switch kind := kinds[a]; {
			case kind == compare.Missing, kind == "" && delay.Max > 0 && !slices.Contains(doubtful, a):
				missing.add(a, reach, compare.Missing)
			case kind != "": // a refill must not write to the sides, or the next one would find the series stored there
				out.add(a, looked, kind)
			}
		}
	}
	for key, list := range missing {
		out[key] = append(out[key], list...)
	}
	return nil
}

// doubtfulIn returns the absences that reach a gap or its sides, unless the view shows their series at both edges.
func doubtfulIn(gap compare.Period, absences []*compare.Absence, interval int64) (doubtful []*compare.Absence) {
	reach, looked := gap.Widen(raggedEdge(interval)), gap.Widen(lookLength(interval))
	for _, a := range absences {
		if !isEnclosed(a, reach, interval) && a.Lacking.Overlaps(looked) {
			doubtful = append(doubtful, a)
		}
	}
	return doubtful
}

// isEnclosed says whether an absence lies in a period, and so do its stored neighbours, give or take a scrape.
//
// A rule drops a series from 09:50, and both disks are emptied in a gap from 10:00. The servers then have nothing to mend
// before the gap, although the series is not stored at its edge.
func isEnclosed(a *compare.Absence, p compare.Period, interval int64) bool {
	near := compare.SpanOf(compare.Within(a.Stored, p.Widen(interval)))
	return p.Contains(a.Lacking) && near.Contains(a.Lacking)
}

// withoutStoredAtBothEdges asks the storage about the edges that a view may not reach, as when a full hour cuts the gap.
func (l *listedGaps) withoutStoredAtBothEdges(
	ctx context.Context, gap compare.Period, doubtful []*compare.Absence, interval int64,
) ([]*compare.Absence, error) {
	reach := gap.Widen(raggedEdge(interval))
	isBeyond := func(a *compare.Absence) bool { return !a.Lacking.Overlaps(gap) || !reach.Contains(a.Lacking) }
	within := seriesOf(slices.DeleteFunc(slices.Clone(doubtful), isBeyond))
	before, err := queryLast(ctx, l.reader, compare.Period{From: reach.From - interval, To: gap.From}, within)
	if err != nil {
		return nil, err
	}
	storedBefore := slices.DeleteFunc(within, func(s compare.Series) bool { return before[s.Labels.Hash()] == nil })
	after, err := queryLast(ctx, l.reader, compare.Period{From: gap.To, To: reach.To + interval}, storedBefore)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(doubtful, func(a *compare.Absence) bool {
		key := a.Series.Labels.Hash()
		return !isBeyond(a) && before[key] != nil && after[key] != nil
	}), nil
}

// judgeBySides returns what the doubtful ones among all absences are within a gap.
func (l *listedGaps) judgeBySides(
	ctx context.Context, gap compare.Period, delay compare.Delay, doubtful, all []*compare.Absence, interval int64,
) (map[*compare.Absence]compare.Kind, error) {
	if len(doubtful) == 0 {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	sides, err := l.sidesOf(ctx, gap, interval)
	if err != nil || len(sides) == 0 && !l.NeedsSide {
		return nil, err
	}
	// Both servers come back with empty disks, and perhaps with other rules. Nothing shows what was left out before.
	isUnsure := len(sides) == 0 || sides[0].From > gap.From
	sides = slices.Clone(sides)
	for i := range sides {
		sides[i] = sides[i].withDelay(delay, gap)
	}
	examined := withTheirHistograms(doubtful, all)
	e, err := gatherEvidence(ctx, sides, examined)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(examined, e.isFilteredOnBothSides) {
		if e.hasLackEnded, err = l.hasLackEnded(ctx, gap); err != nil {
			return nil, err
		}
	}
	kinds := map[*compare.Absence]compare.Kind{}
	for _, together := range compare.GroupBy(examined, histogramOrSeries) {
		for _, a := range together {
			kinds[a] = e.kindOf(a, together)
		}
		if isUnsure || slices.ContainsFunc(together, func(a *compare.Absence) bool { return kinds[a] == compare.Absent }) {
			l.leaveToPerson(together, kinds)
		}
	}
	return kinds, nil
}

// leaveToPerson keeps an unattended run from sending a series, or any part of a histogram. The gap then stays open.
func (l *listedGaps) leaveToPerson(together []*compare.Absence, kinds map[*compare.Absence]compare.Kind) {
	for _, a := range together {
		if l.IsUnattended && kinds[a] == compare.Missing {
			kinds[a] = compare.Absent
		}
	}
}

func delayOf(a *compare.Absence) compare.Delay { return a.Series.Delay }

func histogramOrSeries(a *compare.Absence) uint64 {
	return cmp.Or(a.Series.Histogram(), a.Series.Labels.Hash())
}

// withTheirHistograms returns some absences, and those of the other series of their histograms.
func withTheirHistograms(some, all []*compare.Absence) []*compare.Absence {
	isWanted := map[uint64]bool{}
	for _, a := range some {
		isWanted[histogramOrSeries(a)] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(a *compare.Absence) bool { return !isWanted[histogramOrSeries(a)] })
}

// sidesOf returns the sides that a gap has.
func (l *listedGaps) sidesOf(ctx context.Context, gap compare.Period, interval int64) ([]*side, error) {
	sides, isKnown := l.sides[gap]
	if isKnown {
		return sides, nil
	}
	var before, after []compare.Period // the nearest first
	for _, free := range compare.Subtract([]compare.Period{{From: l.facts.Oldest, To: l.facts.Now().UnixMilli()}}, l.Listed) {
		if free.From < gap.From {
			free.From = max(free.From, free.To-lookLength(interval))
			before = slices.Insert(before, 0, free)
		} else {
			free.To = min(free.To, free.From+lookLength(interval))
			after = append(after, free)
		}
	}
	for _, looks := range [][]compare.Period{before, after} {
		s, err := l.findSide(ctx, looks, interval)
		if err != nil {
			return nil, err
		}
		if s != nil {
			sides = append(sides, s)
		}
	}
	l.sides[gap] = sides
	return sides, nil
}

// findSide returns the stored part of the first look that has one, or nil. It goes on only past looks that other gaps have
// cut short.
func (l *listedGaps) findSide(ctx context.Context, looks []compare.Period, interval int64) (*side, error) {
	for _, look := range looks {
		found, err := findPresence(ctx, l.reader, len(l.facts.Common), look)
		if err != nil {
			return nil, err
		}
		// The first and the last scrape may be stored only in part.
		if stored := found.longestRun(interval).Widen(-interval); stored.Length() >= interval {
			template := side{reader: l.reader, jobs: l.jobs, current: found.current, interval: interval}
			return template.at(l.withoutRaggedEdges(stored, interval)), nil
		}
		if look.Length() == lookLength(interval) {
			break
		}
	}
	return nil, nil
}

// withoutRaggedEdges returns the part of a period that is well away from all gaps, or all of it if too little is.
func (l *listedGaps) withoutRaggedEdges(p compare.Period, interval int64) compare.Period {
	var ragged []compare.Period
	for _, gap := range l.Listed {
		ragged = append(ragged, gap.Widen(raggedEdge(interval)))
	}
	if rest := compare.Subtract([]compare.Period{p}, ragged); len(rest) > 0 && rest[0].Length() >= 2*interval {
		return rest[0]
	}
	return p
}
