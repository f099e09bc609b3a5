package wire

import (
	"encoding/binary"
	"math"

	"github.com/prometheus/prometheus/model/histogram"
)

// nativeHistogram holds the fields of one histogram while they are checked.
type nativeHistogram struct {
	float              bool // it is a float histogram: the last count in the message was a float
	count, zero        uint64
	countFloat         float64
	zeroFloat          float64
	sum                float64
	schema             int32
	zeroThreshold      float64
	negative, positive buckets
	custom             []float64
	time               int64
}

// buckets holds the positive or the negative buckets of a histogram: deltas for an integer histogram, counts for a float histogram.
type buckets struct {
	spans  []histogram.Span
	deltas []int64
	counts []float64
}

func (s *buckets) reset() { s.spans, s.deltas, s.counts = s.spans[:0], s.deltas[:0], s.counts[:0] }

// readHistogram counts a histogram, and rejects its series if the histogram is invalid.
func (s *scanner) readHistogram(series *Series, f *fields) {
	h, size := &s.histogram, f.end-f.start
	switch {
	case s.trusted || size > s.rawMax:
		h.time = sampleTimeOf(f, s.r.Protocol, histogramField)
	default:
		f.stopOnError(s.reserveReadMemory(8 * size)) // a bucket of one byte in the body takes eight bytes of memory
		if f.err == nil {
			h.read(f, s.r.Protocol)
			series.stale = series.stale || math.Float64bits(h.sum) == staleMarker
		}
	}
	series.Counts.noteTime(h.time)
	series.Counts.Histograms++
	switch {
	case s.trusted || f.err != nil:
	case size > s.rawMax:
		s.rejectSeries(series, ReasonSampleTooLong, "histogram at %d ms takes %d bytes, an entry has room for %d", h.time, size, s.rawMax)
	default:
		if err := h.validate(); err != nil {
			s.rejectSeries(series, ReasonBadHistogram, "histogram at %d ms: %v", h.time, err)
		}
	}
}

// read reads a histogram and stores the fields that validate needs. Both protocols have the same message, but only 2.0 has field 17, the
// start timestamp.
func (h *nativeHistogram) read(field *fields, p Protocol) {
	h.negative.reset()
	h.positive.reset()
	*h = nativeHistogram{negative: h.negative, positive: h.positive, custom: h.custom[:0]}
	f := field.nested()
	for f.next() {
		switch f.num {
		case 1:
			h.float, h.count, h.countFloat = false, f.number("a histogram's count"), 0
		case 2:
			h.float, h.count, h.countFloat = true, 0, f.double("a histogram's float count")
		case 3:
			h.sum = f.double("a histogram's sum")
		case 4:
			h.schema = int32(decodeZigzag(f.number("a histogram's schema") & math.MaxUint32))
		case 5:
			h.zeroThreshold = f.double("a histogram's zero threshold")
		case 6:
			h.zero, h.zeroFloat = f.number("a histogram's zero count"), 0
		case 7:
			h.zero, h.zeroFloat = 0, f.double("a histogram's float zero count")
		case 8, 9, 10:
			h.negative.readField(&f, f.num-8)
		case 11, 12, 13:
			h.positive.readField(&f, f.num-11)
		case 14:
			f.hasType(typeVarint, "a histogram's reset hint")
		case 15:
			h.time = int64(f.number("a histogram's timestamp"))
		case 16:
			h.custom = appendDoubles(h.custom, &f, "a histogram's custom values")
		case 17:
			_ = p == V1 || f.hasType(typeVarint, "a histogram's start timestamp")
		}
	}
	field.stopOnError(f.err)
}

// readField reads one field of the buckets. The parameter which is 0 for spans, 1 for deltas and 2 for counts.
func (s *buckets) readField(f *fields, which int32) {
	switch which {
	case 0:
		if f.hasType(typeBytes, "a bucket span") {
			s.spans = append(s.spans, readBucketSpan(f))
		}
	case 1:
		s.deltas = appendDeltas(s.deltas, f)
	default:
		s.counts = appendDoubles(s.counts, f, "bucket counts")
	}
}

func readBucketSpan(f *fields) (s histogram.Span) {
	in := f.nested()
	for in.next() {
		switch in.num {
		case 1:
			s.Offset = int32(decodeZigzag(in.number("a span's offset") & math.MaxUint32))
		case 2:
			s.Length = uint32(in.number("a span's length"))
		}
	}
	f.stopOnError(in.err)
	return s
}

func decodeZigzag(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }

// appendDeltas appends the bucket deltas in a field to dst. A histogram has its deltas packed into one field, or one in each field.
func appendDeltas(dst []int64, f *fields) []int64 {
	if f.typ != typeVarint && !f.hasType(typeBytes, "bucket deltas") {
		return dst
	}
	b := f.b[:f.end]
	for p := f.start; p < len(b); {
		if b[p] < 0x80 { // most deltas are small and take one byte
			dst, p = append(dst, decodeZigzag(uint64(b[p]))), p+1
			continue
		}
		v, next := varintLong(b, p)
		if next < 0 {
			f.stopWithDamage(p, expectedWithin, varintErrorText(next))
			return dst
		}
		dst, p = append(dst, decodeZigzag(v)), next
	}
	return dst
}

// appendDoubles appends the floating point numbers in a field to dst. A message has them packed into one field, or one in each field.
func appendDoubles(dst []float64, f *fields, what string) []float64 {
	if f.typ != typeFixed64 && !f.hasType(typeBytes, what) {
		return dst
	}
	if (f.end-f.start)%8 != 0 {
		f.stopWithDamage(f.start, expectedWithin, varintErrorText(cutShort))
		return dst
	}
	for p := f.start; p < f.end; p += 8 {
		dst = append(dst, math.Float64frombits(binary.LittleEndian.Uint64(f.b[p:])))
	}
	return dst
}

// validate checks a histogram by the rules of Prometheus. Schemas that are reserved for later are checked as exponential schemas. Unknown
// schemas are not checked, because only the receiver knows them.
func (h *nativeHistogram) validate() error {
	switch {
	case !histogram.IsKnownSchema(h.schema):
		return nil
	case h.float:
		return new(h.asFloat()).Validate()
	}
	return new(h.asInteger()).Validate()
}

// shape returns the schema by which the histogram is checked, and its custom bounds, or nil.
func (h *nativeHistogram) shape() (schema int32, custom []float64) {
	if histogram.IsCustomBucketsSchema(h.schema) {
		schema = h.schema
	}
	if len(h.custom) > 0 {
		custom = h.custom
	}
	return schema, custom
}

func (h *nativeHistogram) asFloat() histogram.FloatHistogram {
	schema, custom := h.shape()
	return histogram.FloatHistogram{
		Schema: schema, ZeroThreshold: h.zeroThreshold, ZeroCount: h.zeroFloat, Count: h.countFloat, Sum: h.sum, CustomValues: custom,
		PositiveSpans: h.positive.spans, NegativeSpans: h.negative.spans, PositiveBuckets: h.positive.counts, NegativeBuckets: h.negative.counts,
	}
}

func (h *nativeHistogram) asInteger() histogram.Histogram {
	schema, custom := h.shape()
	return histogram.Histogram{
		Schema: schema, ZeroThreshold: h.zeroThreshold, ZeroCount: h.zero, Count: h.count, Sum: h.sum, CustomValues: custom,
		PositiveSpans: h.positive.spans, NegativeSpans: h.negative.spans, PositiveBuckets: h.positive.deltas, NegativeBuckets: h.negative.deltas,
	}
}
