package wire

import (
	"math"
	"strings"
)

// Field numbers in the messages of remote write.
const (
	requestSeriesV1 = 1
	requestMetadata = 3 // metadata of a 1.0 request
	requestSymbols  = 4 // symbols of a 2.0 request
	requestSeriesV2 = 5
	fieldLabels     = 1 // of a series or exemplar: its labels in 1.0, its label references in 2.0
	fieldSamples    = 2
	exemplarsV1     = 3
	histogramsV1    = 4
	histogramsV2    = 3
	exemplarsV2     = 4
	fieldMetadataV2 = 5

	fieldStartTimestamp = 17 // of a histogram in 2.0
)

// seriesField says what a field of a series holds.
type seriesField uint8

const (
	unknownField seriesField = iota
	labelField
	sampleField
	histogramField
	exemplarField
	metadataField // metadata of a series, only in 2.0
)

var seriesFields = [...][6]seriesField{
	V1: {fieldLabels: labelField, fieldSamples: sampleField, exemplarsV1: exemplarField, histogramsV1: histogramField},
	V2: {fieldLabels: labelField, fieldSamples: sampleField, histogramsV2: histogramField, exemplarsV2: exemplarField, fieldMetadataV2: metadataField},
}

func (p Protocol) seriesField(num int32) seriesField {
	if num < 6 {
		return seriesFields[p][num]
	}
	return unknownField
}

func (k seriesField) isSample() bool { return k == sampleField || k == histogramField }

// readSample checks the sample in the current field and returns its value and time.
func readSample(f *fields, p Protocol) (valueBits uint64, t int64) {
	if valueBits, t, end := readUsualSample(f.b, f.head); end > 0 {
		return valueBits, t
	}
	in := f.nested()
	for in.next() {
		switch {
		case in.num == 1:
			valueBits = math.Float64bits(in.double("a sample's value"))
		case in.num == 2:
			t = int64(in.number("a sample's timestamp"))
		case in.num == 3 && p == V2:
			in.number("a sample's start timestamp")
		}
	}
	f.stopOnError(in.err)
	return valueBits, t
}

// sampleTimeOf returns the time of a sample or histogram that was checked before.
func sampleTimeOf(f *fields, p Protocol, k seriesField) (t int64) {
	if k == sampleField {
		_, t = readSample(f, p)
		return t
	}
	in := f.nested()
	for in.next() {
		if in.num == 15 {
			t = int64(in.number("a histogram's timestamp"))
		}
	}
	return t
}

// staleMarker is the NaN with which Prometheus ends a series: as the value of a sample, or as the sum of a histogram.
const staleMarker = 0x7ff0000000000002

// SampleKind says what a sample tells about its scrape.
type SampleKind uint8

// The kinds of samples.
const (
	Scraped     SampleKind = iota // an ordinary sample or histogram
	TargetDown                    // the metric `up` with the value 0
	StaleMarker                   // the end of a series
)

// Sample is the time and kind of a sample or histogram.
type Sample struct {
	Time int64 // Unix milliseconds
	Kind SampleKind
}

// IsUp reports whether the series belongs to the metric `up`. Only Scan determines that; Index does not.
func (s *Series) IsUp() bool { return s.up }

// HasStaleMarker reports whether a sample or histogram of the series is a stale marker.
func (s *Series) HasStaleMarker() bool { return s.stale }

// Reading is a sample with its value. For a native histogram, the value is its count of observations.
type Reading struct {
	Sample
	Value float64
}

// AppendSamples appends the time and kind of each sample and histogram of series i to dst, in the order of the body. It
// omits those that DropUpTo or KeepOnly has dropped.
func (r *Request) AppendSamples(dst []Sample, i int) []Sample {
	var few [4]Reading
	for _, reading := range r.AppendReadings(few[:0], i) {
		dst = append(dst, reading.Sample)
	}
	return dst
}

// AppendReadings appends the samples and histograms of series i to dst, each with its time, kind and value. Like Parts,
// it omits those that DropUpTo or KeepOnly has dropped.
func (r *Request) AppendReadings(dst []Reading, i int) []Reading {
	s, c := &r.Series[i], r.cutoffOf(i)
	if s.Counts.Floats == 1 && s.Counts.Histograms == 0 && !s.up && !s.stale && !c.drops { // nearly every series
		return append(dst, Reading{Sample{s.Counts.MinTime, Scraped}, math.Float64frombits(s.valueBits)})
	}
	f := r.fieldsOf(s)
	for f.pos = max(f.pos, int(s.labelsEnd)); f.next(); {
		k := r.Protocol.seriesField(f.num)
		if !k.isSample() {
			continue
		}
		next := Reading{Sample{Time: sampleTimeOf(&f, r.Protocol, k)}, sampleValueOf(&f, k)}
		switch {
		case r.isDropped(c, next.Time):
			continue
		case math.Float64bits(next.Value) == staleMarker:
			next.Kind = StaleMarker
		case k == histogramField:
			next.Value = histogramCountOf(&f)
		case s.up && next.Value == 0:
			next.Kind = TargetDown
		}
		dst = append(dst, next)
	}
	return dst
}

// histogramCountOf returns the number of observations of the native histogram in f, which must have been validated.
// Field 1 has it for an integer histogram, and field 2 for a float histogram.
func histogramCountOf(f *fields) (count float64) {
	for in := f.nested(); in.next(); {
		switch in.num {
		case 1:
			count = float64(in.number("a histogram's count"))
		case 2:
			count = in.double("a histogram's float count")
		}
	}
	return count
}

// KeepOnly makes Parts write only the samples of series i that have the given times, which must be ascending. If times
// is empty, the series is omitted. It sets a cutoff that drops all samples, with these times as exceptions. That
// overrides DropUpTo for this series, until the next call of DropUpTo.
func (r *Request) KeepOnly(i int, times []int64) {
	if len(r.cutoffs) == 0 {
		r.cutoffs = append(r.cutoffs, make([]cutoff, len(r.Series))...)
	}
	from := len(r.kept)
	r.kept = append(r.kept, times...)
	r.cutoffs[i] = cutoff{drops: true, upTo: math.MaxInt64, except: span{int32(from), int32(len(r.kept))}}
}

// sampleValueOf returns the value of a sample, or the sum of a histogram, that was checked before.
func sampleValueOf(f *fields, k seriesField) (value float64) {
	num := int32(1)
	if k == histogramField {
		num = 3
	}
	for in := f.nested(); in.next(); {
		if in.num == num {
			value = in.double("a sample's value")
		}
	}
	return value
}

// IsAlert reports whether a metric is one in which Prometheus records its own alerts.
func IsAlert(metric string) bool { return metric == "ALERTS" || metric == "ALERTS_FOR_STATE" }

// IsRule reports whether a metric has the name of a recording rule. Prometheus reserves the colon for these.
func IsRule(metric string) bool { return strings.Contains(metric, ":") }
