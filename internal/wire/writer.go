package wire

import (
	"runtime"
	"slices"
)

// writer writes the series of scanned bodies into a new body. A new 2.0 body has symbols of its own: first the empty symbol, and none
// twice.
type writer struct {
	bodyBuffers
	labels []Label // labels of the series that is written

	// The fields below are only for 2.0.
	symbols  []byte            // the encoded symbols of the new body
	index    map[string]uint32 // reference to each symbol of the new body; the keys are parts of the scanned bodies
	most     int               // the largest number of symbols that index ever had
	remap    []uint32          // for each reference of the scanned body, the reference in the new body; zero if not known yet
	mapped   []uint32          // references of the scanned body that have a value in remap
	refs     []uint32          // references of the series or exemplar that is written
	metadata []byte            // unknown fields in the metadata of the series that is written
}

// bodyBuffers are the large buffers of a writer. Each is about as large as the decoded body.
type bodyBuffers struct {
	series []byte // the series and other fields of the new body
	whole  []byte // the new body before compression
	stored []byte // the new body after compression
}

// spareBuffers has the bodyBuffers that no writer is using. Writing takes only CPU time, so a few are enough.
var spareBuffers = make(chan bodyBuffers, 8)

// writers has an element for each writer that has borrowed buffers. More writers than cores would only take memory.
var writers = make(chan struct{}, max(2, runtime.GOMAXPROCS(0)))

// spareBytesMax is the size of the largest bodyBuffers that are kept for another request.
const spareBytesMax = 8 << 20

// borrowBuffers gives the writer spare buffers, until giveBack is called. It waits while all cores are writing.
func (w *writer) borrowBuffers() (giveBack func()) {
	writers <- struct{}{}
	own := w.bodyBuffers
	select {
	case w.bodyBuffers = <-spareBuffers:
	default:
		w.bodyBuffers = bodyBuffers{}
	}
	return func() {
		if cap(w.series)+cap(w.whole)+cap(w.stored) <= spareBytesMax {
			select {
			case spareBuffers <- w.bodyBuffers:
			default:
			}
		}
		w.bodyBuffers = own
		<-writers
	}
}

func (w *writer) reset() {
	w.clearIndex()
	w.symbols = appendTag(w.symbols[:0], requestSymbols, 0)
	w.series = w.series[:0]
}

// clearIndex clears index, because its keys are parts of bodies that may be freed.
func (w *writer) clearIndex() {
	w.most = max(w.most, len(w.index))
	clear(w.index)
}

// indexBytes is the approximate memory for one symbol in index.
const indexBytes = 48

func (w *writer) memory() int {
	return memoryOf(w.series) + memoryOf(w.whole) + memoryOf(w.stored) + memoryOf(w.symbols) + memoryOf(w.remap) + memoryOf(w.mapped) +
		memoryOf(w.labels) + memoryOf(w.refs) + memoryOf(w.metadata) + max(w.most, len(w.index))*indexBytes
}

func (w *writer) bodyBytes() int { return len(w.symbols) + len(w.series) }

// finishBody returns the new body, in dst's memory.
func (w *writer) finishBody(dst []byte, p Protocol) []byte {
	dst = dst[:0]
	if p == V2 {
		dst = append(dst, w.symbols...)
	}
	return append(dst, w.series...)
}

// beginRequest prepares the writer for the series of r. It clears only the references in remap that the last part has used: a request may
// have millions of symbols and thousands of parts.
func (w *writer) beginRequest(r *Request) {
	for _, old := range w.mapped {
		w.remap[old] = 0
	}
	w.mapped = w.mapped[:0]
	if more := len(r.symbols) - len(w.remap); more > 0 {
		w.remap = append(w.remap, make([]uint32, more)...)
	}
}

// refOfText returns the new body's reference to a text, and adds the text to the symbols if it is new. Zero is the empty text.
func (w *writer) refOfText(text string) uint32 {
	if text == "" {
		return 0
	}
	if ref, ok := w.index[text]; ok {
		return ref
	}
	if w.index == nil {
		w.index = make(map[string]uint32)
	}
	ref := uint32(len(w.index)) + 1
	w.index[text] = ref
	w.symbols = appendText(w.symbols, requestSymbols, text)
	return ref
}

// translateRef returns the new body's reference for a reference of the scanned body.
func (w *writer) translateRef(r *Request, old uint32) uint32 {
	if int(old) >= len(r.symbols) { // a reference in metadata that leads to no symbol
		return 0
	}
	if n := w.remap[old]; n != 0 {
		return n
	}
	n := w.refOfText(r.textAt(r.symbols[old].span))
	w.remap[old] = n
	w.mapped = append(w.mapped, old)
	return n
}

// writeSeries writes a series or a fragment of it, and adds the number of written items to counts.
func (w *writer) writeSeries(r *Request, p fragment, counts *Counts) {
	s := &r.Series[p.series]
	isCut := p.from != s.start || p.to != s.end
	if isCut {
		r.runs.findIn(r, s)
	}
	whole := !isCut && !r.cutoffOf(p.series).drops
	if whole {
		counts.Add(&s.Counts)
		if r.Protocol == V1 && s.canonical && !s.partial {
			w.copySeries(r, s)
			return
		}
	}
	from := len(w.series)
	w.writeLabels(r, p.series)
	written := w.writeFields(r, p)
	if !whole {
		counts.Add(&written)
	}
	w.endSeries(r.Protocol, from)
}

// endSeries turns everything that was written since a position into one series: it puts tag and length in front.
func (w *writer) endSeries(p Protocol, from int) {
	num := byte(requestSeriesV1)
	if p == V2 {
		num = requestSeriesV2
	}
	w.series = frameField(w.series, from, num)
}

// copySeries copies a 1.0 series, without its replica labels.
func (w *writer) copySeries(r *Request, s *Series) {
	if s.n == 0 {
		w.series = append(w.series, r.raw[s.head:s.end]...)
		return
	}
	replicas := r.replicas[s.from : s.from+s.n]
	size := int(s.end - s.start)
	for _, l := range replicas {
		size -= l.len()
	}
	w.series = appendTag(w.series, requestSeriesV1, size)
	pos := s.start
	for _, l := range replicas {
		w.series = append(w.series, r.raw[pos:l.start]...)
		pos = l.end
	}
	w.series = append(w.series, r.raw[pos:s.end]...)
}

// writeLabels writes the labels of series i in order, without the replica labels.
func (w *writer) writeLabels(r *Request, i int) {
	s := &r.Series[i]
	if r.Protocol == V1 || !s.canonical {
		w.writeNewLabels(r.Protocol, w.sortedLabels(r, i))
		return
	}
	w.refs = w.refs[:0]
	refs := r.labelRefs(s)
	for k := 0; k < len(refs); k += 2 {
		if name := r.symbols[refs[k]].watched; name == nil || !name.replica {
			w.refs = append(w.refs, w.translateRef(r, refs[k]), w.translateRef(r, refs[k+1]))
		}
	}
	w.series = appendPackedRefs(w.series, w.refs)
}

// sortedLabels returns the labels of series i in order, without replica labels and labels that have no value. The slice is valid until the
// next call.
func (w *writer) sortedLabels(r *Request, i int) []Label {
	w.labels = r.Labels(i, w.labels[:0])
	if r.Series[i].canonical && len(r.scanner.matcher.pairs) == 0 {
		return w.labels
	}
	w.labels = slices.DeleteFunc(w.labels, func(l Label) bool { return l.Value == "" || r.scanner.matcher.isReplicaLabel(l.Name) })
	sortLabels(w.labels)
	return w.labels
}

// writeNewLabels writes labels that are already in order.
func (w *writer) writeNewLabels(p Protocol, labels []Label) {
	w.refs = w.refs[:0]
	for _, l := range labels {
		if p == V1 {
			w.series = appendLabel(w.series, l)
		} else {
			w.refs = append(w.refs, w.refOfText(l.Name), w.refOfText(l.Value))
		}
	}
	w.series = appendPackedRefs(w.series, w.refs)
}

// writeFields writes the fields of a fragment besides labels, without rejected exemplars and dropped samples. It returns the number of
// written items.
func (w *writer) writeFields(r *Request, p fragment) (c Counts) {
	s, cutoff := &r.Series[p.series], r.cutoffOf(p.series)
	c.Series, c.Texts = 1, s.Counts.Texts
	w.metadata = w.metadata[:0]
	var m metadataV2
	f := r.fieldsOf(s)
	for f.next() {
		switch k := r.Protocol.seriesField(f.num); k {
		case labelField:
			continue
		case metadataField:
			w.readMetadata(&m, &f)
			continue
		case sampleField, histogramField:
			if f.head < int(p.from) {
				f.pos = min(r.runs.endOfRun(&f), int(p.from))
				continue
			}
			if f.head >= int(p.to) {
				f.pos = r.runs.endOfRun(&f)
				continue
			}
			t := sampleTimeOf(&f, r.Protocol, k)
			if r.isDropped(cutoff, t) {
				continue
			}
			c.noteTime(t)
			if k == sampleField {
				c.Floats++
			} else {
				c.Histograms++
			}
		case exemplarField:
			if p.from > s.start || r.scanner.isBadExemplar(s, &f) {
				continue
			}
			c.Exemplars++
			if r.Protocol == V2 {
				w.writeExemplar(r, &f)
				continue
			}
		}
		w.series = append(w.series, f.b[f.head:f.end]...)
	}
	if r.Protocol == V2 {
		w.writeMetadata(r, &m)
		if p.from == s.start {
			c.Metadata = s.Counts.Metadata
		}
	}
	return c
}

// writeExemplar writes an exemplar of a 2.0 series.
func (w *writer) writeExemplar(r *Request, f *fields) {
	from := len(w.series)
	w.refs = w.refs[:0]
	in := f.nested()
	for in.next() {
		if in.num == fieldLabels {
			w.refs = appendRefs(w.refs, &in)
		}
	}
	for i, ref := range w.refs {
		w.refs[i] = w.translateRef(r, ref)
	}
	w.series = appendPackedRefs(w.series, w.refs)
	for in = f.nested(); in.next(); {
		if in.num != fieldLabels {
			w.series = append(w.series, in.b[in.head:in.end]...)
		}
	}
	w.series = frameField(w.series, from, exemplarsV2)
}

// readMetadata reads a metadata field into m, and adds its unknown fields to w.metadata.
func (w *writer) readMetadata(m *metadataV2, f *fields) {
	m.read(f)
	in := f.nested()
	for in.next() {
		if !slices.Contains([]int32{1, 3, 4}, in.num) {
			w.metadata = append(w.metadata, in.b[in.head:in.end]...)
		}
	}
}

func (w *writer) writeMetadata(r *Request, m *metadataV2) {
	from := len(w.series)
	w.series = appendNumber(w.series, 1, m.kind)
	w.series = appendNumber(w.series, 3, uint64(w.translateRef(r, m.help)))
	w.series = appendNumber(w.series, 4, uint64(w.translateRef(r, m.unit)))
	w.series = append(w.series, w.metadata...)
	if len(w.series) > from {
		w.series = frameField(w.series, from, fieldMetadataV2)
	}
}
