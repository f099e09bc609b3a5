package wire

import "math"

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

// IsUp says whether the series is one of the metric `up`. Scan finds that out, Index does not.
func (s *Series) IsUp() bool { return s.up }

// HasStaleMarker says whether a sample or histogram of the series is a stale marker.
func (s *Series) HasStaleMarker() bool { return s.stale }

// AppendSamples appends the samples and histograms of series i that Parts would write to dst, in the order of the body.
func (r *Request) AppendSamples(dst []Sample, i int) []Sample {
	s, c := &r.Series[i], r.cutoffOf(i)
	if s.Counts.Samples() == 1 && !s.up && !c.drops { // nearly every series
		if s.stale {
			return append(dst, Sample{s.Counts.MinTime, StaleMarker})
		}
		return append(dst, Sample{s.Counts.MinTime, Scraped})
	}
	for f := r.fieldsOf(s); f.next(); {
		k := r.Protocol.seriesField(f.num)
		if !k.isSample() {
			continue
		}
		sample := Sample{Time: sampleTimeOf(&f, r.Protocol, k)}
		switch value := sampleValueOf(&f, k); {
		case r.isDropped(c, sample.Time):
			continue
		case math.Float64bits(value) == staleMarker:
			sample.Kind = StaleMarker
		case s.up && k == sampleField && value == 0:
			sample.Kind = TargetDown
		}
		dst = append(dst, sample)
	}
	return dst
}

// KeepOnly makes Parts write series i with the samples at these times, which must be ascending, and with no others. It
// replaces what DropUpTo has said about the series, until the next call of DropUpTo. Without times the series is left
// out.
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

// isStaleSample says whether the float sample in the current field, which was checked before, is a stale marker.
func isStaleSample(f *fields) bool {
	// Encoders write the value first. The last two of its bytes rule out nearly every sample.
	if b := f.b[f.start:f.end]; len(b) > 8 && b[0] == 1<<3|typeFixed64 && (b[8] != 0x7f || b[7] != 0xf0) {
		return false
	}
	return math.Float64bits(sampleValueOf(f, sampleField)) == staleMarker
}

// IsAlert says whether a metric is one in which Prometheus records its own alerts.
func IsAlert(metric string) bool { return metric == "ALERTS" || metric == "ALERTS_FOR_STATE" }
