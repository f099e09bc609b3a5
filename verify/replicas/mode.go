package replicas

import (
	"slices"
	"strings"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/verify/fetch"
)

// modeEffect is what the mode of a server's entry does to a series.
type modeEffect int

const (
	modeSends modeEffect = iota
	modeDrops
	// modeMayDrop means that the server's API does not show enough. It has no start timestamps, and no types of
	// rules, of pushed series or of targets that are gone.
	modeMayDrop
)

// scrapeMetrics are the gauges that Prometheus adds to each scrape. Its metadata API does not list them.
var scrapeMetrics = []string{
	"up", "scrape_duration_seconds", "scrape_samples_scraped", "scrape_samples_post_metric_relabeling",
	"scrape_series_added", "scrape_timeout_seconds", "scrape_sample_limit", "scrape_body_size_bytes",
}

// effectOfMode follows Prometheus 3.17. Both stateless modes drop classic histograms and series without a type, and
// stateless-st also drops cumulative samples without a start timestamp. metric is the name in the server's database,
// and typeLabel is the value of __type__ after the entry's rules.
func (s *Server) effectOfMode(metric string, typeLabel model.MetricType) modeEffect {
	if !s.entry.IsStateless() {
		return modeSends
	}
	families := s.Types.FamiliesOf(metric)
	switch {
	case typeLabel != "" && typeLabel != model.MetricTypeUnknown && !s.Types.IgnoresLabel:
		families = slices.DeleteFunc(families, func(f fetch.Family) bool { return f.Type != typeLabel })
		if len(families) == 0 && !isHistogram(typeLabel) {
			families = []fetch.Family{{Name: metric, Type: typeLabel}}
		}
	case s.Types.IgnoresMetadata, metric == "ALERTS", metric == "ALERTS_FOR_STATE":
		return modeDrops
	case slices.Contains(scrapeMetrics, metric):
		return modeSends
	}
	if len(families) == 0 {
		return modeMayDrop
	}
	effect := s.effectOnFamily(metric, families[0])
	if slices.ContainsFunc(families[1:], func(f fetch.Family) bool { return s.effectOnFamily(metric, f) != effect }) {
		return modeMayDrop
	}
	return effect
}

// effectOnFamily returns the effect of a stateless mode on a metric of a known family.
func (s *Server) effectOnFamily(metric string, f fetch.Family) modeEffect {
	isClassicHistogram := isHistogram(f.Type) && metric != f.Name
	if isClassicHistogram || f.Type == model.MetricTypeUnknown {
		return modeDrops
	}
	isSumOrCount := strings.HasSuffix(metric, "_sum") || strings.HasSuffix(metric, "_count")
	isCumulative := f.Type == model.MetricTypeCounter || f.Type == model.MetricTypeHistogram ||
		f.Type == model.MetricTypeSummary && isSumOrCount
	if isCumulative && s.entry.Mode == fetch.ModeStatelessST {
		return modeMayDrop
	}
	return modeSends
}

func isHistogram(t model.MetricType) bool {
	return t == model.MetricTypeHistogram || t == model.MetricTypeGaugeHistogram
}
