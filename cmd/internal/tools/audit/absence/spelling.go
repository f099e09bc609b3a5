package absence

import (
	"context"
	"slices"
	"strconv"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/tools/audit/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/fetch"
)

// boundLabels tell the buckets of a classic histogram apart, and the quantiles of a summary. Prometheus 2 keeps an
// exporter's spelling of their values, and Prometheus 3 writes le="1.0" for le="1".
var boundLabels = []string{model.BucketLabel, model.QuantileLabel}

// decideRespelled marks the buckets that are stored beside their gap only in another spelling. That is no filter, so the
// verdict holds whatever the operator says about the rules.
func (l *listedGaps) decideRespelled(ctx context.Context, absences []*compare.Absence, interval int64, out verdicts) error {
	buckets := slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool {
		return !slices.ContainsFunc(boundLabels, a.Series.Labels.Has)
	})
	for _, gap := range l.Listed {
		respelled, err := l.findRespelled(ctx, gap, doubtfulIn(gap, buckets, interval), interval)
		if err != nil {
			return err
		}
		for _, a := range respelled {
			out.add(a, gap.Widen(lookLength(interval)), compare.MissingUnderOtherLabels)
		}
	}
	return nil
}

func (l *listedGaps) findRespelled(
	ctx context.Context, gap compare.Period, buckets []*compare.Absence, interval int64,
) ([]*compare.Absence, error) {
	if len(buckets) == 0 {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	sides, err := l.sidesOf(ctx, gap, interval)
	if err != nil {
		return nil, err
	}
	var histograms []compare.Series
	for _, a := range buckets {
		histograms = append(histograms, compare.Series{Own: a.Series.Own, Labels: labels.NewBuilder(a.Series.Labels).Del(boundLabels...).Labels()})
	}
	isStored, hasBound := map[uint64]bool{}, map[uint64]bool{}
	for _, s := range sides {
		stored, err := l.reader.QueryStored(ctx, fetch.Query{Form: fetch.Last, Period: s.Period, IsNarrow: true}, histograms, boundLabels...)
		if err != nil {
			return nil, err
		}
		for i := range stored {
			isStored[stored[i].Labels.Hash()] = true
			hasBound[hashInAnySpelling(stored[i].Labels)] = true
		}
	}
	return slices.DeleteFunc(buckets, func(a *compare.Absence) bool {
		return isStored[a.Series.Labels.Hash()] || !hasBound[hashInAnySpelling(a.Series.Labels)]
	}), nil
}

// hashInAnySpelling is the same for series that differ only in how their bound is written.
func hashInAnySpelling(set labels.Labels) uint64 {
	b := labels.NewBuilder(set)
	for _, name := range boundLabels {
		if bound, err := strconv.ParseFloat(set.Get(name), 64); err == nil {
			b.Set(name, strconv.FormatFloat(bound, 'g', -1, 64))
		}
	}
	return b.Labels().Hash()
}
