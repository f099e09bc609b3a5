package wire

import (
	"fmt"
	"strings"
)

// ToV1 converts a decoded 2.0 body into a decoded 1.0 body, in dst's memory. It leaves out start timestamps and unknown fields, which 1.0
// does not have, and series and exemplars that Scan rejects. The metadata of series becomes metadata of metric families, one entry for each
// family.
func ToV1(dst, rawV2 []byte) ([]byte, error) {
	m := mergers.Get().(*merger)
	defer m.release()
	r := &m.request
	if err := r.Scan(rawV2, V2, Labels{}); err != nil {
		return nil, err
	}
	return r.AsV1(dst), nil
}

// AsV1 is ToV1 for a 2.0 body that is already scanned.
func (r *Request) AsV1(dst []byte) []byte {
	c := converter{r: r, out: dst[:0], families: make(map[string]bool)}
	for i := range r.Series {
		if r.isWritten(i) {
			c.writeSeries(i)
		}
	}
	return c.out
}

// converter writes the series of a 2.0 body in the format of 1.0.
type converter struct {
	r        *Request
	out      []byte
	families map[string]bool // metric families whose metadata is already written
}

func (c *converter) writeSeries(i int) {
	r, dst, start := c.r, c.out, len(c.out)
	for _, l := range r.writer.sortedLabels(r, i) {
		dst = appendLabel(dst, l)
	}
	var m metadataV2
	f := r.fieldsOf(&r.Series[i])
	for f.next() {
		from := len(dst)
		switch V2.seriesField(f.num) {
		case sampleField:
			dst = frameField(appendFieldsBelow(dst, &f, 3), from, fieldSamples)
		case histogramField:
			dst = frameField(appendFieldsBelow(dst, &f, 17), from, histogramsV1)
		case exemplarField:
			if _, fault := r.scanner.checkExemplar(&f); fault != exemplarGood {
				continue
			}
			for refs := r.scanner.exemplar; len(refs) > 0; refs = refs[2:] {
				dst = appendLabel(dst, Label{r.symbolText(refs[0]), r.symbolText(refs[1])})
			}
			dst = frameField(appendFieldsBelow(dst, &f, 4), from, exemplarsV1)
		case metadataField:
			m.read(&f)
		}
	}
	c.out = frameField(dst, start, requestSeriesV1)
	c.writeFamilyMetadata(i, &m)
}

// appendFieldsBelow copies the fields of a message whose numbers are below limit: both protocols have these fields. It leaves out the label
// references of an exemplar, because the caller has written those labels.
func appendFieldsBelow(dst []byte, f *fields, limit int32) []byte {
	in := f.nested()
	for in.next() {
		if in.num < limit && !(in.num == fieldLabels && f.num == exemplarsV2) {
			dst = append(dst, in.b[in.head:in.end]...)
		}
	}
	return dst
}

// writeFamilyMetadata writes the metadata of the metric family of series i, unless it is already written. Both protocols have the same
// numbers for metric types.
func (c *converter) writeFamilyMetadata(i int, m *metadataV2) {
	help, unit := c.r.symbolText(m.help), c.r.symbolText(m.unit)
	if m.kind == 0 && help == "" && unit == "" {
		return
	}
	family := metricFamilyOf(c.r.MetricName(i), m.kind)
	if c.families[family] {
		return
	}
	c.families[family] = true
	from := len(c.out)
	c.out = appendText(appendNumber(c.out, 1, m.kind), 2, family)
	c.out = appendText(appendText(c.out, 4, help), 5, unit)
	c.out = frameField(c.out, from, requestMetadata)
}

// metricFamilyOf returns the name of a metric family: the name of its series without the suffix that the type adds, for example _bucket.
func metricFamilyOf(name string, kind uint64) string {
	const histogram, gaugeHistogram, summary = 3, 4, 5
	var suffixes []string
	switch kind {
	case histogram:
		suffixes = []string{"_bucket", "_count", "_sum"}
	case gaugeHistogram:
		suffixes = []string{"_bucket", "_gcount", "_gsum", "_count", "_sum"}
	case summary:
		suffixes = []string{"_count", "_sum"}
	}
	for _, s := range suffixes {
		if family, ok := strings.CutSuffix(name, s); ok && family != "" {
			return family
		}
	}
	return name
}

// ToV2 converts a decoded 1.0 body into a decoded 2.0 body, in dst's memory. It leaves out what 2.0 has no place for:
// the metadata of metric families, unknown fields, and exemplars whose series has no sample in the body. It also leaves
// out the series that Scan rejects.
//
// A series repeats its labels each time that its samples change between floats and histograms. The error wraps
// ErrTooLarge if the result would therefore exceed WrittenOutMax plus WrittenOutFactor times the size of rawV1.
func ToV2(dst, rawV1 []byte) ([]byte, error) {
	m := mergers.Get().(*merger)
	defer m.release()
	r := &m.request
	if err := r.Scan(rawV1, V1, Labels{}); err != nil {
		return nil, err
	}
	hasExemplars := r.Counts.Exemplars > 0
	w := &r.writer
	w.reset()
	most := WrittenOutMax + WrittenOutFactor*len(rawV1)
	for i := range r.Series {
		if r.isWritten(i) && !w.writeAsV2(r, i, most) {
			w.clearIndex()
			return nil, fmt.Errorf("%w: %d bytes take more than %d in remote write 2.0", ErrTooLarge, len(rawV1), most)
		}
	}
	dst = w.finishBody(dst, V2)
	w.clearIndex()
	if !hasExemplars {
		return dst, nil
	}
	if err := r.Scan(dst, V2, Labels{}); err != nil {
		return nil, err
	}
	defer w.clearIndex()
	return r.JoinExemplars(nil), nil
}

// writeAsV2 writes series i of a 1.0 body. A 2.0 series cannot have both floats and histograms, so a new series begins
// wherever the kind changes. The last one gets the exemplars. It returns false once the body has more than most bytes.
func (w *writer) writeAsV2(r *Request, i, most int) bool {
	s, from, kind := &r.Series[i], len(w.series), unknownField
	w.writeNewLabels(V2, w.sortedLabels(r, i))
	f := r.fieldsOf(s)
	for f.pos = max(f.pos, int(s.labelsEnd)); f.next(); {
		k := V1.seriesField(f.num)
		if !k.isSample() {
			continue
		}
		if kind != unknownField && k != kind {
			if w.endSeries(V2, from); w.bodyBytes() > most {
				return false
			}
			from = len(w.series)
			w.writeNewLabels(V2, w.sortedLabels(r, i))
		}
		kind = k
		start := len(w.series)
		if k == sampleField {
			w.series = frameField(appendFieldsBelow(w.series, &f, 3), start, fieldSamples)
		} else {
			w.series = frameField(appendHistogramOfV1(w.series, &f), start, histogramsV2)
		}
	}
	for f = r.fieldsOf(s); s.Counts.Exemplars > 0 && f.next(); {
		if f.num == exemplarsV1 && !r.scanner.isBadExemplar(s, &f) {
			w.writeExemplarAsV2(r, &f)
		}
	}
	w.endSeries(V2, from)
	return w.bodyBytes() <= most
}

// appendHistogramOfV1 copies the fields that a histogram has in both protocols.
func appendHistogramOfV1(dst []byte, f *fields) []byte {
	for in := f.nested(); in.next(); {
		if in.num < fieldStartTimestamp {
			dst = append(dst, in.b[in.head:in.end]...)
		}
	}
	return dst
}

func (w *writer) writeExemplarAsV2(r *Request, f *fields) {
	const fieldValue, fieldTimestamp = 2, 3
	from := len(w.series)
	w.refs = w.refs[:0]
	for in := f.nested(); in.next(); {
		switch in.num {
		case fieldLabels:
			l := locateLabel(&in)
			w.refs = append(w.refs, w.refOfText(r.textAt(l.name)), w.refOfText(r.textAt(l.value)))
		case fieldValue, fieldTimestamp:
			w.series = append(w.series, in.b[in.head:in.end]...)
		}
	}
	w.series = frameField(appendPackedRefs(w.series, w.refs), from, exemplarsV2)
}
