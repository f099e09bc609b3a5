package absence

import (
	"context"
	"slices"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// sidesOf returns the sides that a gap has, at most one before and one after it, in that order. It looks in the nearest
// time that is free of listed gaps, and caches the result. The caller holds mu.
func (s *survey) sidesOf(ctx context.Context, gap compare.Period, interval int64) ([]*side, error) {
	sides, isKnown := s.sides[gap]
	if isKnown {
		return sides, nil
	}
	var before, after []compare.Period // the nearest first
	for _, free := range compare.Subtract([]compare.Period{{From: s.facts.Oldest, To: s.facts.Now().UnixMilli()}}, s.gaps.Listed) {
		if free.From < gap.From {
			free.From = max(free.From, free.To-sideLength(interval))
			before = slices.Insert(before, 0, free)
		} else {
			free.To = min(free.To, free.From+sideLength(interval))
			after = append(after, free)
		}
	}
	for _, periods := range [][]compare.Period{before, after} {
		found, err := s.findSide(ctx, periods, interval)
		if err != nil {
			return nil, err
		}
		if found != nil {
			sides = append(sides, found)
		}
	}
	s.sides[gap] = sides
	return sides, nil
}

// findSide returns a side of a gap, or nil. periods are the times next to the gap in which to look, the nearest first.
// The side is the longest stretch of a period in which the group is stored. The next period is tried only if the
// previous one is shorter than a full side, as when another gap is near.
func (s *survey) findSide(ctx context.Context, periods []compare.Period, interval int64) (*side, error) {
	for _, period := range periods {
		found, err := findPresence(ctx, s.reader, len(s.facts.Common), period)
		if err != nil {
			return nil, err
		}
		// The first and the last scrape may be stored only in part.
		if stored := found.longestRun(interval).Widen(-interval); stored.Length() >= interval {
			template := side{reader: s.reader, jobs: s.jobs, current: found.current, interval: interval}
			return template.at(s.withoutRaggedEdges(stored, interval)), nil
		}
		if period.Length() == sideLength(interval) {
			break
		}
	}
	return nil, nil
}

// withoutRaggedEdges returns the first part of p that is clear of the ragged edges of all gaps, or all of p if that
// part is too short.
func (s *survey) withoutRaggedEdges(p compare.Period, interval int64) compare.Period {
	var ragged []compare.Period
	for _, gap := range s.gaps.Listed {
		ragged = append(ragged, gap.Widen(raggedEdge(interval)))
	}
	if rest := compare.Subtract([]compare.Period{p}, ragged); len(rest) > 0 && rest[0].Length() >= 2*interval {
		return rest[0]
	}
	return p
}

// hasRecoveredSeries reports whether a series is missing at the end of the side before a gap, and stored on the side
// after it. It queries a few series of each metric, because the series of a single metric may all end within the gap.
// The caller holds mu.
//
// If so, a shard was stuck or a rule has changed, so the earlier side does not show which series pass the later side's
// filter.
func (s *survey) hasRecoveredSeries(ctx context.Context, gap compare.Period) (bool, error) {
	if hasRecovered, isKnown := s.recoveredSeries[gap]; isKnown {
		return hasRecovered, nil
	}
	before, after := s.sides[gap][0], s.sides[gap][1]
	end := before.at(compare.Period{From: max(before.From, before.To-2*before.interval), To: before.To})
	var representatives []compare.Series
	counts := map[compare.JobMetric]int{}
	err := end.scan(ctx, func(series compare.Series) {
		isSteady := len(series.Samples) > 1 && series.Delay.Max == 0
		if isSteady && counts[series.JobMetric()] < representativesMax && len(representatives) < surveyBatch {
			counts[series.JobMetric()]++
			representatives = append(representatives, series)
		}
	}, fetch.HasName)
	if err != nil {
		return false, err
	}
	stored, err := queryLast(ctx, s.reader, end.Period, representatives)
	if err != nil {
		return false, err
	}
	missing := slices.DeleteFunc(representatives, func(s compare.Series) bool { return stored[s.Labels.Hash()] != nil })
	if stored, err = queryLast(ctx, s.reader, after.Period, missing); err != nil {
		return false, err
	}
	s.recoveredSeries[gap] = len(stored) > 0
	return len(stored) > 0, nil
}

// findRespelled returns the doubtful buckets that the sides have only in another spelling. An upgrade to Prometheus 3
// turns le="1" into le="1.0", and a histogram with both spellings gives wrong quantiles.
func (s *survey) findRespelled(ctx context.Context, l loss, buckets []*compare.Absence) ([]*compare.Absence, error) {
	buckets = doubtfulInView(l, buckets)
	if len(buckets) == 0 {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sides, err := s.sidesOf(ctx, l.gap, l.interval)
	if err != nil {
		return nil, err
	}
	var periods []compare.Period
	for _, side := range sides {
		periods = append(periods, side.Period)
	}
	stored, err := querySpellings(ctx, s.reader, seriesOf(buckets), periods...)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(buckets, func(a *compare.Absence) bool {
		return stored.has(a.Series) || !stored.hasOther(a.Series)
	}), nil
}
