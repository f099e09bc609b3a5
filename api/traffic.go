package api

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/highlander-io/highlander/internal/humanize"
)

// Paths of two documents on the admin socket. On the web port they have the prefix /api.
const (
	TopPath                = "/v1/top"
	DestinationHistoryPath = "/v1/destination/history"
)

// TopProgressKey is the query parameter that requests fresh counts. Until they are ready, the response has only
// Top.Progress instead of waiting for them.
const TopProgressKey = "progress"

// TopLinesMax bounds each list of a Top.
const TopLinesMax = 1000

// Top says where the samples and bytes of the recent log come from. Each list has its largest lines first.
type Top struct {
	Seconds    float64 `json:"seconds"`     // the period that the figures are about
	AgeSeconds float64 `json:"age_seconds"` // how long ago it ended
	// Progress, from 0 to 1, is present instead of all figures while the log is being read.
	Progress *float64 `json:"progress,omitempty"`
	// Estimated is true if only a part of the period's entries was read, or if there are too many names to keep.
	Estimated bool      `json:"estimated"`
	Total     Traffic   `json:"total"`
	Selected  Traffic   `json:"selected"` // the part of Total that matches the filters, and that the lists are about
	Groups    []TopLine `json:"groups"`
	Jobs      []TopLine `json:"jobs"`
	Metrics   []TopLine `json:"metrics"`
	// SeriesAtLeast is true if the counts of series are lower bounds, because not all series were read or kept.
	SeriesAtLeast bool      `json:"series_at_least"`
	Label         *TopLabel `json:"label,omitempty"` // only for one metric
	// SeriesSampled is true if the counts of series are scaled up from a sample of them.
	SeriesSampled bool `json:"series_sampled"`
}

// TopLabel is the label of a metric that has the most values.
type TopLabel struct {
	Name    string `json:"name"`
	Values  int    `json:"values"`
	AtLeast bool   `json:"at_least"`
}

// ValuesText returns the number of values: at least 1,600.
func (l *TopLabel) ValuesText() string { return countText(l.Values, l.AtLeast) }

// What the lists of a Top can be sorted by.
const (
	SortByBytes     = "bytes"
	SortBySeries    = "series"
	SortByNewSeries = "new"
)

// CheckTopSort returns an error unless by is one of the SortBy constants.
func CheckTopSort(by string) error {
	if by != SortByBytes && by != SortBySeries && by != SortByNewSeries {
		return fmt.Errorf("expected %s, %s or %s, got %q", SortByBytes, SortBySeries, SortByNewSeries, by)
	}
	return nil
}

// NewSeriesText formats how many series of a line did not appear in the previous minute, or returns "unknown" if that
// minute could not be read.
func (t *Top) NewSeriesText(of Traffic) string {
	if of.NewSeries == nil {
		return "unknown"
	}
	return t.seriesCountText(*of.NewSeries)
}

// seriesCountText formats a number of series, with "at least" if it is a lower bound, or "about" if it is scaled up
// from a sample.
func (t *Top) seriesCountText(count int) string {
	if t.SeriesSampled && !t.SeriesAtLeast {
		return "about " + humanize.Number(count)
	}
	return countText(count, t.SeriesAtLeast)
}

func countText(count int, isLowerBound bool) string {
	if isLowerBound {
		return "at least " + humanize.Number(count)
	}
	return humanize.Number(count)
}

// Traffic is a part of what the log receives.
type Traffic struct {
	SamplesPerSecond float64 `json:"samples_per_second"`
	BytesPerSecond   float64 `json:"bytes_per_second"` // compressed, as the log stores them
	BytesShare       float64 `json:"bytes_share"`      // of all traffic, from 0 to 1
	Series           int     `json:"series"`           // distinct ones
	// NewSeries counts the series that did not appear in the previous minute. It is absent if that minute is not in the
	// log, or has too much data to read.
	NewSeries *int `json:"new_series,omitempty"`
}

// ShareText returns the share of the bytes: 12.5 %.
func (t Traffic) ShareText() string { return fmt.Sprintf("%.1f %%", 100*t.BytesShare) }

// TopLine is the traffic of one group, job or metric name.
type TopLine struct {
	Tenant string `json:"tenant,omitempty"` // of a group
	Name   string `json:"name"`             // empty for the series without a job
	Traffic
}

// Summary describes all traffic in a sentence.
func (t *Top) Summary() string {
	if t.Progress != nil {
		return fmt.Sprintf("Counting the series: %.0f %%.", *t.Progress*100)
	}
	if t.Total.SamplesPerSecond == 0 {
		return fmt.Sprintf("No samples were accepted in the last %s.", humanize.Seconds(t.Seconds))
	}
	how := ""
	if t.Estimated {
		how = ", estimated from a part of the log"
	}
	const worthMentioning = 15 // seconds
	if t.AgeSeconds >= worthMentioning {
		how += ". Counted " + humanize.Seconds(t.AgeSeconds) + " ago"
	}
	return fmt.Sprintf("%s samples/s and %s/s in the last %s%s.",
		humanize.Rate(t.Total.SamplesPerSecond), humanize.Size(int64(t.Total.BytesPerSecond)), humanize.Seconds(t.Seconds), how)
}

// LabelValue is a label with the value that a rule matches.
type LabelValue struct{ Label, Value string }

// DropRule returns the write_relabel_configs that drop the series with all these values.
func DropRule(match ...LabelValue) string {
	var labels, values []string
	for _, m := range match {
		labels, values = append(labels, m.Label), append(values, regexp.QuoteMeta(m.Value))
	}
	return fmt.Sprintf("write_relabel_configs:\n  - source_labels: [%s]\n    regex: %s\n    action: drop\n",
		strings.Join(labels, ", "), strconv.Quote(strings.Join(values, ";"))) // YAML has all of Go's escapes
}

// SeriesText formats the number of series of a line.
func (t *Top) SeriesText(of Traffic) string { return t.seriesCountText(of.Series) }
