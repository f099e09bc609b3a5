package absence

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// side is a period of a few minutes before or after a gap in which the group is stored. It caches what is missing from
// the storage in that period.
type side struct {
	compare.Period
	reader   Reader
	jobs     *jobIndex
	current  []int // the servers whose scrapes are stored
	interval int64

	metrics      map[compare.JobMetric]*metricOnSide
	isMissing    map[uint64]bool // by the hash of a series' labels
	isJobMissing map[string]bool // most of its metrics, or all
	delayed      map[compare.Delay]*side
}

// at returns a side with the same settings for period p, with empty caches.
func (s *side) at(p compare.Period) *side {
	return &side{
		Period: p, reader: s.reader, jobs: s.jobs, current: s.current, interval: s.interval,
		metrics: map[compare.JobMetric]*metricOnSide{}, isMissing: map[uint64]bool{}, isJobMissing: map[string]bool{},
		delayed: map[compare.Delay]*side{},
	}
}

// withDelay returns this side shifted into the past for series with delay d, whose timestamps are older than their
// scrapes. The result does not overlap the timestamps lost in the gap, and is long enough for two samples.
func (s *side) withDelay(d compare.Delay, gap compare.Period) *side {
	if d.Max == 0 {
		return s
	}
	if s.delayed[d] == nil {
		from, length := s.From-d.Min, max(s.Length(), 2*d.Blur())
		if s.From < gap.From {
			from = s.To - d.Max - length
		}
		s.delayed[d] = s.at(compare.Period{From: from, To: from + length})
	}
	return s.delayed[d]
}

// metricOnSide is what a side shows of a job's metric.
type metricOnSide struct {
	scraped    compare.Period // encloses the current server's samples
	isStored   bool           // at least one of its series is stored
	missingFor int64          // the total time for which its unstored series were scraped
}

// isLongEnough reports whether a series that was scraped for length milliseconds would certainly be stored on this
// side, unless a filter drops it. That takes a minute, or on a short side all of it but two scrape intervals.
func (s *side) isLongEnough(length int64) bool {
	return length > 0 && length >= min(minute, s.Length()-2*s.interval)
}

// findStored returns, for each absence, whether the storage has a sample of its series within this side.
func (s *side) findStored(ctx context.Context, absences []*compare.Absence) (map[*compare.Absence]bool, error) {
	stored, err := queryLast(ctx, s.reader, s.Period, seriesOf(absences))
	isStored := map[*compare.Absence]bool{}
	for _, a := range absences {
		isStored[a] = stored[a.Series.Labels.Hash()] != nil
	}
	return isStored, err
}

// compareMetrics reads which series of the absences' metrics are stored on this side. If a metric is not stored, and
// was hardly scraped there, that says nothing about filters, so it checks the whole job instead. The results are cached
// in the side, for leavesOut and isPartlyFiltered.
func (s *side) compareMetrics(ctx context.Context, absences []*compare.Absence) error {
	unknown := slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool { return s.metricOf(a) != nil })
	for _, ofJob := range compare.GroupBy(unknown, jobOfAbsence) {
		if err := s.surveyMetrics(ctx, ofJob); err != nil {
			return err
		}
	}
	for _, a := range absences {
		if metric := s.metricOf(a); metric.isStored || s.isLongEnough(metric.scraped.Length()) {
			continue
		}
		if err := s.surveyJob(ctx, a); err != nil {
			return err
		}
	}
	return nil
}

// metricOf returns what this side shows of the job and metric of a, or nil if compareMetrics has not read that yet.
func (s *side) metricOf(a *compare.Absence) *metricOnSide { return s.metrics[a.Series.JobMetric()] }

// surveyJob records whether most metrics of the job of a are missing from the storage. If so, the job is dropped or
// behind an allow-list, and a metric that appears only within the gap is not wanted either.
func (s *side) surveyJob(ctx context.Context, a *compare.Absence) error {
	job := a.Series.Job()
	if _, isKnown := s.isJobMissing[job]; isKnown {
		return nil
	}
	stored, err := s.jobs.queryMetrics(ctx, job, s.jobs.labelsOfJob(a), s.Period)
	if err != nil {
		return err
	}
	delete(stored, anyOfGroup)
	missing := map[string]bool{}
	err = s.scan(ctx, func(series compare.Series) {
		if !stored.has(&series) && s.isLongEnough(compare.SpanOf(series.Samples).Length()) {
			missing[series.Metric()] = true
		}
	}, fetch.OneOf(model.JobLabel, job))
	if err == nil {
		s.isJobMissing[job] = len(missing) > len(stored)
	}
	return err
}

// surveyBatch is the number of series that a survey holds at once.
const surveyBatch = 5000

// surveyMetrics reads all series of the absences' metrics from the servers, and checks which of them are stored on this
// side. It caches the result per metric in s.metrics, and per series in s.isMissing. The absences must belong to one
// job.
func (s *side) surveyMetrics(ctx context.Context, absences []*compare.Absence) error {
	job, found := absences[0].Series.Job(), map[string]*metricOnSide{}
	for _, a := range absences {
		found[a.Series.Metric()] = &metricOnSide{}
	}
	var batch []compare.Series
	var queryErr error
	flush := func() {
		if queryErr == nil {
			queryErr = s.compareBatch(ctx, batch, found)
		}
		batch = batch[:0]
	}
	err := s.scan(ctx, func(series compare.Series) {
		batch = append(batch, series)
		if len(batch) == surveyBatch {
			flush()
		}
	}, fetch.OneOf(model.JobLabel, job), fetch.OneOf(model.MetricNameLabel, slices.Sorted(maps.Keys(found))...))
	flush()
	if err := cmp.Or(queryErr, err); err != nil {
		return err
	}
	for name, metric := range found {
		s.metrics[compare.JobMetric{Job: job, Metric: name}] = metric
	}
	return nil
}

// compareBatch checks which of a server's series are stored on this side. It marks the others as missing, and adds to
// found, per metric, whether any series is stored and for how long the missing ones were scraped.
func (s *side) compareBatch(ctx context.Context, batch []compare.Series, found map[string]*metricOnSide) error {
	stored, err := queryLast(ctx, s.reader, s.Period, batch)
	if err != nil {
		return err
	}
	for _, series := range batch {
		metric, key, scraped := found[series.Metric()], series.Labels.Hash(), compare.SpanOf(series.Samples)
		metric.scraped = metric.scraped.Union(scraped)
		if stored[key] != nil {
			metric.isStored = true
			continue
		}
		metric.missingFor += scraped.Length()
		s.isMissing[key] = true
	}
	return nil
}

// scan visits the matching series, within the side's period, of the servers whose scrapes are stored there.
func (s *side) scan(ctx context.Context, visit func(compare.Series), matchers ...*labels.Matcher) error {
	for _, server := range s.current {
		if err := s.reader.Scan(ctx, server, s.Period, matchers, visit); err != nil {
			return err
		}
	}
	return nil
}

// leavesOut reports whether the data on this side of the gap shows that the series, its metric or its job is filtered
// out on purpose. The metric must have been surveyed.
func (s *side) leavesOut(a *compare.Absence) bool {
	metric := s.metricOf(a)
	if metric.isStored {
		return s.isPartlyFiltered(a) && s.isMissing[a.Series.Labels.Hash()]
	}
	return s.isLongEnough(metric.scraped.Length()) || s.isJobMissing[a.Series.Job()]
}

// isPartlyFiltered reports whether some series of a surveyed metric are stored on this side, and others are filtered
// out.
func (s *side) isPartlyFiltered(a *compare.Absence) bool {
	return s.metricOf(a).isStored && s.isLongEnough(s.metricOf(a).missingFor)
}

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
