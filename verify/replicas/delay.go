package replicas

import (
	"context"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// MeasureDelays finds the metrics whose timestamps consistently lag behind their scrapes. A database does not record
// when a sample was scraped, so only the newest samples reveal the lag. A metric gets the shortest delay that any
// server shows.
func (g *Group) MeasureDelays(ctx context.Context) error {
	least := map[compare.JobMetric]compare.Delay{}
	for server := range g.Servers {
		m := &delayMeter{group: g, server: server, least: least}
		if err := m.measure(ctx); err != nil {
			return err
		}
	}
	maps.DeleteFunc(least, func(_ compare.JobMetric, d compare.Delay) bool { return d.Max == 0 })
	for _, d := range least {
		g.Delay = max(g.Delay, d.Max)
	}
	g.delays = least
	return nil
}

// delayMeter measures the delays on one server.
type delayMeter struct {
	group  *Group
	server int
	least  map[compare.JobMetric]compare.Delay // of all servers: one that has restarted may lack a stale marker
}

// measure measures the delays of all jobs that the server has had in the hour before its last scrape, into m.least. It
// does nothing if the server has no successful scrape.
func (m *delayMeter) measure(ctx context.Context) error {
	s := m.group.Servers[m.server]
	if s.scrapedAt == 0 {
		return nil
	}
	jobs, err := s.LabelValues(ctx, model.JobLabel, m.since(s.scrapedAt-compare.DelayMax))
	if err != nil {
		return err
	}
	for _, job := range jobs {
		if err := m.measureJob(ctx, job); err != nil {
			return err
		}
	}
	return nil
}

// since returns the period from t to the time at which the group was located, which is the present for this run.
func (m *delayMeter) since(t int64) compare.Period {
	return compare.Period{From: t, To: m.group.LocatedAt + 1}
}

// measureJob measures the delay of each metric of a job, and keeps it in m.least if no other server has shown a shorter
// one. To read as little as possible, it tries the last scrape of one target, then the last scrape of all targets, then
// the last hour, each time only for the metrics that it has not found yet. It skips metrics that the server itself
// generates, that a rule drops, or that are known to have no delay.
func (m *delayMeter) measureJob(ctx context.Context, job string) error {
	s, ofJob := m.group.Servers[m.server], fetch.OneOf(model.JobLabel, job)
	last, hasUp := s.lastScrapes[job]
	if !hasUp { // honor_labels has kept the exporter's own job
		last.at = s.scrapedAt
	}
	if last.at == 0 {
		return nil
	}
	recent, lastHour := m.since(last.at-compare.ShardsApart), m.since(last.at-compare.DelayMax-compare.MarginMax)
	metrics, err := s.LabelValues(ctx, model.MetricNameLabel, lastHour, ofJob)
	if err != nil {
		return err
	}
	metrics = slices.DeleteFunc(metrics, func(metric string) bool {
		d, isKnown := m.least[compare.JobMetric{Job: job, Metric: metric}]
		isOfServer := holes.Metric{Name: metric}.Traits().Has(holes.Up | holes.Report | holes.Rule | holes.Alert)
		return isKnown && d.Max == 0 || isOfServer || s.DropsAll(job, metric)
	})
	for _, probe := range []struct {
		period  compare.Period
		targets *labels.Matcher
	}{{recent, fetch.OneOf(model.InstanceLabel, last.instance)}, {recent, ofJob}, {lastHour, ofJob}} {
		newest, err := m.readNewest(ctx, probe.period, metrics, ofJob, probe.targets)
		if err != nil {
			return err
		}
		for _, series := range newest {
			d := delayOf(series, last.at, hasUp)
			if known, isKnown := m.least[series.JobMetric()]; !isKnown || d.Max < known.Max {
				m.least[series.JobMetric()] = d
			}
		}
		metrics = slices.DeleteFunc(metrics, func(metric string) bool { return newest[metric] != nil })
	}
	return nil
}

// readNewest returns the series with the newest sample for each of the metrics.
func (m *delayMeter) readNewest(
	ctx context.Context, p compare.Period, metrics []string, matchers ...*labels.Matcher,
) (map[string]*compare.Series, error) {
	newest := map[string]*compare.Series{}
	if len(metrics) == 0 {
		return newest, nil
	}
	matchers = append(matchers, fetch.OneOf(model.MetricNameLabel, metrics...))
	return newest, m.group.Scan(ctx, m.server, p, matchers, func(s compare.Series) {
		if known := newest[s.Metric()]; known == nil || compare.SpanOf(s.Samples).To > compare.SpanOf(known.Samples).To {
			newest[s.Metric()] = &s
		}
	})
}

// delayOf returns the delay of a series, given the time of its job's last scrape. It is zero unless the newest sample
// is clearly older than that scrape, and the series shows no sign of having ended. hasUp is false if the job has no
// `up`, and scrapedAt is then the last scrape of any job.
func delayOf(s *compare.Series, scrapedAt int64, hasUp bool) compare.Delay {
	const steadyMin = 3 // samples
	newest := s.Samples[len(s.Samples)-1].T
	age := scrapedAt - newest
	switch {
	case age <= compare.ShardsApart, age > compare.DelayMax+minute, len(s.Samples) < steadyMin:
		return compare.Delay{}
	case compare.SpanOf(s.NaNs).To > newest: // it has ended, or has no value at present
		return compare.Delay{}
	case !hasUp && age <= s.Interval()+compare.ShardsApart: // it may just be written rarely
		return compare.Delay{}
	}
	// The newest sample may have arrived up to an interval ago. Rounding lets the metrics of an exporter
	// share their queries.
	const step = 5000
	return compare.Delay{Min: max(age-s.Interval(), 0) / step * step, Max: (age/step + 1) * step}
}
