package wire

import (
	"slices"

	"github.com/zeebo/xxh3"
)

// hasher computes the hash of a series from its labels as remote write 1.0 encodes them: in order, and without replica
// labels and empty values. Nearly every 1.0 series has these bytes already.
type hasher struct {
	pairs     []Pair // pairs whose replica labels do not count for the hash of a series
	isScanned bool   // Scan has looked for the same replica labels
	ready     bool
	text      []byte
	labels    []Label
}

func (h *hasher) forgetHashes() { h.ready = false }

// prepareFor sets the replica labels for the series of a body.
func (h *hasher) prepareFor(r *Request, l Labels) {
	if h.ready && slices.Equal(h.pairs, l.Pairs) {
		return
	}
	h.ready, h.pairs = true, append(h.pairs[:0], l.Pairs...)
	h.isScanned = !r.scanner.trusted && slices.Equal(h.pairs, r.scanner.matcher.pairs)
}

// SeriesHash returns a hash of the labels of series i, without the replica labels in l. The order of the labels, the protocol, and labels
// with an empty value do not change the hash. So a series has the same hash from each source of a group.
func (r *Request) SeriesHash(i int, l Labels) uint64 {
	r.hasher.prepareFor(r, l)
	return r.hasher.hashSeries(r, i)
}

// AppendHashes appends the SeriesHash of each series to dst, and 0 for those that are rejected or have no sample.
func (r *Request) AppendHashes(dst []uint64, l Labels) []uint64 {
	r.hasher.prepareFor(r, l)
	for i := range r.Series {
		var hash uint64
		if s := &r.Series[i]; s.Reason == "" && s.Counts.Samples() > 0 {
			hash = r.hasher.hashSeries(r, i)
		}
		dst = append(dst, hash)
	}
	return dst
}

// WrittenHash returns a hash of the labels of series i as the body has them. It costs a fraction of SeriesHash. It identifies a series only
// among bodies of one protocol whose labels are in order.
func (r *Request) WrittenHash(i int) uint64 {
	s := &r.Series[i]
	if r.Protocol != V1 || !s.canonical {
		return r.SeriesHash(i, Labels{})
	}
	if s.labelsEnd > 0 {
		return xxh3.Hash(r.raw[s.start:s.labelsEnd])
	}
	end := skipUsualLabels(r.raw[:s.end], int(s.start))
	f := fields{b: r.raw[:s.end], pos: end}
	for f.next() {
		switch {
		case f.num != fieldLabels:
		case f.head == end:
			end = f.end
		default: // a label behind another field, not next to the other labels
			return r.SeriesHash(i, Labels{})
		}
	}
	return xxh3.Hash(r.raw[s.start:end])
}

func (h *hasher) hashSeries(r *Request, i int) uint64 {
	s := &r.Series[i]
	switch {
	case !h.isScanned && !r.scanner.trusted && s.labelsEnd > 0:
		h.copyUsualLabels(r, s)
	case !h.isScanned || !s.canonical || s.Reason != "":
		h.encodeAnyLabels(r, i)
	case r.Protocol == V2:
		h.encodeSymbols(r, s)
	case s.labelsEnd == 0:
		h.encodeAnyLabels(r, i)
	case s.n == 0:
		return xxh3.Hash(r.raw[s.start:s.labelsEnd])
	default:
		text, from := h.text[:0], s.start
		for _, replica := range r.replicas[s.from : s.from+s.n] {
			text, from = append(text, r.raw[from:replica.start]...), replica.end
		}
		h.text = append(text, r.raw[from:s.labelsEnd]...)
	}
	return xxh3.Hash(h.text)
}

// encodeSymbols encodes the labels of a 2.0 series, which are in order.
func (h *hasher) encodeSymbols(r *Request, s *Series) {
	text, refs := h.text[:0], r.labelRefs(s)
	for i := 0; i+1 < len(refs); i += 2 {
		if name := &r.symbols[refs[i]]; name.watched == nil || !name.watched.replica {
			text = appendLabel(text, Label{r.textAt(name.span), r.textAt(r.symbols[refs[i+1]].span)})
		}
	}
	h.text = text
}

func (h *hasher) encodeAnyLabels(r *Request, i int) {
	h.text, h.labels = h.text[:0], r.Labels(i, h.labels[:0])
	sortLabels(h.labels)
	for _, l := range h.labels {
		if l.Value != "" && !h.isReplicaLabel(l.Name) {
			h.text = appendLabel(h.text, l)
		}
	}
	clear(h.labels) // they would keep the body in memory
}

// copyUsualLabels copies the labels of a 1.0 series in the usual encoding, whose replica labels Scan has not noted.
func (h *hasher) copyUsualLabels(r *Request, s *Series) {
	text, from := h.text[:0], int(s.start)
	for pos := from; pos < int(s.labelsEnd); {
		_, end := locateUsualField(r.raw, pos, tagLabel)
		if h.isReplicaLabel(nameAt(r.raw, pos)) {
			text, from = append(text, r.raw[from:pos]...), end
		}
		pos = end
	}
	h.text = append(text, r.raw[from:s.labelsEnd]...)
}

func (h *hasher) isReplicaLabel(name string) bool {
	return name != "" && slices.ContainsFunc(h.pairs, func(p Pair) bool { return p.Replica == name })
}
