package verify

import (
	"context"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/replicas"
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

// isSmall reports whether the site is so small that a run over a period can check all its series. It estimates the
// samples of p at one per series every 15 seconds, and counts at most a day.
func (w *window) isSmall(p compare.Period) bool {
	series := 0
	for _, size := range w.sample.sizes {
		series += size.series()
	}
	const interval = 15 * second
	length := min(p.To-max(p.From, w.group.Oldest), 24*hour)
	return int64(series)*length/interval <= int64(slicesForAll*w.size.weight)
}

// checkOverview checks every `up` series of the window and the sample of the other series, and passes the results to
// use. A sampled series alone cannot always show whether samples are missing: they may come from a standby, or the
// series may be filtered out. For a limited number of such instances (doubts), it compares all series instead.
func (w *window) checkOverview(ctx context.Context, use useResult) error {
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
func (w *window) instancesBehindFilter(result compare.Result) map[string]bool {
	instances, room := map[string]bool{}, behindFilterMax
	for _, f := range result.Findings {
		isFiltered := f.Kind == compare.Absent || f.Kind == compare.LeftOut || f.Kind == compare.DroppedByMode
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

// sample holds the series that represent all others: enough series of each job and metric to cover a window.
type sample struct {
	series map[string][]compare.Series // by job, without samples
	sizes  map[string]jobSize
}

// jobSize is the size of a job as seen while choosing the sample. It is used only for estimates.
type jobSize struct {
	targets, metrics int
	perTarget        int // the series of one target
	others           int // the series of the metrics that this target lacks
}

// series estimates the number of a job's series: `up` and perTarget series for each target, plus the series of metrics
// that the sampled target does not have (others).
func (s jobSize) series() int { return s.targets*(1+s.perTarget) + s.others }

// chooseSample returns the sample for a window. It reuses the series of the previous window as long as they exist, so
// that a stable site is searched only once.
func (w *window) chooseSample(ctx context.Context) ([]compare.Series, error) {
	jobs, err := w.group.LabelValues(ctx, model.JobLabel, w.Period)
	if err != nil {
		return nil, err
	}
	var all []compare.Series
	for _, job := range append(jobs, "") {
		c := &cover{job: job, size: w.sample.sizes[job], isChosen: map[uint64]bool{}}
		for server := range w.group.Servers { // each may have metrics or times that the others lack
			if err := w.coverJob(ctx, c, server); err != nil {
				return nil, err
			}
		}
		w.sample.series[job], w.sample.sizes[job] = c.chosen, c.size
		all = append(all, c.chosen...)
	}
	return all, nil
}

// cover chooses the series of one job.
type cover struct {
	job       string
	size      jobSize
	chosen    []compare.Series
	isChosen  map[uint64]bool
	uncovered map[string][]compare.Period // by metric, on the server that is being read
}

// coverJob chooses series of a job on one server until each metric is covered at all times, or no series are left. It
// reads the series already chosen, then one target, then all targets. The series go into c.chosen. On the way it
// updates c.size, from which the job's total number of series is estimated.
func (w *window) coverJob(ctx context.Context, c *cover, server int) error {
	s, ofJob := w.group.Servers[server], fetch.OneOf(model.JobLabel, c.job)
	metrics, err := s.LabelValues(ctx, model.MetricNameLabel, w.Period, ofJob)
	if err != nil {
		return err
	}
	steadiest, targets := w.steadiestTarget(server, c.job)
	c.uncovered = map[string][]compare.Period{}
	for _, metric := range metrics {
		if metric != "up" && !s.DropsAll(c.job, metric) {
			c.uncovered[metric] = []compare.Period{w.Period}
		}
	}
	c.size.targets, c.size.metrics = max(c.size.targets, targets), max(c.size.metrics, len(c.uncovered))
	if known := slices.Concat(c.chosen, w.sample.series[c.job]); len(known) > 0 {
		if _, err := c.read(ctx, s, s.NewReadOf(w.Period, known)); err != nil {
			return err
		}
	}
	if targets > 0 {
		seen, err := c.readUncovered(ctx, s, ofJob, fetch.OneOf(model.InstanceLabel, steadiest))
		if err != nil {
			return err
		}
		c.size.perTarget = max(c.size.perTarget, seen)
	}
	seen, err := c.readUncovered(ctx, s, ofJob)
	c.size.others = max(c.size.others, seen)
	return err
}

// steadiestTarget returns the instance of a job that a server has reached most often, and the number of
// the job's targets.
func (w *window) steadiestTarget(server int, job string) (instance string, targets int) {
	most := -1.0
	for _, up := range w.Ups[server] {
		if up.Job() != job {
			continue
		}
		targets++
		reached := 0.0
		for _, scrape := range up.Samples {
			reached += scrape.V
		}
		if reached > most {
			most = reached
			instance = up.Instance()
		}
	}
	return instance, targets
}

// readUncovered reads the matching series of the metrics that are not yet fully covered, and adds those that cover more
// time to the sample. It returns how many series it has seen.
func (c *cover) readUncovered(ctx context.Context, s *replicas.Server, matchers ...*labels.Matcher) (int, error) {
	if len(c.uncovered) == 0 {
		return 0, nil
	}
	var span compare.Period
	for _, periods := range c.uncovered {
		span = span.Union(periods[0]).Union(periods[len(periods)-1])
	}
	ofMetrics := fetch.OneOf(model.MetricNameLabel, slices.Sorted(maps.Keys(c.uncovered))...)
	return c.read(ctx, s, s.NewRead(span, append(matchers, ofMetrics)...))
}

// read runs a read, and adds each series to the sample that covers more time of its metric. It holds one series at a
// time, and decodes only the series of uncovered metrics. It returns the number of series in the response, which serves
// to estimate the job's size.
func (c *cover) read(ctx context.Context, s *replicas.Server, read fetch.Read) (seen int, err error) {
	name := read.Name
	read.Name = func(set labels.Labels) (compare.Series, bool) {
		seen++
		if c.uncovered[set.Get(model.MetricNameLabel)] == nil {
			return compare.Series{}, false
		}
		return name(set)
	}
	read.Keep = func(series compare.Series) bool {
		c.offer(&series)
		return false
	}
	_, err = s.Read(ctx, read)
	return seen, err
}

// offer chooses a series if it has a sample at a time for which its metric is not yet covered. The times at which the
// series has samples then count as covered.
func (c *cover) offer(series *compare.Series) {
	metric := series.Metric()
	hasSample := func(p compare.Period) bool { return len(compare.Within(series.Samples, p)) > 0 }
	if !slices.ContainsFunc(c.uncovered[metric], hasSample) {
		return
	}
	c.uncovered[metric] = compare.Subtract(c.uncovered[metric], runsOf(series.Samples, series.Interval()+second))
	if len(c.uncovered[metric]) == 0 {
		delete(c.uncovered, metric)
	}
	if key := series.Own.Hash(); !c.isChosen[key] {
		c.isChosen[key] = true
		c.chosen = append(c.chosen, compare.Series{Own: series.Own})
	}
}

// runsOf returns the periods of consecutive samples, each widened by interval on both sides.
func runsOf(samples []compare.Sample, interval int64) (runs []compare.Period) {
	for _, s := range samples {
		if last := len(runs) - 1; last >= 0 && s.T-interval <= runs[last].To {
			runs[last].To = s.T + interval
		} else {
			runs = append(runs, compare.Period{From: s.T - interval, To: s.T + interval})
		}
	}
	return runs
}
