package absence

import (
	"context"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// doubtfulInView returns the absences that overlap a loss or its sides, unless the view shows their series stored at
// both edges of the loss. Such a series is certainly wanted. For the others, the sides must decide.
func doubtfulInView(l loss, absences []*compare.Absence) (doubtful []*compare.Absence) {
	reach, withSides := l.withEdges(), l.timestamps().Widen(sideLength(l.step))
	for _, a := range absences {
		if !isEnclosed(a, reach, l.step) && a.Lacking.Overlaps(withSides) {
			doubtful = append(doubtful, a)
		}
	}
	return doubtful
}

// isEnclosed reports whether an absence lies within p, and its series has stored samples both before and after it, at
// most interval outside p.
//
// The absence alone is not enough. Suppose a rule drops a series from 09:50, and both servers' disks are emptied in a
// gap that starts at 10:00. The servers then have no earlier samples, so the absence starts within the gap, although
// the series is not stored at the gap's edge.
func isEnclosed(a *compare.Absence, p compare.Period, interval int64) bool {
	near := compare.SpanOf(compare.Within(a.Stored, p.Widen(interval)))
	return p.Contains(a.Lacking) && near.Contains(a.Lacking)
}

// findDoubtful returns the absences that overlap a loss or its sides, and whose series is not known to be stored at
// both edges of the loss. The sides must decide on these. It first uses the samples in the view. For an absence that
// stays within the loss and its ragged edges, it then queries the storage, because an edge may lie outside the view, as
// when the gap crosses a full hour.
func (s *survey) findDoubtful(ctx context.Context, l loss, absences []*compare.Absence) ([]*compare.Absence, error) {
	doubtful, lost, reach := doubtfulInView(l, absences), l.timestamps(), l.withEdges()
	isBeyond := func(a *compare.Absence) bool { return !a.Lacking.Overlaps(lost) || !reach.Contains(a.Lacking) }
	within := seriesOf(slices.DeleteFunc(slices.Clone(doubtful), isBeyond))
	before, err := queryLast(ctx, s.reader, compare.Period{From: reach.From - l.step, To: lost.From}, within)
	if err != nil {
		return nil, err
	}
	storedBefore := slices.DeleteFunc(within, func(s compare.Series) bool { return before[s.Labels.Hash()] == nil })
	after, err := queryLast(ctx, s.reader, compare.Period{From: lost.To, To: reach.To + l.step}, storedBefore)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(doubtful, func(a *compare.Absence) bool {
		key := a.Series.Labels.Hash()
		return !isBeyond(a) && before[key] != nil && after[key] != nil
	}), nil
}

// findResumed returns the absences whose series is stored in the hour before a loss and in the first scrapes after it,
// each with the time of its last sample before the loss. Such a series may have been stopped early by a stuck shard,
// rather than dropped by a filter.
func (s *survey) findResumed(ctx context.Context, l loss, absences []*compare.Absence) (map[*compare.Absence]int64, error) {
	after, err := queryLast(ctx, s.reader, l.firstScrapes(), seriesOf(absences))
	if err != nil {
		return nil, err
	}
	absences = slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool { return after[a.Series.Labels.Hash()] == nil })
	stored, err := s.reader.QueryStored(ctx, fetch.Query{Period: l.hourBefore(), IsNarrow: true}, seriesOf(absences))
	before, resumed := compare.ByLabels(stored), map[*compare.Absence]int64{}
	for _, a := range absences {
		if samples := before[a.Series.Labels.Hash()]; len(samples) > 0 {
			resumed[a] = samples[len(samples)-1].T
		}
	}
	return resumed, err
}

type bucketOfLoss struct {
	labels uint64
	loss   loss
}

// isBucketResumed reports whether the bucket of a is stored, for any target of its job, both in the hour before a loss
// and in the first scrapes after it. If so, a stuck shard rather than a filter may have stopped the bucket, although
// a's own target cannot show that. It also accepts the spelling of Prometheus 3, in case the server was upgraded during
// the gap. A query that exceeds the storage's limit counts as a match. The result is cached.
func (s *survey) isBucketResumed(ctx context.Context, l loss, a *compare.Absence) (bool, error) {
	b := labels.NewBuilder(s.jobs.labelsOfJob(a))
	for _, name := range append([]string{model.MetricNameLabel}, boundLabels...) {
		b.Set(name, a.Series.Labels.Get(name))
	}
	bucket := b.Labels()
	key := bucketOfLoss{bucket.Hash(), l}
	s.mu.Lock()
	defer s.mu.Unlock()
	if isResumed, isKnown := s.resumedBuckets[key]; isKnown {
		return isResumed, nil
	}
	isResumed, spelled := true, []labels.Labels{bucket, spellAsPrometheus3(bucket)}
	for _, p := range []compare.Period{l.firstScrapes(), l.hourBefore()} {
		found, err := s.reader.Query(ctx, fetch.Query{Form: fetch.Metrics, Period: p, Series: spelled, IsNarrow: true})
		if err != nil && !fetch.IsLimit(err) {
			return false, err
		}
		isResumed = isResumed && (len(found) > 0 || err != nil)
	}
	s.resumedBuckets[key] = isResumed
	return isResumed, nil
}
