package absence

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// candidate is a stored series that may be the substitute of an absent one.
type candidate struct {
	absence  *compare.Absence
	stored   labels.Labels
	change   change
	distance float64 // between the last values of the two
	likeness compare.Likeness
}

// candidatesMax is the number of candidates of one series whose samples are read.
const candidatesMax = 3

// searchArea defines where to look for the candidates of a series. There are two areas, because a query by metric name
// alone would return all series of the metric, from every site.
type searchArea struct {
	// keptOf returns the labels that a candidate shares with the series.
	keptOf         func(*compare.Series) labels.Labels
	isSameInstance bool
}

// onSameInstance finds candidates with the same instance. Any other label may differ, except the bucket
// bound: the buckets of a histogram often have equal values, and a respelled bound says nothing about the
// labels of the other buckets.
var onSameInstance = searchArea{isSameInstance: true, keptOf: func(s *compare.Series) labels.Labels {
	return s.Labels.MatchLabels(true, model.MetricNameLabel, model.InstanceLabel, model.BucketLabel, model.QuantileLabel)
}}

// onOtherInstance finds candidates with another instance. A single reload may shorten the instance and add an external
// label. The labels that stay the same are then those in the server's database that the current rules do not change.
var onOtherInstance = searchArea{keptOf: func(s *compare.Series) labels.Labels {
	kept := labels.NewBuilder(s.Labels).Del(model.InstanceLabel)
	s.Labels.Range(func(l labels.Label) {
		if l.Name != model.MetricNameLabel && s.Own.Get(l.Name) != l.Value {
			kept.Del(l.Name)
		}
	})
	return kept.Labels()
}}

// findCandidates returns the best candidate for each absence and label change. The absences must belong to one job. A
// candidate is a stored series that may be the absent one under earlier labels. The result has the most alike first,
// and omits candidates without a sample in the absence.
func (s *search) findCandidates(ctx context.Context, absences []*compare.Absence, seen compare.Period) ([]*candidate, error) {
	candidates, err := s.listCandidates(ctx, absences, onSameInstance)
	if err != nil {
		return nil, err
	}
	more, err := s.listCandidates(ctx, absences[:min(len(absences), triesMax)], onOtherInstance)
	if err != nil {
		return nil, err
	}
	candidates = withFewOfEachChange(append(candidates, more...))
	if err := s.compareCandidates(ctx, candidates, seen); err != nil {
		return nil, err
	}
	slices.SortStableFunc(candidates, func(a, b *candidate) int { return cmp.Compare(b.likeness, a.likeness) })
	var best []*candidate
	for _, c := range candidates {
		isSame := func(other *candidate) bool { return other.absence == c.absence && slices.Equal(other.change, c.change) }
		if c.likeness != compare.NotThere && !slices.ContainsFunc(best, isSame) {
			best = append(best, c)
		}
	}
	return best, nil
}

// listCandidates returns, for each absence, the few stored series in the search area that differ least from the absent
// series. It omits series that the server still sends (sentToday), such as those for the other CPUs of a host: they
// exist in their own right, so they are not the absent series under earlier labels.
func (s *search) listCandidates(ctx context.Context, absences []*compare.Absence, in searchArea) ([]*candidate, error) {
	q := fetch.Query{Form: fetch.Last, Period: spanOfAbsences(absences), IsNarrow: true}
	byMetric := map[string][]int{}
	var own []labels.Labels
	for i, a := range absences {
		q.Series = append(q.Series, in.keptOf(a.Series))
		own = append(own, in.keptOf(&compare.Series{Own: a.Series.Own, Labels: a.Series.Own}))
		metric := a.Series.Labels.Get(model.MetricNameLabel)
		byMetric[metric] = append(byMetric[metric], i)
	}
	var readErr error
	sentToday := sync.OnceValue(func() (sent []map[uint64]bool) { // a gap has no candidates, and needs no read
		sent, readErr = s.listSent(ctx, q.Period.Widen(compare.MarginMax), fetch.MatchersOf(own, true))
		return sent
	})
	kept := make([][]*candidate, len(absences))
	q.Keep = func(stored compare.Series) bool {
		for _, i := range byMetric[stored.Labels.Get(model.MetricNameLabel)] {
			_, hasPart := compare.SurplusOf(stored.Labels, q.Series[i])
			isSameInstance := stored.Labels.Get(model.InstanceLabel) == absences[i].Series.Labels.Get(model.InstanceLabel)
			if hasPart && isSameInstance == in.isSameInstance && !sentToday()[absences[i].Server][stored.Labels.Hash()] {
				kept[i] = withCandidate(kept[i], absences[i], stored)
			}
		}
		return false
	}
	_, err := s.reader.Query(ctx, q)
	return slices.Concat(kept...), errors.Join(err, readErr)
}

// listSent returns, for each server, the label hashes that the matching series get under the current rules.
func (s *search) listSent(ctx context.Context, p compare.Period, matchers []*labels.Matcher) ([]map[uint64]bool, error) {
	sent := make([]map[uint64]bool, len(s.facts.Common))
	for i := range sent {
		sent[i] = map[uint64]bool{}
	}
	err := s.reader.List(ctx, p, matchers, func(server int, series *compare.Series) { sent[server][series.Labels.Hash()] = true })
	return sent, err
}

// withCandidate adds stored to the candidates of a, and keeps the candidatesMax most plausible: those with the fewest
// rewritten labels, then with the nearest last value, then with the fewest changed labels.
func withCandidate(kept []*candidate, a *compare.Absence, stored compare.Series) []*candidate {
	own := compare.Within(a.Series.Samples, a.Period)
	kept = append(kept, &candidate{
		absence: a, stored: stored.Labels, change: changeBetween(a.Series, stored.Labels),
		distance: math.Abs(stored.Samples[0].V - own[len(own)-1].V),
	})
	slices.SortStableFunc(kept, func(a, b *candidate) int {
		return cmp.Or(len(a.change.rewritten())-len(b.change.rewritten()), cmp.Compare(a.distance, b.distance), len(a.change)-len(b.change))
	})
	return kept[:min(len(kept), candidatesMax)]
}

// withFewOfEachChange keeps the candidates of only triesMax absences for each label change and period, so that fewer
// samples have to be read. That is enough to detect a new external label, even in a job with a thousand metrics.
func withFewOfEachChange(candidates []*candidate) (kept []*candidate) {
	byChange := map[string][]*compare.Absence{}
	for _, c := range candidates {
		key, others := c.change.key(), 0
		for _, a := range byChange[key] {
			if a != c.absence && a.Period.Widen(minute).Contains(c.absence.Period) {
				others++
			}
		}
		if others >= triesMax {
			continue
		}
		kept = append(kept, c)
		if !slices.Contains(byChange[key], c.absence) {
			byChange[key] = append(byChange[key], c.absence)
		}
	}
	return kept
}

// compareCandidates reads the samples of each candidate, and sets its likeness: how well they match the absent series.
// A candidate that is stored at the same time as that series is Different.
func (s *search) compareCandidates(ctx context.Context, candidates []*candidate, seen compare.Period) error {
	var wanted, pairs []compare.Series
	for _, c := range candidates {
		wanted = append(wanted, compare.Series{Labels: c.stored})
	}
	stored, err := s.reader.QueryStored(ctx, fetch.Query{Period: seen, IsNarrow: true}, wanted)
	if err != nil {
		return err
	}
	samples := compare.ByLabels(stored)
	for _, c := range candidates {
		c.likeness = c.absence.LikenessOf(samples[c.stored.Hash()])
		if c.likeness > compare.Different {
			pairs = append(pairs, compare.Series{Labels: c.stored}, compare.Series{Labels: c.absence.Series.Labels})
		}
	}
	// A copy that reaches the storage by another path also has the same values. Inside a long gap, only a query for
	// another time can show that the copy is stored alongside the series.
	stored, err = s.reader.QueryStored(ctx, fetch.Query{Period: s.facts.StoredIn, IsNarrow: true}, pairs)
	samples = compare.ByLabels(stored)
	for _, c := range candidates {
		if compare.AreSideBySide(samples[c.stored.Hash()], samples[c.absence.Series.Labels.Hash()]) {
			c.likeness = min(c.likeness, compare.Different)
		}
	}
	return err
}
