package harness

import (
	"fmt"
	"sort"
	"strings"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/test/history"
)

// Content types of the two remote-write protocols.
const (
	ContentV1 = "application/x-protobuf"
	ContentV2 = "application/x-protobuf;proto=io.prometheus.write.v2.Request"
)

// Label is a label of a series.
type Label = prompb.Label

// seriesText returns the text by which tests know a series: its labels, sorted by name.
func seriesText(labels []Label) string {
	sorted := append([]Label(nil), labels...)
	sort.Slice(sorted, func(i, j int) bool { return sorted[i].Name < sorted[j].Name })
	texts := make([]string, len(sorted))
	for i, l := range sorted {
		texts[i] = fmt.Sprintf("%s=%q", l.Name, l.Value)
	}
	return strings.Join(texts, ",")
}

// Point is one sample with the labels of its series, as a source sends it.
type Point struct {
	Labels []Label
	Time   int64
	Value  float64
	// Histogram is a native histogram with custom buckets. If it is set, Value is not used.
	Histogram *histogram.FloatHistogram
}

// NewPoint returns a sample with the present time and the value 1. The arguments are names and values of its labels in turn.
func NewPoint(labels ...string) Point {
	p := Point{Time: time.Now().UnixMilli(), Value: 1}
	for i := 0; i < len(labels); i += 2 {
		p.Labels = append(p.Labels, Label{Name: labels[i], Value: labels[i+1]})
	}
	return p
}

// Sample returns the point as a storage records it.
func (p Point) Sample() history.Sample {
	return history.Sample{Series: seriesText(p.Labels), Time: p.Time, Value: p.Value}
}

// EncodeV1 returns the body of a remote write 1.0 request, with one series for each point.
func EncodeV1(points []Point) []byte {
	req := prompb.WriteRequest{Timeseries: make([]prompb.TimeSeries, len(points))}
	for i, p := range points {
		s := &req.Timeseries[i]
		s.Labels = p.Labels
		if p.Histogram != nil {
			s.Histograms = []prompb.Histogram{prompb.FromFloatHistogram(p.Time, p.Histogram)}
		} else {
			s.Samples = []prompb.Sample{{Value: p.Value, Timestamp: p.Time}}
		}
	}
	return compress(req.Marshal())
}

// encodeV2 returns the body of a remote write 2.0 request, with one series for each point.
func encodeV2(points []Point) []byte {
	symbols := writev2.NewSymbolTable()
	req := writev2.Request{Timeseries: make([]writev2.TimeSeries, len(points))}
	for i, p := range points {
		s := &req.Timeseries[i]
		for _, l := range p.Labels {
			s.LabelsRefs = append(s.LabelsRefs, symbols.Symbolize(l.Name), symbols.Symbolize(l.Value))
		}
		if p.Histogram != nil {
			s.Histograms = []writev2.Histogram{writev2.FromFloatHistogram(0, p.Time, p.Histogram)}
		} else {
			s.Samples = []writev2.Sample{{Value: p.Value, Timestamp: p.Time}}
		}
	}
	req.Symbols = symbols.Symbols()
	return compress(req.Marshal())
}

func compress(raw []byte, err error) []byte {
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return snappy.Encode(nil, raw)
}

// decode returns the points of an uncompressed request body, or an error for anything that a strict storage refuses.
// Fake sources send no exemplars and no exponential histograms, so these are errors too.
func decode(protocol int, raw []byte) (points []Point, err error) {
	if protocol == 2 {
		points, err = decodeV2(raw)
	} else {
		points, err = decodeV1(raw)
	}
	for _, p := range points {
		if p.Histogram != nil && (!p.Histogram.UsesCustomBuckets() || p.Histogram.Validate() != nil) {
			return nil, fmt.Errorf("series %v has no valid custom buckets: %+v", p.Labels, *p.Histogram)
		}
	}
	return points, err
}

func decodeV1(raw []byte) (points []Point, err error) {
	var req prompb.WriteRequest
	if err := req.Unmarshal(raw); err != nil {
		return nil, err
	}
	if len(raw) > 0 && len(req.Metadata)+len(req.Timeseries) == 0 {
		return nil, fmt.Errorf("%d bytes without a field of remote write 1.0", len(raw))
	}
	for _, ts := range req.Timeseries {
		if len(ts.Exemplars) > 0 {
			return nil, fmt.Errorf("series %v has exemplars", ts.Labels)
		}
		for _, s := range ts.Samples {
			points = append(points, Point{Labels: ts.Labels, Time: s.Timestamp, Value: s.Value})
		}
		for _, h := range ts.Histograms {
			points = append(points, Point{Labels: ts.Labels, Time: h.Timestamp, Histogram: h.ToFloatHistogram()})
		}
	}
	return points, nil
}

func decodeV2(raw []byte) (points []Point, err error) {
	var req writev2.Request
	if err := req.Unmarshal(raw); err != nil {
		return nil, err
	}
	if err := checkSymbols(req.Symbols); err != nil {
		return nil, err
	}
	for _, ts := range req.Timeseries {
		labels, err := resolveLabels(req.Symbols, ts.LabelsRefs)
		if err != nil {
			return nil, err
		}
		if len(ts.Exemplars) > 0 {
			return nil, fmt.Errorf("series %v has exemplars", labels)
		}
		for _, s := range ts.Samples {
			points = append(points, Point{Labels: labels, Time: s.Timestamp, Value: s.Value})
		}
		for _, h := range ts.Histograms {
			points = append(points, Point{Labels: labels, Time: h.Timestamp, Histogram: h.ToFloatHistogram()})
		}
	}
	return points, nil
}

// checkSymbols checks the symbol table of a remote write 2.0 request as the specification demands: the first symbol is empty, and no symbol
// comes twice.
func checkSymbols(symbols []string) error {
	if len(symbols) == 0 || symbols[0] != "" {
		return fmt.Errorf("the first of %d symbols is not empty", len(symbols))
	}
	seen := make(map[string]bool, len(symbols))
	for _, s := range symbols {
		if seen[s] {
			return fmt.Errorf("symbol %q comes twice", s)
		}
		seen[s] = true
	}
	return nil
}

func resolveLabels(symbols []string, refs []uint32) ([]Label, error) {
	if len(refs)%2 != 0 {
		return nil, fmt.Errorf("odd number of label references %v", refs)
	}
	labels := make([]Label, 0, len(refs)/2)
	for i := 0; i < len(refs); i += 2 {
		if int(refs[i]) >= len(symbols) || int(refs[i+1]) >= len(symbols) {
			return nil, fmt.Errorf("references %v beyond %d symbols", refs, len(symbols))
		}
		l := Label{Name: symbols[refs[i]], Value: symbols[refs[i+1]]}
		if n := len(labels); n > 0 && labels[n-1].Name >= l.Name {
			return nil, fmt.Errorf("labels are not sorted: %q before %q", labels[n-1].Name, l.Name)
		}
		labels = append(labels, l)
	}
	return labels, nil
}
