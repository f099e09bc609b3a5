package absence

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// metricSet is a set of metric names, as they appear in the storage.
type metricSet map[string]bool

// has reports whether the set contains the metric name that a series has in the storage.
func (m metricSet) has(series *compare.Series) bool {
	return m[series.Labels.Get(model.MetricNameLabel)]
}

// hasOnlyOtherJobs reports whether the set has only the placeholder anyOfGroup: the group is stored, but this job is
// not.
func (m metricSet) hasOnlyOtherJobs() bool { return len(m) == 1 && m[anyOfGroup] }

type jobMoment struct {
	job    string
	moment compare.Period
}

// jobIndex looks up and caches which metrics of a job the storage and the servers have at a given time.
type jobIndex struct {
	reader       Reader
	facts        *Facts
	mu           sync.Mutex
	stored, sent map[jobMoment]metricSet
	groupStored  map[compare.Period]bool
	beginnings   map[compare.JobMetric]compare.Period // the metric's first stored sample is known to lie in this period
	// refilled holds the periods that this run has sent, by the metric's name in the storage. They are not evidence
	// about past filters.
	refilled map[compare.JobMetric][]compare.Period
}

func newJobIndex(reader Reader, facts *Facts) *jobIndex {
	return &jobIndex{
		reader: reader, facts: facts, stored: map[jobMoment]metricSet{}, sent: map[jobMoment]metricSet{},
		groupStored: map[compare.Period]bool{},
		beginnings:  map[compare.JobMetric]compare.Period{}, refilled: map[compare.JobMetric][]compare.Period{},
	}
}

// momentsMax limits the number of cached responses.
const momentsMax = 2000

// recordRefill remembers the periods that this run fills, per job and metric and for the whole group. It must be called
// before the fills are sent. Otherwise the part of a job that is already sent would suggest that the rest was filtered.
func (j *jobIndex) recordRefill(fills []compare.Fill) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, fill := range fills {
		keys := []compare.JobMetric{{Job: fill.Series.Job(), Metric: fill.Series.Labels.Get(model.MetricNameLabel)}, {Metric: anyOfGroup}}
		for _, key := range keys {
			if span := compare.SpanOf(fill.Samples); !compare.AnyContains(j.refilled[key], span) {
				j.refilled[key] = compare.Join(append(j.refilled[key], span), minute)
			}
		}
	}
}

// labelsOfJob returns the labels shared by all stored series of the job of a.
func (j *jobIndex) labelsOfJob(a *compare.Absence) labels.Labels {
	names := slices.Collect(maps.Keys(j.facts.Common[a.Server].Map()))
	return a.Series.Labels.MatchLabels(true, append(names, model.JobLabel)...)
}

// storedAt returns the metrics of the job of a that are stored at moment. Metrics that this run has refilled there do
// not count. If only other jobs of the group are stored, the set has just the placeholder anyOfGroup.
func (j *jobIndex) storedAt(ctx context.Context, a *compare.Absence, moment compare.Period) (metricSet, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	key := jobMoment{a.Series.Job(), moment}
	if metrics, isKnown := j.stored[key]; isKnown {
		return metrics, nil
	}
	metrics, err := j.queryMetrics(ctx, key.job, j.labelsOfJob(a), moment)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(metrics, func(metric string, _ bool) bool {
		return slices.ContainsFunc(j.refilled[compare.JobMetric{Job: key.job, Metric: metric}], moment.Overlaps)
	})
	if len(metrics) == 0 { // the whole job may have been dropped, or deleted
		isStored, err := j.isGroupStored(ctx, a, moment)
		if err != nil {
			return nil, err
		}
		if isStored {
			metrics[anyOfGroup] = true
		}
	}
	if len(j.stored) == momentsMax {
		clear(j.groupStored)
		clear(j.stored)
		clear(j.sent)
	}
	j.stored[key] = metrics
	return metrics, nil
}

// isGroupStored reports whether the storage had any series of the group at moment, before this run. If this run has
// already refilled that moment, a query would find the run's own samples, so the result is false unless an earlier
// answer is cached. The caller must hold mu.
func (j *jobIndex) isGroupStored(ctx context.Context, a *compare.Absence, moment compare.Period) (bool, error) {
	isStored, isKnown := j.groupStored[moment]
	if isKnown || slices.ContainsFunc(j.refilled[compare.JobMetric{Metric: anyOfGroup}], moment.Overlaps) {
		return isStored, nil
	}
	isStored, err := j.hasAny(ctx, j.facts.Common[a.Server], moment, nil) // within a gap, this spares the servers
	if err != nil {
		return false, err
	}
	if isStored {
		found, err := findPresence(ctx, j.reader, len(j.facts.Common), moment)
		if err != nil {
			return false, err
		}
		isStored = len(found.times) > 0
	}
	j.groupStored[moment] = isStored
	return isStored, nil
}

// queryMetrics returns the metric names of the job's series that are stored in p, and that have the labels in set and
// none of the labels in without. If the storage refuses the query as too large, it is divided by metric name.
//
// If set has no job label, it returns the metrics of the series without a job, such as rule results. It then adds the
// placeholder anyOfGroup if any series with these labels is stored, with or without a job.
func (j *jobIndex) queryMetrics(
	ctx context.Context, job string, set labels.Labels, p compare.Period, without ...string,
) (metricSet, error) {
	metrics := metricSet{}
	q := fetch.Query{Form: fetch.Metrics, Period: p, Without: without, Keep: func(s compare.Series) bool {
		metrics[s.Labels.Get(model.MetricNameLabel)] = true
		return false
	}}
	if !set.Has(model.JobLabel) {
		isStored, err := j.hasAny(ctx, set, p, without)
		if err != nil || !isStored {
			return metrics, err
		}
		metrics[anyOfGroup] = true
		q.Without = append(q.Without, model.JobLabel)
	}
	q.Series = []labels.Labels{set}
	if _, err := j.reader.Query(ctx, q); !fetch.IsLimit(err) {
		return metrics, err
	}
	names, err := j.reader.LabelValues(ctx, model.MetricNameLabel, p, fetch.OneOf(model.JobLabel, job))
	if err != nil {
		return nil, err
	}
	q.Series = nil
	for _, name := range names { // now the query can be divided
		q.Series = append(q.Series, withName(set, name))
	}
	_, err = j.reader.Query(ctx, q)
	return metrics, err
}

// anyOfGroup is a placeholder in a job's metricSet for the metrics of all other jobs. With it, a job that is missing
// entirely, or rules that aggregate away the job label, are judged like a missing metric.
const anyOfGroup = ""

// hasAny reports whether the storage has any series with these labels. It queries `up` first, which is cheap.
func (j *jobIndex) hasAny(ctx context.Context, set labels.Labels, p compare.Period, without []string) (bool, error) {
	for _, wanted := range []labels.Labels{withName(set, "up"), set} {
		found, err := j.reader.Query(ctx, fetch.Query{Form: fetch.Metrics, Period: p, Series: []labels.Labels{wanted}, Without: without})
		if len(found) > 0 || fetch.IsLimit(err) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// withName returns set with metric as its metric name.
func withName(set labels.Labels, metric string) labels.Labels {
	return labels.NewBuilder(set).Set(model.MetricNameLabel, metric).Labels()
}

// sentAt returns the metrics of a job that should be in the storage at moment: those that every server with that job
// sends. It is not known which server was current, so a metric that only some servers have does not count. The result
// is cached.
func (j *jobIndex) sentAt(ctx context.Context, job string, moment compare.Period) (metricSet, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	key := jobMoment{job, moment}
	common, isKnown := j.sent[key]
	if isKnown {
		return common, nil
	}
	byServer := map[int]metricSet{}
	err := j.reader.List(ctx, moment, []*labels.Matcher{fetch.OneOf(model.JobLabel, job)}, func(server int, series *compare.Series) {
		if byServer[server] == nil {
			byServer[server] = metricSet{}
		}
		byServer[server][series.Labels.Get(model.MetricNameLabel)] = true
	})
	if err != nil {
		return nil, err
	}
	for _, own := range byServer {
		maps.DeleteFunc(own, func(metric string, _ bool) bool { return common != nil && !common[metric] })
		common = own
	}
	j.sent[key] = common
	return common, nil
}

// wasStoredBefore reports whether any series with the job and metric of a is stored before the absence. If so, no
// filter has dropped the whole metric. Each answer narrows the cached period in which the metric's first stored sample
// lies, which saves most later queries.
func (j *jobIndex) wasStoredBefore(ctx context.Context, a *compare.Absence) (bool, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	key, t := a.Series.JobMetric(), a.Lacking.From
	beginning := cmp.Or(j.beginnings[key], compare.Period{From: j.facts.Oldest, To: math.MaxInt64})
	if t <= beginning.From || t >= beginning.To {
		return t >= beginning.To, nil
	}
	metric := withName(j.labelsOfJob(a), a.Series.Labels.Get(model.MetricNameLabel))
	q := fetch.Query{Form: fetch.Metrics, Series: []labels.Labels{metric}}
	if !metric.Has(model.JobLabel) {
		q.Without = []string{model.JobLabel}
	}
	for _, q.Period = range compare.StepsAway(t, beginning.From) {
		found, err := j.reader.Query(ctx, q)
		if err != nil {
			return false, err
		}
		if len(found) > 0 {
			j.beginnings[key] = compare.Period{From: beginning.From, To: q.Period.To}
			return true, nil
		}
	}
	j.beginnings[key] = compare.Period{From: t, To: beginning.To}
	return false, nil
}

// representativesMax is the number of series per job and metric that are queried to represent what is stored.
const representativesMax = 5

// presence says when a group is stored within a period, and from which servers.
type presence struct {
	times     []compare.Sample // of some stored series, in order
	current   []int            // the servers whose scrapes those are; all of them if that cannot be told
	instances []string         // of the series that were asked for
	scraped   compare.Period   // encloses the servers' samples of those series
}

// findPresence returns when the group is stored in p, and from which servers. The result has no times if the group is
// not stored. It queries some of the group's own series, because the labels that all of them share would also match
// other groups.
func findPresence(ctx context.Context, reader Reader, servers int, p compare.Period) (presence, error) {
	found, err := queryRepresentatives(ctx, reader, servers, p, fetch.IsUp)
	if err != nil || len(found.times) > 0 {
		return found, err
	}
	// An allow-list may drop `up`, or may have dropped it at that time. Use the other metrics of a few targets.
	others := fetch.HasName
	if len(found.instances) > 0 {
		others = fetch.OneOf(model.InstanceLabel, found.instances...)
	}
	return queryRepresentatives(ctx, reader, servers, p, others)
}

// queryRepresentatives queries the storage for a few matching series of each job and metric, the representatives, to learn when the
// group is stored in p. It returns their stored samples (times), their instances, and the period in which the servers
// have them (scraped). A server counts as current if it has most of the stored timestamps of its representatives. If no
// server does, all count as current.
func queryRepresentatives(ctx context.Context, reader Reader, servers int, p compare.Period, matcher *labels.Matcher) (found presence, _ error) {
	var all []int
	for server := range servers {
		var representatives []compare.Series
		counts := map[compare.JobMetric]int{}
		err := reader.Scan(ctx, server, p, []*labels.Matcher{matcher}, func(series compare.Series) {
			if counts[series.JobMetric()] < representativesMax && series.Delay.Max == 0 { // a delayed one shows another time
				counts[series.JobMetric()]++
				representatives = append(representatives, series)
				found.scraped = found.scraped.Union(compare.SpanOf(series.Samples))
				found.instances = append(found.instances, series.Instance())
			}
		})
		if err != nil {
			return found, err
		}
		stored, err := reader.QueryStored(ctx, fetch.Query{Period: p, IsNarrow: true}, representatives)
		if err != nil {
			return found, err
		}
		own, votes := compare.ByLabels(representatives), 0
		for _, series := range stored {
			found.times = append(found.times, series.Samples...)
			scrapes := own[series.Labels.Hash()]
			for _, s := range series.Samples {
				if len(compare.Within(scrapes, compare.Period{From: s.T, To: s.T + 1})) > 0 {
					votes++
				} else {
					votes--
				}
			}
		}
		all = append(all, server)
		if votes > 0 {
			found.current = append(found.current, server)
		}
	}
	if len(found.current) == 0 {
		found.current = all
	}
	compare.SortByTime(found.times)
	return found, nil
}

// longestRun returns the longest period in which the group is stored without a pause of more than two scrape intervals.
// It considers only the time for which the servers still have samples (p.scraped), because only a comparison with their
// series shows what a filter has dropped.
func (p presence) longestRun(interval int64) (longest compare.Period) {
	times, first := compare.Within(p.times, p.scraped), 0
	for i := range times {
		if i > 0 && times[i].T-times[i-1].T > 2*interval {
			first = i
		}
		if run := compare.SpanOf(times[first : i+1]); run.Length() > longest.Length() {
			longest = run
		}
	}
	return longest
}
