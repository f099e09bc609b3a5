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
func (w *Window) chooseSample(ctx context.Context) ([]compare.Series, error) {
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
func (w *Window) coverJob(ctx context.Context, c *cover, server int) error {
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
func (w *Window) steadiestTarget(server int, job string) (instance string, targets int) {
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
	c.uncovered[metric] = compare.Subtract(c.uncovered[metric], runsOf(series.Samples, series.Interval()+walkSecond))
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
