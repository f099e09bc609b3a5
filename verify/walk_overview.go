package verify

import (
	"context"
	"maps"
	"slices"

	"github.com/highlander-io/highlander/verify/compare"
)

const (
	// slicesForAll is the number of slices that a site's samples must fit into for a run to check all series.
	slicesForAll = 10
	// doubtsMax is the maximum number of instances for which a window checks all series before it reports a standby's
	// scrapes as missing. With more instances, the values of a few targets cannot explain the hole.
	doubtsMax = 10
	// behindFilterMax is roughly how many extra series a window checks in place of sampled series that
	// were never stored.
	behindFilterMax = 5000
)

// IsSmall reports whether the site is so small that a run over a period can check all its series. It estimates the
// samples of p at one per series every 15 seconds, and counts at most a day.
func (w *Window) IsSmall(p compare.Period) bool {
	series := 0
	for _, size := range w.sample.sizes {
		series += size.series()
	}
	const interval = 15 * walkSecond
	length := min(p.To-max(p.From, w.group.Oldest), 24*hour)
	return int64(series)*length/interval <= int64(slicesForAll*w.size.weight)
}

// CheckOverview checks every `up` series of the window and the sample of the other series, and passes the results to
// use. A sampled series alone cannot always show whether samples are missing: they may come from a standby, or the
// series may be filtered out. For a limited number of such instances (doubts), it compares all series instead.
func (w *Window) CheckOverview(ctx context.Context, use UseResult) error {
	result, err := w.judge.Decide(ctx, w.overview, w.Site, w.result)
	if err != nil {
		return err
	}
	doubts := doubtsOf(result)
	if len(doubts) > doubtsMax {
		clear(doubts)
	}
	maps.Copy(doubts, w.instancesBehindFilter(result))
	// For these instances, the result for all series replaces the result for the sample.
	spans := map[string]compare.Period{}
	for _, f := range result.Findings {
		if instance := f.Series.Instance(); doubts[instance] {
			spans[instance] = spans[instance].Union(f.Period)
		}
	}
	result.Findings = slices.DeleteFunc(result.Findings, func(f compare.Finding) bool { return doubts[f.Series.Instance()] })
	useFindings := func(ctx context.Context, whole compare.Result) error {
		return use(ctx, compare.Result{Findings: whole.Findings})
	}
	for _, instance := range slices.Sorted(maps.Keys(spans)) {
		if err := w.compareWhole(ctx, slice{instances: []string{instance}, period: spans[instance]}, useFindings); err != nil {
			return err
		}
	}
	return use(ctx, result)
}

// doubtsOf returns the instances with a finding that the compared series alone cannot settle. The missing samples come
// from a standby, or belong to a histogram, and other series of the same scrapes may rule out sending them.
func doubtsOf(result compare.Result) map[string]bool {
	instances := map[string]bool{}
	for _, f := range result.Findings {
		if f.IsDoubtful {
			instances[f.Series.Instance()] = true
		}
	}
	return instances
}

// instancesBehindFilter returns the instances whose series in the sample seems to have been filtered out, so that the
// caller can compare all their series instead. Together they have at most about behindFilterMax series.
//
// Suppose a filter used to drop mode="idle", and that series was chosen to represent its metric. It cannot show whether
// mode="user" was lost.
func (w *Window) instancesBehindFilter(result compare.Result) map[string]bool {
	instances, room := map[string]bool{}, behindFilterMax
	for _, f := range result.Findings {
		isFiltered := f.Kind == compare.Absent || f.Kind == compare.LeftOut
		if !isFiltered || instances[f.Series.Instance()] {
			continue
		}
		size := w.sample.sizes[f.Series.Job()]
		if series := 1 + size.perTarget + size.others; series <= room {
			instances[f.Series.Instance()] = true
			room -= series
		}
	}
	return instances
}
