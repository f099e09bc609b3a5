// Package openmetrics converts remote-write bodies to OpenMetrics text, for `dead-letter export`.
package openmetrics

import (
	"bufio"
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/internal/wire"
)

// Reasons why a sample is not in the text.
const (
	leftOutHistogram = "OpenMetrics text has no native histograms"
	leftOutStale     = "OpenMetrics text has no staleness markers"
	leftOutLabels    = "the series has no name, a duplicate label, or labels that are not UTF-8"
	leftOutConflict  = "the series has another value at the same time"
)

var leftOutReasons = []string{leftOutHistogram, leftOutStale, leftOutLabels, leftOutConflict}

// Export collects the samples of remote-write bodies, and writes them in the order that an import needs.
type Export struct {
	series  map[seriesText][]prompb.Sample
	leftOut map[string]int // samples, by reason
}

// seriesText is a series in OpenMetrics text: name is the metric name, and whole is the series as it appears at the
// start of a line.
type seriesText struct{ name, whole string }

// New returns an empty Export.
func New() *Export {
	return &Export{series: map[seriesText][]prompb.Sample{}, leftOut: map[string]int{}}
}

// AddBody adds the samples of a compressed remote-write body.
func (e *Export) AddBody(protocol wire.Protocol, body []byte) error {
	raw, err := wire.Decompress(nil, body, api.LetterDecodedMax)
	if err != nil {
		return err
	}
	if protocol == wire.V2 {
		return e.addV2(raw)
	}
	var request prompb.WriteRequest
	if err := request.Unmarshal(raw); err != nil {
		return err
	}
	for _, s := range request.Timeseries {
		e.addSeries(s.Labels, s.Samples, len(s.Histograms))
	}
	return nil
}

// addV2 adds the samples of a decompressed remote write 2.0 request, whose labels are references to a table of symbols.
func (e *Export) addV2(raw []byte) error {
	var request writev2.Request
	if err := request.Unmarshal(raw); err != nil {
		return err
	}
	for _, s := range request.Timeseries {
		var labels []prompb.Label
		for pair := range slices.Chunk(s.LabelsRefs, 2) {
			if len(pair) < 2 || int(slices.Max(pair)) >= len(request.Symbols) {
				return fmt.Errorf("a label refers to the symbols %v of %d", pair, len(request.Symbols))
			}
			labels = append(labels, prompb.Label{Name: request.Symbols[pair[0]], Value: request.Symbols[pair[1]]})
		}
		samples := make([]prompb.Sample, len(s.Samples))
		for i, sample := range s.Samples {
			samples[i] = prompb.Sample{Timestamp: sample.Timestamp, Value: sample.Value}
		}
		e.addSeries(labels, samples, len(s.Histograms))
	}
	return nil
}

// addSeries collects the samples of a series, and counts in e.leftOut those that OpenMetrics text cannot represent.
func (e *Export) addSeries(labels []prompb.Label, samples []prompb.Sample, histograms int) {
	e.leftOut[leftOutHistogram] += histograms
	series, isValid := formatSeries(labels)
	for _, sample := range samples {
		switch {
		case !isValid:
			e.leftOut[leftOutLabels]++
		case value.IsStaleNaN(sample.Value): // written as NaN, it would become a sample
			e.leftOut[leftOutStale]++
		default:
			e.series[series] = append(e.series[series], sample)
		}
	}
}

var labelEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// formatSeries formats a series, for example up{job="a"}. Names outside the legacy character set are quoted, as in
// Prometheus 3. isValid is false if the series has no metric name, or a label that is unnamed, repeated or not UTF-8.
// It sorts labels in place.
func formatSeries(labels []prompb.Label) (series seriesText, isValid bool) {
	quote := func(s string) string { return `"` + labelEscapes.Replace(s) + `"` }
	slices.SortFunc(labels, func(a, b prompb.Label) int { return strings.Compare(a.Name, b.Name) })
	var parts []string
	for i, l := range labels {
		switch {
		case l.Name == "", i > 0 && l.Name == labels[i-1].Name, !utf8.ValidString(l.Name), !utf8.ValidString(l.Value):
			return series, false
		case l.Name == model.MetricNameLabel:
			series.name = l.Value
		case model.LegacyValidation.IsValidLabelName(l.Name):
			parts = append(parts, l.Name+"="+quote(l.Value))
		default:
			parts = append(parts, quote(l.Name)+"="+quote(l.Value))
		}
	}
	if model.LegacyValidation.IsValidMetricName(series.name) {
		series.whole = series.name
	} else {
		parts = slices.Insert(parts, 0, quote(series.name))
	}
	if len(parts) > 0 {
		series.whole += "{" + strings.Join(parts, ",") + "}"
	}
	return series, series.name != ""
}

// CountUnprintable returns the number of series whose labels could control a terminal.
func (e *Export) CountUnprintable() (count int) {
	for series := range e.series {
		if humanize.EscapeUnprintable(series.whole) != series.whole {
			count++
		}
	}
	return count
}

// EscapeLabels escapes unprintable characters. The output is then safe for a terminal, but no longer suitable for an
// import.
func (e *Export) EscapeLabels() {
	escaped := make(map[seriesText][]prompb.Sample, len(e.series))
	for series, samples := range e.series {
		series.whole = humanize.EscapeUnprintable(series.whole)
		escaped[series] = samples
	}
	e.series = escaped
}

// Write writes all series as OpenMetrics text, each with its samples in the order of time, and returns the number of
// samples. Of several samples with the same timestamp only the first is written, as when several destinations have
// refused it; one with a different value is counted in LeftOut. Errors are left to the Flush of out.
func (e *Export) Write(out *bufio.Writer) (written int) {
	byName := func(a, b seriesText) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.whole, b.whole)) }
	for _, series := range slices.SortedFunc(maps.Keys(e.series), byName) {
		samples := e.series[series]
		slices.SortStableFunc(samples, func(a, b prompb.Sample) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
		for i, s := range samples {
			if i == 0 || s.Timestamp != samples[i-1].Timestamp {
				fmt.Fprintln(out, series.whole, strconv.FormatFloat(s.Value, 'g', -1, 64), formatSeconds(s.Timestamp))
				written++
			} else if cmp.Compare(s.Value, samples[i-1].Value) != 0 {
				e.leftOut[leftOutConflict]++
			}
		}
	}
	fmt.Fprintln(out, "# EOF")
	return written
}

// LeftOut yields each reason for which samples are missing from the text, with their number. Call it after Write.
func (e *Export) LeftOut() iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		for _, reason := range leftOutReasons {
			if n := e.leftOut[reason]; n > 0 && !yield(reason, n) {
				return
			}
		}
	}
}

// formatSeconds formats milliseconds as seconds. Prometheus parses the seconds as a float, multiplies by 1000 and
// truncates. Where that would lose a millisecond, formatSeconds adds a tenth of a millisecond.
func formatSeconds(ms int64) string {
	seconds := strconv.FormatFloat(float64(ms)/1000, 'f', 3, 64)
	if read, err := strconv.ParseFloat(seconds, 64); err == nil && int64(read*1000) != ms {
		seconds += "1"
	}
	return seconds
}
