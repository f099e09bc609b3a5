package wire

import (
	"iter"
	"math"

	"github.com/prometheus/prometheus/model/histogram"
)

// Layout describes the buckets of a sample or histogram.
type Layout struct {
	Time     int64
	Start    int64 // the start timestamp of custom buckets in 2.0, or zero
	IsStale  bool
	IsCustom bool      // it is a native histogram with custom buckets
	Bounds   []float64 // of the custom buckets; valid until the Request reads the next histogram
	Field    []byte    // the sample as the body has it, with its tag and length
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
	l.Field = f.b[f.head:f.end]
	if k == histogramField && hasCustomSchema(f) {
		r.scanner.histogram.read(f, r.Protocol)
		l.IsCustom = true
		l.Bounds = r.scanner.histogram.custom
		for in := f.nested(); r.Protocol == V2 && in.next(); {
			if in.num == fieldStartTimestamp {
				l.Start = int64(in.value)
			}
		}
	}
	return l
}

// ClassicValues returns the values of the classic series of the histogram with custom buckets that Layouts has just
// yielded: one for each bound, and then +Inf, _count and _sum. It uses the memory of dst.
func (r *Request) ClassicValues(dst []float64) ([]float64, error) {
	var count, sum float64
	var err error
	if h := &r.scanner.histogram; h.float {
		dst, count, sum, err = histogram.ClassicBucketCounts(new(h.asFloat()), dst)
	} else {
		dst, count, sum, err = histogram.ClassicBucketCounts(new(h.asInteger()), dst)
	}
	return append(dst, count, sum), err
}

// Exemplar is an exemplar of a series.
type Exemplar struct {
	Time  int64
	Value float64
	Field []byte // as the body has it, with its tag and length
}

// Exemplars iterates over the exemplars of series i.
func (r *Request) Exemplars(i int) iter.Seq[Exemplar] {
	const fieldValue, fieldTime = 2, 3
	return func(yield func(Exemplar) bool) {
		s := &r.Series[i]
		for f := r.fieldsOf(s); s.Counts.Exemplars > 0 && f.next(); {
			if r.Protocol.seriesField(f.num) != exemplarField {
				continue
			}
			e := Exemplar{Field: f.b[f.head:f.end]}
			for in := f.nested(); in.next(); {
				switch in.num {
				case fieldValue:
					e.Value = in.double("an exemplar's value")
				case fieldTime:
					e.Time = int64(in.number("an exemplar's timestamp"))
				}
			}
			if !yield(e) {
				return
			}
		}
	}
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
