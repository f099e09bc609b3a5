package wire

import (
	"bytes"
	"iter"

	"github.com/klauspost/compress/s2"
	"github.com/zeebo/xxh3"
)

// Regrouper collects the series of many bodies of one protocol, and writes each series once, with all its samples. The
// series keep the order of their first appearance, in which neighbours share most labels. The zero value is ready.
//
// Labels are needed only once more, in that same order, so they are stored compressed. The symbol references of 2.0 are
// stored as full strings, as in 1.0.
type Regrouper struct {
	protocol Protocol
	slots    slotTable
	items    itemStore
	samples  uint64
	sum      uint64

	heads      [][]byte // compressed blocks with the heads of the slots
	openHeads  []byte   // heads that are not compressed yet
	memory     int
	others     []byte // metadata of 1.0, each entry once
	seenOthers map[uint64]bool
	head, item []byte
}

// headBlockBytes is how many bytes of heads are compressed together.
const headBlockBytes = 1 << 16

// Series returns the number of series that Parts writes. A series counts again each time its kind of samples or its
// metadata has changed.
func (g *Regrouper) Series() int { return g.slots.len }

// Samples returns the number of collected samples.
func (g *Regrouper) Samples() uint64 { return g.samples }

// Memory returns about how many bytes the Regrouper holds: the table of series with their compressed labels (g.memory),
// their samples and exemplars (g.items), the labels not compressed yet, and the metadata of 1.0 (g.others).
func (g *Regrouper) Memory() int {
	return g.memory + g.items.blocks.len*itemBlockBytes + len(g.openHeads) + len(g.others)
}

// Sum returns a checksum of the series, their order, and the oldest time and number of the samples that each body added
// to them. If a later leader computes the same sum, it has numbered the series in the same way, and may skip those that
// were already delivered.
func (g *Regrouper) Sum() uint64 { return g.sum }

// Add collects the series of a body, so that Parts can write each series once with the samples of all added bodies. r
// must be scanned or indexed, and have its labels in order. Add skips series without samples or exemplars, and keeps
// each distinct metadata entry of 1.0 once, in g.others.
func (g *Regrouper) Add(r *Request) {
	if g.seenOthers == nil {
		g.protocol, g.seenOthers = r.Protocol, map[uint64]bool{}
	}
	for _, x := range r.extra {
		entry := r.raw[x.start:x.end]
		if hash := xxh3.Hash(entry); x.metadata && !g.seenOthers[hash] {
			g.seenOthers[hash], g.others = true, append(g.others, entry...)
		}
	}
	for i := range r.Series {
		if c := &r.Series[i].Counts; r.isWritten(i) && c.Samples()+uint64(c.Exemplars) > 0 {
			g.addSeries(r, i)
		}
	}
}

// addSeries appends the samples and exemplars of series i to the output series with the same labels (its slot). It
// starts a new output series if the labels are new, or if the shape has changed: the kinds of samples (floats,
// histograms), the metadata or the unknown fields. Exemplars of 2.0 are stored with their label texts, because symbol
// references are valid only within their own body. It also updates g.sum, the checksum by which a later leader
// recognizes the same result.
func (g *Regrouper) addSeries(r *Request, i int) {
	s := &r.Series[i]
	labelBytes, rest := g.readHead(r, i)
	key := xxh3.Hash128(g.head[:labelBytes])
	shape := uint64(min(s.Counts.Floats, 1) + 2*min(s.Counts.Histograms, 1))
	if len(g.head) > labelBytes {
		shape += xxh3.Hash(g.head[labelBytes:])
	}
	at := g.slots.find(key)
	if at == nil || s.Counts.Samples() > 0 && at.shape != shape {
		at = g.slots.insert(slot{key: key, hash: r.WrittenHash(i), shape: shape})
		g.storeHead()
	}
	at.samples += uint32(s.Counts.Samples())
	g.samples += s.Counts.Samples()
	g.sum = (g.sum + key.Lo + uint64(s.Counts.MinTime) + s.Counts.Samples()) * 0x9e3779b97f4a7c15
	for rest.next() {
		switch k := r.Protocol.seriesField(rest.num); {
		case k == exemplarField && r.Protocol == V2:
			if _, fault := r.scanner.checkExemplar(&rest); fault == exemplarGood {
				g.item = g.item[:0]
				for refs := r.scanner.exemplar; len(refs) > 0; refs = refs[2:] {
					g.item = appendLabel(g.item, Label{r.symbolText(refs[0]), r.symbolText(refs[1])})
				}
				g.item = frameField(appendFieldsBelow(g.item, &rest, 4), 0, exemplarsV2)
				g.items.add(&at.items, g.item)
			}
		case k == exemplarField, k.isSample():
			g.items.add(&at.items, rest.b[rest.head:rest.end])
		}
	}
}

// readHead writes to g.head all of series i except its samples and exemplars: first the labels, then unknown fields and
// metadata. Symbol references of 2.0 become full strings. It returns the size of the labels, and an iterator over the
// fields that may be samples or exemplars.
func (g *Regrouper) readHead(r *Request, i int) (labelBytes int, rest fields) {
	s := &r.Series[i]
	rest, g.head = r.fieldsOf(s), g.head[:0]
	if r.Protocol == V1 {
		rest.pos = skipUsualLabels(rest.b, max(rest.pos, int(s.labelsEnd)))
		g.head = append(g.head, r.raw[s.start:rest.pos]...)
		for f := rest; f.next(); {
			if f.num == fieldLabels {
				g.head = append(g.head, f.b[f.head:f.end]...)
			}
		}
	} else {
		for _, l := range r.writer.sortedLabels(r, i) {
			g.head = appendLabel(g.head, l)
		}
	}
	labelBytes = len(g.head)
	var m metadataV2
	for f := rest; f.next(); {
		switch r.Protocol.seriesField(f.num) {
		case unknownField:
			g.head = append(g.head, f.b[f.head:f.end]...)
		case metadataField:
			m.read(&f)
		}
	}
	if m != (metadataV2{}) {
		from := len(g.head)
		g.head = appendText(appendText(appendNumber(g.head, 1, m.kind), 3, r.symbolText(m.help)), 4, r.symbolText(m.unit))
		g.head = frameField(g.head, from, fieldMetadataV2)
	}
	return labelBytes, rest
}

// storeHead keeps g.head, the labels and metadata of a new series, until Parts writes them. To save memory, they are
// gathered in g.openHeads, and compressed into a block of g.heads whenever that reaches headBlockBytes.
func (g *Regrouper) storeHead() {
	g.memory += slotBytes
	g.openHeads = append(appendTag(g.openHeads, 1, len(g.head)), g.head...)
	if len(g.openHeads) >= headBlockBytes {
		g.item = Compress(g.item, g.openHeads)
		g.heads, g.openHeads = append(g.heads, bytes.Clone(g.item)), g.openHeads[:0]
		g.memory += len(g.item)
	}
}

// Metadata returns the collected metadata of 1.0 as a body of its own. It has no bytes if there is none.
func (g *Regrouper) Metadata() Part {
	if len(g.others) == 0 {
		return Part{}
	}
	return Part{Body: Compress(nil, g.others), Counts: Counts{Metadata: uint32(len(g.seenOthers))}}
}

// PartLimits bound the bodies of a Regrouper. A body has at least one series, however large that is.
type PartLimits struct {
	Samples uint64
	Decoded int
	Stored  int // an aim: the size is known only after compression
}

// Regrouped is a body with the series numbered From to To-1.
type Regrouped struct {
	Part
	From, To int
	Hashes   []uint64 // Request.WrittenHash of each series
}

// Parts writes each collected series once, with all its samples, into bodies within limits. skip gets the number of
// each series, and returns true for those that need not be sent. Consecutive skipped series yield one part without a
// body, which only has their number of samples, in Counts.Floats. The first body is sized for an assumed compression
// ratio of 4.
func (g *Regrouper) Parts(limits PartLimits, skip func(series int) bool) iter.Seq[Regrouped] {
	return func(yield func(Regrouped) bool) {
		out := regroupedWriter{g: g, limits: limits, ratio: 4}
		for n, head := range g.eachHead() {
			skips := skip(n)
			if n > out.part.From && (skips != out.skips || !skips && out.isFull(g.slots.at(n), len(head))) {
				if !yield(out.finish(n)) {
					return
				}
			}
			if out.skips = skips; skips {
				out.part.Counts.Floats += g.slots.at(n).samples
			} else {
				out.writeSlot(g.slots.at(n), head)
			}
		}
		if g.slots.len > 0 {
			yield(out.finish(g.slots.len))
		}
	}
}

// eachHead iterates over the collected series, and yields the number and the head (labels and metadata) of each. It
// decompresses each block of heads into new memory, because the symbols of a 2.0 body keep pointing into it.
func (g *Regrouper) eachHead() iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		n := 0
		for i := range len(g.heads) + 1 {
			block := g.openHeads
			if i < len(g.heads) {
				block, _ = s2.Decode(nil, g.heads[i]) // storeHead has written it
			}
			for f := (fields{b: block}); f.next(); n++ {
				if !yield(n, block[f.start:f.end]) {
					return
				}
			}
		}
	}
}

// slot is one series of a Regrouper's result. Its head has the labels and all other fields that do not repeat.
type slot struct {
	key     xxh3.Uint128 // of the labels
	hash    uint64       // Request.WrittenHash
	shape   uint64       // a series gets a new slot when its kind of samples or the rest of its head changes
	items   itemList
	samples uint32
	// isReplaced says that the series has a later slot.
	isReplaced bool
}

// slotBytes is the size of a slot with its part of the index.
const slotBytes = 80

// paged is a list that grows without being copied, which would take twice its memory.
type paged[T slot | itemBlock] struct {
	pages [][]T
	len   int
}

const pageLength = 1 << 10

// at returns element n of the list, which is stored in pages of pageLength elements.
func (p *paged[T]) at(n int) *T { return &p.pages[uint(n)/pageLength][uint(n)%pageLength] }

// add appends an element to the list, and returns its number. The list grows by pages, so that it is never copied as a
// whole. Pointers to other elements are no longer valid, because the first page may move.
func (p *paged[T]) add(element T) int {
	page := p.len / pageLength
	if page == len(p.pages) {
		p.pages = append(p.pages, make([]T, 0, min(page, 1)*pageLength)) // the first page grows: most groups are small
	}
	p.pages[page] = append(p.pages[page], element)
	p.len++
	return p.len - 1
}

// slotTable finds the latest slot of a series. A map would keep each key a second time.
type slotTable struct {
	paged[slot]
	index []uint32 // numbers of slots, counted from 1, by linear probing; its length is a power of two
	next  int      // the slot after the last one that was found
}

// find returns the slot that collects the samples of the series whose labels hash to key, or nil if the series is new.
// If the series has several slots, it returns the latest.
func (t *slotTable) find(key xxh3.Uint128) *slot {
	if t.len == 0 {
		return nil
	}
	// A scrape lists its series in the same order as the previous one. Trying the next slot first saves two CPU cache
	// misses.
	n := t.next
	if n >= t.len || t.at(n).key != key || t.at(n).isReplaced {
		n = int(*t.placeOf(key)) - 1
	}
	if n < 0 {
		return nil
	}
	t.next = n + 1
	return t.at(n)
}

// placeOf returns the element of the hash index for the series whose labels hash to key. It has the number of the
// series' record (slot), counted from 1. If the series is new, it is the free element (0) where that number belongs.
func (t *slotTable) placeOf(key xxh3.Uint128) *uint32 {
	mask := uint64(len(t.index) - 1)
	i := key.Hi & mask
	for t.index[i] != 0 && t.at(int(t.index[i])-1).key != key {
		i = (i + 1) & mask
	}
	return &t.index[i]
}

// insert adds a slot, the record that collects the samples of one output series, and returns it. An earlier slot with
// the same labels (key) keeps its samples, but find no longer returns it. The hash index doubles when it is two thirds
// full.
func (t *slotTable) insert(s slot) *slot {
	if 3*t.len >= 2*len(t.index) {
		t.index = make([]uint32, max(2*len(t.index), 8))
		for n := range t.len {
			*t.placeOf(t.at(n).key) = uint32(n + 1)
		}
	}
	place := t.placeOf(s.key)
	if *place != 0 {
		t.at(int(*place) - 1).isReplaced = true
	}
	n := t.add(s)
	*place = uint32(n + 1)
	return t.at(n)
}
