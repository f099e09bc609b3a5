package wire

import (
	"iter"
	"math"

	"github.com/prometheus/prometheus/model/histogram"
)

// Layout describes the buckets of a sample or histogram.
type Layout struct {
	Time     int64
	IsStale  bool
	IsCustom bool      // it is a native histogram with custom buckets
	Bounds   []float64 // of the custom buckets; valid until the Request reads the next histogram
}

// Layouts iterates over the samples and histograms of series i, in the order of the body.
func (r *Request) Layouts(i int) iter.Seq[Layout] {
	return func(yield func(Layout) bool) {
		for f := r.fieldsOf(&r.Series[i]); f.next(); {
			if k := r.Protocol.seriesField(f.num); k.isSample() && !yield(r.layoutOf(&f, k)) {
				return
			}
		}
	}
}

func (r *Request) layoutOf(f *fields, k seriesField) Layout {
	l := Layout{Time: sampleTimeOf(f, r.Protocol, k), IsStale: math.Float64bits(sampleValueOf(f, k)) == staleMarker}
	if k == histogramField && hasCustomSchema(f) {
		r.scanner.histogram.read(f, r.Protocol)
		l.IsCustom = true
		l.Bounds = r.scanner.histogram.custom
	}
	return l
}

// HasCustomBuckets reports whether series i has a native histogram with custom buckets.
func (r *Request) HasCustomBuckets(i int) bool {
	s := &r.Series[i]
	if s.Counts.Histograms == 0 {
		return false
	}
	f := r.fieldsOf(s)
	for f.pos = max(f.pos, int(s.labelsEnd)); f.next(); {
		if r.Protocol.seriesField(f.num) == histogramField && hasCustomSchema(&f) {
			return true
		}
	}
	return false
}

func hasCustomSchema(f *fields) bool {
	const fieldSchema = 4
	schema := int32(0)
	for in := f.nested(); in.next(); {
		if in.num == fieldSchema {
			schema = int32(decodeZigzag(in.value & math.MaxUint32))
		}
	}
	return histogram.IsCustomBucketsSchema(schema)
}

// SeriesBytes returns series i as the body has it, with its tag and length. In 1.0 that is a request of its own.
func (r *Request) SeriesBytes(i int) []byte { return r.raw[r.Series[i].head:r.Series[i].end] }
