package replicas

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// FindMerged looks for simultaneous series of one server that differ only in a replica label, as those of an exporter
// with its own label `replica` do. The storage has one series for all of them. It calls visit with their findings, and
// all later reads omit them. No other read may run at the same time.
func (g *Group) FindMerged(ctx context.Context, p compare.Period, visit func([]compare.Finding)) error {
	if g.KeepsReplicas {
		return nil
	}
	suspects, err := g.findSuspects(ctx, p)
	if err != nil {
		return err
	}
	for _, matchers := range suspects {
		for from := max(p.From, g.Oldest); from < p.To; from += hour {
			part := compare.Period{From: from, To: min(from+hour, p.To)}
			if err := g.findMergedAmong(ctx, part, matchers, visit); err != nil {
				return err
			}
		}
	}
	return nil
}

// MergingLabels returns the names of the replica labels whose removal has merged series.
func (g *Group) MergingLabels() []string { return slices.Sorted(maps.Keys(g.mergingLabels)) }

// findSuspects returns matchers for the metrics of each job that have a replica label in a server's database, or a
// label from which a rule sets one. The matchers also select the series of these metrics that lack the label.
func (g *Group) findSuspects(ctx context.Context, p compare.Period) (suspects [][]*labels.Matcher, err error) {
	metrics := map[string][]string{} // by job
	for _, name := range g.replicaOrigins() {
		hasLabel := labels.MustNewMatcher(labels.MatchNotEqual, name, "")
		jobs, err := g.LabelValues(ctx, model.JobLabel, p, hasLabel)
		if err != nil {
			return nil, err
		}
		for _, job := range append(jobs, "") {
			found, err := g.LabelValues(ctx, model.MetricNameLabel, p, hasLabel, fetch.OneOf(model.JobLabel, job))
			if err != nil {
				return nil, err
			}
			if len(found) > 0 {
				metrics[job] = append(metrics[job], found...)
			}
		}
	}
	for _, job := range slices.Sorted(maps.Keys(metrics)) {
		ofMetrics := fetch.OneOf(model.MetricNameLabel, metrics[job]...)
		suspects = append(suspects, []*labels.Matcher{fetch.OneOf(model.JobLabel, job), ofMetrics})
	}
	return suspects, nil
}

// replicaOrigins returns the names of the replica labels, and of the labels from which a server's rule sets one.
func (g *Group) replicaOrigins() []string {
	names := slices.Clone(g.replica)
	for _, s := range g.Servers {
		for _, rule := range s.entry.Rules {
			if !slices.Contains(g.replica, rule.TargetLabel) {
				continue
			}
			for _, name := range rule.SourceLabels {
				names = append(names, string(name))
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// variant is one of the series of a server that have the same labels once the replica labels are removed.
type variant struct {
	replica labels.Labels // only the replica labels
	span    compare.Period
	times   []int64 // of the first sample in each minute, because all samples of all variants would take too much memory
}

func newVariant(replica labels.Labels, samples []compare.Sample) variant {
	v := variant{replica: replica, span: compare.SpanOf(samples)}
	for i, s := range samples {
		if i == 0 || s.T/minute != samples[i-1].T/minute {
			v.times = append(v.times, s.T)
		}
	}
	return v
}

// collidesWith reports whether the variant has a timestamp in common with samples. Variants that take turns, as those of
// a pair that is federated through a load balancer, lose nothing when they are merged.
func (v variant) collidesWith(samples []compare.Sample) bool {
	return slices.ContainsFunc(v.times, func(t int64) bool {
		_, isFound := slices.BinarySearchFunc(samples, t, func(s compare.Sample, t int64) int { return cmp.Compare(s.T, t) })
		return isFound
	})
}

// findMergedAmong does the work of FindMerged for the series that match. Its findings count the samples of all variants
// but the first.
func (g *Group) findMergedAmong(
	ctx context.Context, p compare.Period, matchers []*labels.Matcher, visit func([]compare.Finding),
) error {
	foundOn := map[uint64]*Server{} // so that a series of several servers counts once
	for _, s := range g.Servers {
		variants := map[uint64][]variant{}
		read := s.NewRead(p, matchers...)
		read.Name = s.withReplicaLabels
		read.Keep = func(series compare.Series) bool {
			key := series.Sent.Hash()
			own := newVariant(series.Labels.MatchLabels(true, g.replica...), series.Samples)
			i := slices.IndexFunc(variants[key], func(other variant) bool {
				return !labels.Equal(other.replica, own.replica) && other.collidesWith(series.Samples)
			})
			if i >= 0 && (foundOn[key] == nil || foundOn[key] == s) {
				foundOn[key] = s
				g.recordMerged(key, own.replica, variants[key][i].replica)
				period := own.span.Union(variants[key][i].span)
				visit([]compare.Finding{{Kind: compare.Merged, Series: &series, Period: period, Count: len(series.Samples)}})
			}
			variants[key] = append(variants[key], own)
			return false
		}
		if _, err := s.Read(ctx, read); err != nil {
			return err
		}
	}
	return nil
}

// withReplicaLabels returns a series whose Labels are those that the server sends, and whether it reaches the storage.
func (s *Server) withReplicaLabels(read labels.Labels) (compare.Series, bool) {
	series := s.applyRules(read)
	if series.Labels.IsEmpty() {
		return series, false
	}
	b := labels.NewBuilder(read)
	relabel.ProcessBuilder(b, s.entry.Rules...)
	series.Labels = b.Labels()
	return series, true
}

// recordMerged records that two series with the replica labels a and b are sent as the series with the hash key.
func (g *Group) recordMerged(key uint64, a, b labels.Labels) {
	if g.merged == nil {
		g.merged = map[uint64]bool{}
		g.mergingLabels = map[string]bool{}
	}
	g.merged[key] = true
	for _, name := range g.replica {
		if a.Get(name) != b.Get(name) {
			g.mergingLabels[name] = true
		}
	}
}
