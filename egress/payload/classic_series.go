package payload

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// blockBytes is how much is converted before it is compressed. A request of classic series is about 20 times
	// larger uncompressed, so it never exists in that form.
	blockBytes = 256 << 10
	// knownBucketsMax and pooledBytesMax bound what a converter keeps for the next piece.
	knownBucketsMax, pooledBytesMax = 1 << 12, 8 << 20
	// The most that a float sample, and the tag and length of a series, add to a 1.0 body.
	sampleBytesMax, seriesBytesMax = 22, 6
	// In 2.0 they may also have a start timestamp and metadata. The labels, written out, bound their references.
	startBytesMax, metadataBytesMax = 11, 25
)

// converter replaces histograms with custom buckets by classic series, as Prometheus' convert_nhcb_to_classic does. A
// stale marker, a sample of another type and a change of bounds each end the classic series that are no longer
// continued. What is not converted stays in a series with the native labels.
type converter struct {
	layouts *layouts
	receipt Receipt

	body       wire.Request
	raw        []byte
	buckets    map[uint64]*classicSeries // by the bits of their bound
	count, sum classicSeries
	native     classicSeries // what is not converted
	ended      map[ending]bool

	used   []*classicSeries // for one series of the body
	writer wire.ClassicWriter

	values            []float64
	block, compressed []byte
}

// classicSeries collects one of the series that are sent for a series of the body.
type classicSeries struct {
	suffix, le string
	isUsed     bool
	samples    []wire.Float
	fields     []byte // encoded exemplars, and samples that are not converted
	unchanged  uint64 // the number of samples in fields
}

// ending identifies a change of a histogram whose classic series the body has ended.
type ending struct {
	series uint64
	from   int64
}

var staleMarker = math.Float64frombits(value.StaleNaN)

var converters = sync.Pool{New: func() any {
	return &converter{
		buckets: map[uint64]*classicSeries{}, count: classicSeries{suffix: "_count"}, sum: classicSeries{suffix: "_sum"},
	}
}}

// newConverter returns a converter for a group's pieces. With a receipt, it leaves out what the destination has in the
// other form.
func newConverter(l *layouts, receipt Receipt) *converter {
	c := converters.Get().(*converter)
	c.layouts, c.receipt = l, receipt
	return c
}

func (c *converter) release() {
	c.layouts, c.receipt, c.ended = nil, nil, nil
	c.writer.Reset(nil)
	if len(c.buckets) <= knownBucketsMax && cap(c.raw)+cap(c.block) <= pooledBytesMax {
		converters.Put(c)
	}
}

func (c *converter) read(body []byte, p wire.Protocol) (err error) {
	if c.raw, err = wire.Decompress(c.raw, body, decodedMax); err != nil {
		return err
	}
	c.writer.Reset(&c.body)
	return scanBody(&c.body, c.raw, p)
}

// measure returns the size of a Snappy body after the conversion, without computing any value. It appends the hashes of
// the classic series unless hashes is nil.
func (c *converter) measure(body []byte, p wire.Protocol, hashes *[]uint64) (size classicSize, _ error) {
	if err := c.read(body, p); err != nil {
		return size, err
	}
	size.decoded = len(c.raw)
	perSample, perSeries := sampleBytesMax, seriesBytesMax
	if p == wire.V2 {
		perSample, perSeries = perSample+startBytesMax, perSeries+metadataBytesMax
	}
	for i := range c.body.Series {
		h, isConverted := c.historyOf(i)
		if !isConverted {
			size.samples += c.body.Series[i].Counts.Samples()
			continue
		}
		if err := c.expand(i, h, false); err != nil {
			return size, err
		}
		size.isConverted = true
		size.decoded -= c.body.Size(i)
		for _, s := range c.used {
			name := c.writer.LabelsV1(s.suffix, s.le)
			size.decoded += perSeries + len(name) + len(s.fields) + perSample*len(s.samples)
			size.samples += uint64(len(s.samples)) + s.unchanged
			if hashes != nil {
				*hashes = append(*hashes, xxh3.Hash(name))
			}
		}
	}
	return size, nil
}

// convert returns Snappy blocks that together are the converted body, and the number of samples in them.
func (c *converter) convert(body []byte, p wire.Protocol) (blocks [][]byte, samples uint64, _ error) {
	if err := c.read(body, p); err != nil {
		return nil, 0, err
	}
	c.block = c.block[:0]
	flush := func(from int) {
		if len(c.block) >= from {
			blocks = append(blocks, c.takeBlock())
		}
	}
	unchangedUpTo := 0 // the series before it are not in c.block until a later one changes
	for i := range c.body.Series {
		h, isConverted := c.historyOf(i)
		copies := c.receipt.add(c.layouts, &c.body, i, isConverted)
		if !isConverted && !copies.mayExist {
			samples += c.body.Series[i].Counts.Samples()
			continue
		}
		for ; unchangedUpTo < i; unchangedUpTo++ {
			c.block = c.body.AppendSeries(c.block, unchangedUpTo)
		}
		unchangedUpTo = i + 1
		if !isConverted {
			c.keepExcept(i, copies.of(convertedForm))
		} else if err := c.expand(i, h, true); err != nil {
			return nil, 0, fmt.Errorf("convert the custom buckets of %q: %w", c.body.MetricName(i), err)
		}
		for _, s := range c.used {
			if copies.mayExist && s != &c.native {
				c.removeCopies(s, copies)
			}
			samples += c.write(s)
			flush(blockBytes)
		}
	}
	if unchangedUpTo == 0 {
		return [][]byte{body}, samples, nil
	}
	for ; unchangedUpTo < len(c.body.Series); unchangedUpTo++ {
		c.block = c.body.AppendSeries(c.block, unchangedUpTo)
	}
	c.block = c.body.AppendOthers(c.block)
	flush(1)
	if c.block = c.writer.AppendSymbols(c.block); len(c.block) > 0 && len(blocks) > 0 {
		blocks = slices.Insert(blocks, 0, c.takeBlock())
	}
	return blocks, samples, nil
}

// removeCopies removes the samples that the destination has in the other form. In 2.0, exemplars need a sample, and a
// storage accepts its newest one again.
func (c *converter) removeCopies(s *classicSeries, copies copies) {
	other := classicHash(s.suffix, s.le)
	isCopy, needsSample := copies.of(other), c.body.Protocol == wire.V2 && len(s.fields) > 0
	s.samples = slices.DeleteFunc(s.samples, func(one wire.Float) bool {
		return isCopy(one.Time, value.IsStaleNaN(one.Value)) && (!needsSample || one.Time != copies.newestOf(other))
	})
}

// takeBlock returns the compressed block, and begins the next one.
func (c *converter) takeBlock() []byte {
	c.compressed = wire.Compress(c.compressed, c.block)
	c.block = c.block[:0]
	return slices.Clone(c.compressed)
}

// write appends a series to the block unless it is empty, and returns the number of its samples. In 2.0, a series with
// only exemplars counts as empty, because receivers refuse it.
func (c *converter) write(s *classicSeries) uint64 {
	samples := uint64(len(s.samples)) + s.unchanged
	if samples > 0 || len(s.fields) > 0 && c.body.Protocol == wire.V1 {
		c.block = c.writer.AppendSeries(c.block, s.suffix, s.le, s.samples, s.fields)
	}
	return samples
}

// historyOf returns the history of series i, and reports whether the series has or has had custom buckets.
func (c *converter) historyOf(i int) (h history, isConverted bool) {
	h = c.layouts.historyOf(&c.body, i)
	return h, len(h.changes) > 0 || c.body.HasCustomBuckets(i)
}

// begin forgets the series that were collected, and starts on series i of the body.
func (c *converter) begin(i int) {
	for _, s := range c.used {
		s.isUsed, s.samples, s.fields, s.unchanged = false, s.samples[:0], s.fields[:0], 0
	}
	c.used = c.used[:0]
	c.writer.Begin(i)
}

// keepExcept collects series i as it is, without the samples that are copies.
func (c *converter) keepExcept(i int, isCopy func(ms int64, isStale bool) bool) {
	c.begin(i)
	for l := range c.body.Layouts(i) {
		if !isCopy(l.Time, l.IsStale) {
			c.keep(l)
		}
	}
	for e := range c.body.Exemplars(i) {
		c.use(&c.native).fields = append(c.native.fields, e.Field...)
	}
}

func (c *converter) keep(l wire.Layout) {
	c.use(&c.native).fields = append(c.native.fields, l.Field...)
	c.native.unchanged++
}

// expand collects the series that are sent for series i. Their values are right only if withValues is set.
func (c *converter) expand(i int, h history, withValues bool) (err error) {
	c.begin(i)
	hasExemplars := c.body.Series[i].Counts.Exemplars > 0
	var newest change // of the histograms in the series
	for l := range c.body.Layouts(i) {
		before := h.before(l.Time)
		if !l.IsCustom {
			if before.isClassic && c.isFirstEnding(i, before) {
				c.add(wire.Float{Time: l.Time}, before.bounds, nil)
			}
			if !before.isClassic || !l.IsStale {
				c.keep(l)
			}
			continue
		}
		var values []float64
		if withValues {
			if c.values, err = c.body.ClassicValues(c.values); err != nil {
				return err
			}
			values = c.values
		}
		c.add(wire.Float{Time: l.Time, Start: l.Start}, l.Bounds, values)
		if before.isClassic && !slices.Equal(before.bounds, l.Bounds) && c.isFirstEnding(i, before) {
			c.endOthers(l.Time, before.bounds, l.Bounds)
		}
		if hasExemplars && !l.IsStale {
			newest = change{isClassic: true, bounds: slices.Clone(l.Bounds)}
		}
	}
	if c.body.Series[i].Counts.Floats > 0 { // a marker that came as a float may lie between two histograms
		for _, s := range c.used {
			slices.SortStableFunc(s.samples, func(a, b wire.Float) int { return cmp.Compare(a.Time, b.Time) })
		}
	}
	for e := range c.body.Exemplars(i) {
		s := c.placeOf(e, newest, h)
		s.fields = append(s.fields, e.Field...)
	}
	return nil
}

// isFirstEnding reports whether no earlier sample of the body has ended the classic series that series i has had since a
// change. Each further sample, of a few bytes, would otherwise become a marker for every bucket.
func (c *converter) isFirstEnding(i int, ended change) bool {
	key := ending{c.body.WrittenHash(i), ended.from}
	if c.ended[key] {
		return false
	}
	if c.ended == nil {
		c.ended = map[ending]bool{}
	}
	c.ended[key] = true
	return true
}

// add gives a sample with the times of one to each classic series of a histogram: a value of
// wire.Request.ClassicValues, or a stale marker if values is nil.
func (c *converter) add(one wire.Float, bounds, values []float64) {
	n := 0
	addNext := func(s *classicSeries) {
		one.Value = staleMarker
		if values != nil {
			one.Value = values[n]
		}
		s.samples = append(s.samples, one)
		n++
	}
	for _, bound := range bounds {
		addNext(c.bucket(bound))
	}
	addNext(c.bucket(math.Inf(1)))
	addNext(c.use(&c.count))
	addNext(c.use(&c.sum))
}

// endOthers ends the buckets that a histogram no longer has.
func (c *converter) endOthers(ms int64, before, now []float64) {
	for _, bound := range before {
		if _, continues := slices.BinarySearch(now, bound); !continues {
			s := c.bucket(bound)
			s.samples = append(s.samples, wire.Float{Time: ms, Value: staleMarker})
		}
	}
}

// placeOf returns the bucket that contains an exemplar's value. If the bounds are unknown, or the series has samples
// that are not converted, it returns the native series.
func (c *converter) placeOf(e wire.Exemplar, newest change, h history) *classicSeries {
	for _, layout := range [...]change{newest, h.before(math.MaxInt64), h.before(e.Time + 1)} {
		if !layout.isClassic || c.native.unchanged > 0 {
			continue
		}
		if n := slices.IndexFunc(layout.bounds, func(b float64) bool { return e.Value <= b }); n >= 0 {
			return c.bucket(layout.bounds[n])
		}
		return c.bucket(math.Inf(1))
	}
	return c.use(&c.native)
}

func (c *converter) bucket(bound float64) *classicSeries {
	key := math.Float64bits(bound + 0) // -0 becomes 0, which has the same le
	s := c.buckets[key]
	if s == nil {
		s = &classicSeries{suffix: "_bucket", le: labels.FormatOpenMetricsFloat(bound)}
		c.buckets[key] = s
	}
	return c.use(s)
}

func (c *converter) use(s *classicSeries) *classicSeries {
	if !s.isUsed {
		s.isUsed = true
		c.used = append(c.used, s)
	}
	return s
}
