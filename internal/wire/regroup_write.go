package wire

import (
	"bytes"

	"github.com/klauspost/compress/s2"
)

// regroupedWriter writes the slots of a Regrouper into bodies.
type regroupedWriter struct {
	writer
	g      *Regrouper
	limits PartLimits
	ratio  float64 // decoded bytes for each stored byte in the last body
	part   Regrouped
	items  itemReader
	skips  bool // the part is a run of skipped series
}

// isFull reports whether the body must end before the next series, which would take it beyond one of the limits. The
// compressed size is estimated from the compression ratio of the previous body.
func (w *regroupedWriter) isFull(next *slot, headBytes int) bool {
	const sampleBytes = 18
	decoded := w.bodyBytes() + headBytes + sampleBytes*int(next.samples)
	return w.part.Counts.Samples()+uint64(next.samples) > w.limits.Samples || decoded > w.limits.Decoded ||
		float64(decoded) > w.ratio*float64(w.limits.Stored)
}

// finish returns the part that is being written, which ends before series number to, and begins the next one. It
// compresses the part's body, and remembers the compression ratio to estimate the size of the next body. A part for
// series that need not be sent (w.skips) has no body.
func (w *regroupedWriter) finish(to int) Regrouped {
	part := w.part
	part.To, w.part = to, Regrouped{From: to}
	if !w.skips {
		w.whole = w.finishBody(w.whole, w.g.protocol)
		w.stored = s2.EncodeSnappyBetter(w.stored[:cap(w.stored)], w.whole) // a fifth fewer bytes than Compress
		part.Body, w.ratio = bytes.Clone(w.stored), float64(len(w.whole))/float64(len(w.stored))
	}
	return part
}

// writeSlot appends one collected series (at) to the body, and updates the body's counts. It writes head, the labels
// and metadata, and then all samples and exemplars in the order in which they were added. Most float samples are stored
// compactly (isPlain) and must be encoded again. For 2.0, strings become references to the body's symbols.
func (w *regroupedWriter) writeSlot(at *slot, head []byte) {
	if len(w.part.Hashes) == 0 {
		w.reset()
	}
	w.part.Hashes = append(w.part.Hashes, at.hash)
	p, c, start := w.g.protocol, &w.part.Counts, len(w.series)
	c.Series++
	if p == V1 {
		w.series = append(w.series, head...)
	} else {
		w.writeWithRefs(fields{b: head})
	}
	for w.items.open(&w.g.items, &at.items); len(w.items.rest) > 0; {
		if w.items.isPlain() {
			valueBits, ms := w.items.takePlain()
			w.series = appendPlainSample(w.series, valueBits, ms)
			c.noteTime(ms)
			c.Floats++
			continue
		}
		f := w.items.takeField()
		switch k := p.seriesField(f.num); k {
		case sampleField:
			c.noteTime(sampleTimeOf(&f, p, k))
			c.Floats++
		case histogramField:
			c.noteTime(sampleTimeOf(&f, p, k))
			c.Histograms++
		default:
			if c.Exemplars++; p == V2 {
				from := len(w.series)
				w.writeWithRefs(fields{b: bytes.Clone(f.b[f.start:f.end])}) // the symbols refer to it until the body ends
				w.series = frameField(w.series, from, exemplarsV2)
				continue
			}
		}
		w.series = append(w.series, f.b[f.head:f.end]...)
	}
	w.endSeries(p, start)
}

// writeWithRefs writes the labels and other fields of a series or an exemplar for 2.0. The Regrouper keeps their texts
// as full strings, which become references to the new body's symbols.
func (w *regroupedWriter) writeWithRefs(all fields) {
	w.refs = w.refs[:0]
	for f := all; f.next(); {
		if f.num == fieldLabels {
			l := locateLabel(&f)
			w.refs = append(w.refs, w.refOfText(stringView(f.b[l.name.start:l.name.end])),
				w.refOfText(stringView(f.b[l.value.start:l.value.end])))
		}
	}
	w.series = appendPackedRefs(w.series, w.refs)
	for f := all; f.next(); {
		switch f.num {
		case fieldLabels:
		case fieldMetadataV2:
			w.writeMetadataWithRefs(f.nested())
		default:
			w.series = append(w.series, f.b[f.head:f.end]...)
		}
	}
}

// writeMetadataWithRefs writes the metadata of a 2.0 series. f has its help and unit as full strings, which become
// references to the new body's symbols.
func (w *regroupedWriter) writeMetadataWithRefs(f fields) {
	from := len(w.series)
	for f.next() {
		value := f.value
		if f.typ == typeBytes {
			value = uint64(w.refOfText(stringView(f.b[f.start:f.end])))
		}
		w.series = appendNumber(w.series, byte(f.num), value)
	}
	w.series = frameField(w.series, from, fieldMetadataV2)
	w.part.Counts.Metadata++
}
