package wire

import (
	"encoding/binary"
	"math"

	"github.com/prometheus/common/model"
)

// ClassicWriter encodes the classic series of the histograms in a scanned body, in that body's protocol. In 2.0 it only
// adds symbols, so the other series and fields of the body can be copied as they are.
type ClassicWriter struct {
	r      *Request
	labels []Label // of the histogram, in order
	v1     classicLabels
	series []byte

	// These are only for 2.0.
	metadata []byte            // of the histogram
	index    map[string]uint32 // of the body's symbols and the added ones
	added    []string
	refs     []uint32
}

// Reset begins a body. r must not be scanned again while the writer is used.
func (w *ClassicWriter) Reset(r *Request) {
	w.r, w.index, w.added = r, nil, nil
}

// Begin begins series i of the body.
func (w *ClassicWriter) Begin(i int) {
	r := w.r
	w.labels = r.Labels(i, w.labels[:0])
	w.v1.reset(w.labels)
	w.metadata = w.metadata[:0]
	if r.Protocol == V1 {
		return
	}
	var m metadataV2
	for f := r.fieldsOf(&r.Series[i]); f.next(); {
		if f.num == fieldMetadataV2 {
			m.read(&f)
		}
	}
	w.metadata = appendNumber(appendNumber(appendNumber(w.metadata, 1, m.kind), 3, uint64(m.help)), 4, uint64(m.unit))
	if len(w.metadata) > 0 {
		w.metadata = frameField(w.metadata, 0, fieldMetadataV2)
	}
}

// LabelsV1 returns the labels of a classic series as 1.0 encodes them, and as WrittenHash hashes them in both protocols.
// le is empty unless the series is a bucket. The result is valid until the next call of any method.
func (w *ClassicWriter) LabelsV1(suffix, le string) []byte {
	w.series = w.v1.append(w.series[:0], suffix, le)
	return w.series
}

// Float is a sample of a classic series.
type Float struct {
	Time, Start int64
	Value       float64
}

// AppendSeries appends the series with a suffix to its name. fields are samples and exemplars as the body has them.
func (w *ClassicWriter) AppendSeries(dst []byte, suffix, le string, samples []Float, fields []byte) []byte {
	number := byte(requestSeriesV1)
	if w.r.Protocol == V1 {
		w.LabelsV1(suffix, le)
	} else {
		number, w.series = requestSeriesV2, appendPackedRefs(w.series[:0], w.refsOf(suffix, le))
	}
	for _, s := range samples {
		w.series = appendFloat(w.series, s)
	}
	w.series = append(append(w.series, fields...), w.metadata...)
	return append(appendTag(dst, number, len(w.series)), w.series...)
}

// refsOf returns the label references of a classic series.
func (w *ClassicWriter) refsOf(suffix, le string) []uint32 {
	w.refs = w.refs[:0]
	add := func(name, value string) { w.refs = append(w.refs, w.refOf(name), w.refOf(value)) }
	lacksLe := le != ""
	for _, l := range w.labels {
		if lacksLe && l.Name >= model.BucketLabel {
			add(model.BucketLabel, le)
			lacksLe = false
		}
		switch {
		case l.Name == metricName:
			add(l.Name, l.Value+suffix)
		case l.Name != model.BucketLabel || le == "":
			add(l.Name, l.Value)
		}
	}
	if lacksLe {
		add(model.BucketLabel, le)
	}
	return w.refs
}

func (w *ClassicWriter) refOf(text string) uint32 {
	if w.index == nil {
		w.index = make(map[string]uint32, len(w.r.symbols))
		for ref := range w.r.symbols {
			w.index[w.r.symbolText(uint32(ref))] = uint32(ref)
		}
	}
	ref, isKnown := w.index[text]
	if !isKnown {
		ref = uint32(len(w.r.symbols) + len(w.added))
		w.index[text], w.added = ref, append(w.added, text)
	}
	return ref
}

// AppendSymbols appends the symbols that must precede all series of the new body. A 1.0 body has none.
func (w *ClassicWriter) AppendSymbols(dst []byte) []byte {
	add := func(text string) { dst = append(appendTag(dst, requestSymbols, len(text)), text...) }
	for ref := range w.r.symbols {
		add(w.r.symbolText(uint32(ref)))
	}
	for _, text := range w.added {
		add(text)
	}
	return dst
}

// classicLabels writes the labels of the classic series of one histogram, in remote write 1.0. It encodes the labels
// that they share only once.
type classicLabels struct {
	metric                string
	shared                []byte // all labels but the name
	nameAt, leFrom, leEnd int    // the places of the name and of le in shared
	text                  []byte
}

// reset begins a histogram with these labels, which must be in order.
func (c *classicLabels) reset(labels []Label) {
	*c = classicLabels{shared: c.shared[:0], text: c.text}
	for _, l := range labels {
		if l.Name == metricName {
			c.metric, c.nameAt = l.Value, len(c.shared)
			continue
		}
		c.shared = appendLabel(c.shared, l)
		if l.Name < model.BucketLabel {
			c.leFrom = len(c.shared)
		}
		if l.Name <= model.BucketLabel {
			c.leEnd = len(c.shared)
		}
	}
}

// append appends the labels of the series with a suffix to its name. le is empty unless the series is a bucket.
func (c *classicLabels) append(dst []byte, suffix, le string) []byte {
	c.text = append(append(c.text[:0], c.metric...), suffix...)
	dst = appendLabel(append(dst, c.shared[:c.nameAt]...), Label{metricName, stringView(c.text)})
	if le == "" {
		return append(dst, c.shared[c.nameAt:]...)
	}
	dst = appendLabel(append(dst, c.shared[c.nameAt:max(c.nameAt, c.leFrom)]...), Label{model.BucketLabel, le})
	return append(dst, c.shared[max(c.nameAt, c.leEnd):]...)
}

// appendFloat appends a sample as a field of a series.
func appendFloat(dst []byte, s Float) []byte {
	dst = append(dst, fieldSamples<<3|typeBytes, 0)
	from := len(dst)
	if bits := math.Float64bits(s.Value); bits != 0 {
		dst = binary.LittleEndian.AppendUint64(append(dst, 1<<3|typeFixed64), bits)
	}
	dst = appendNumber(appendNumber(dst, 2, uint64(s.Time)), 3, uint64(s.Start))
	dst[from-1] = byte(len(dst) - from)
	return dst
}
