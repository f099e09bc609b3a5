package wire

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/klauspost/compress/s2"
)

// itemStore holds the samples and exemplars of a Regrouper, and returns each byte for byte. A plain sample is stored as
// its difference from the previous one: a mark byte, the change of the time step if any, and the bytes in which the
// values differ.
type itemStore struct {
	blocks paged[itemBlock]
	origin int64 // the time of the first plain sample, from which each series begins
}

// itemBlock has some bytes of one series. It has no pointer, so the garbage collector does not read it.
type itemBlock struct {
	bytes [itemBlockRoom]byte
	next  uint32
}

const itemBlockRoom, itemBlockBytes = 28, 32

// itemList is the chain of blocks of one series.
type itemList struct {
	previous          plainSample
	first, last, size uint32
}

// plainSample is a float sample as Prometheus writes it. Its value is an array so that a slot needs no padding.
type plainSample struct {
	value      [8]byte
	time, step int32 // milliseconds since the origin, and since the sample before
}

// In a mark, the lowest three bits count the low bytes that are equal in both values, and the next four bits count the
// differing bytes that are stored.
const (
	markNewStep    = 0x80
	markVerbatim   = 0xff // a whole field follows
	plainSampleMax = 18
)

// add appends a sample, histogram or exemplar, given as a protobuf field, to the list of one series. To save memory, a
// float sample in Prometheus' usual encoding is stored as its difference from the previous sample, in three parts. The
// first byte has the size of the third part, and how many low bytes of the two values are equal. Next comes the change
// of the time step, if any. Last is the XOR of the values, without the zero bytes at either end. Any other field is
// stored whole, after markVerbatim.
func (s *itemStore) add(to *itemList, field []byte) {
	valueBits, ms, isPlain := readPlainSample(field)
	if isPlain && s.origin == 0 {
		s.origin = ms
	}
	time := int32(ms - s.origin)
	if !isPlain || int64(time) != ms-s.origin {
		s.write(to, []byte{markVerbatim})
		s.write(to, field)
		return
	}
	difference := valueBits ^ binary.LittleEndian.Uint64(to.previous.value[:])
	equal := bits.TrailingZeros64(difference) / 8 % 8
	difference >>= 8 * equal
	size := (bits.Len64(difference) + 7) / 8
	var room [plainSampleMax]byte
	packed := append(room[:0], byte(size<<3|equal))
	if change := time - to.previous.time - to.previous.step; change != 0 {
		packed[0] |= markNewStep
		packed = binary.AppendVarint(packed, int64(change))
	}
	s.write(to, binary.LittleEndian.AppendUint64(packed, difference)[:len(packed)+size])
	to.previous.moveTo(time, valueBits)
}

// moveTo makes p the latest sample of its series, from which the next one is stored as a difference. step is the time
// since the sample before it.
func (p *plainSample) moveTo(time int32, valueBits uint64) {
	p.step = time - p.time
	p.time = time
	binary.LittleEndian.PutUint64(p.value[:], valueBits)
}

// write appends b to the chain of fixed-size blocks of one series, and links a new block whenever the last one is full.
func (s *itemStore) write(to *itemList, b []byte) {
	for len(b) > 0 {
		used := to.size % itemBlockRoom
		if used == 0 {
			block := uint32(s.blocks.add(itemBlock{}))
			if to.size == 0 {
				to.first = block
			} else {
				s.blocks.at(int(to.last)).next = block
			}
			to.last = block
		}
		n := copy(s.blocks.at(int(to.last)).bytes[used:], b)
		to.size += uint32(n)
		b = b[n:]
	}
}

// itemReader reads the items of one series after the other.
type itemReader struct {
	all, rest []byte
	origin    int64
	previous  plainSample
}

// open starts reading the samples and exemplars of one series, by copying its chain of blocks into one buffer.
func (r *itemReader) open(s *itemStore, list *itemList) {
	all := r.all[:0]
	for n := list.first; len(all) < int(list.size); {
		block := s.blocks.at(int(n))
		all = append(all, block.bytes[:]...)
		n = block.next
	}
	*r = itemReader{all: all, rest: all[:list.size], origin: s.origin}
}

// isPlain reports whether the next item of the series is a float sample that is stored as a difference from the
// previous one. Any other sample, histogram or exemplar is stored as a whole protobuf field, after markVerbatim.
func (r *itemReader) isPlain() bool { return r.rest[0] != markVerbatim }

// takeField consumes the next item, which must be a whole protobuf field (isPlain is false), and returns an iterator
// positioned on it.
func (r *itemReader) takeField() fields {
	f := fields{b: r.rest, pos: 1}
	f.next()
	r.rest = r.rest[f.end:]
	return f
}

// takePlain decodes the next item, which must be a float sample that is stored as its difference from the previous one.
// In its first byte, markNewStep means that a change of the time step follows. Bits 3 to 6 are the number of value
// bytes after that, and bits 0 to 2 their offset in the XOR of the two values.
func (r *itemReader) takePlain() (valueBits uint64, ms int64) {
	mark, rest := r.rest[0], r.rest[1:]
	time := r.previous.time + r.previous.step
	if mark&markNewStep != 0 {
		change, n := binary.Varint(rest)
		time += int32(change)
		rest = rest[n:]
	}
	var difference [8]byte
	r.rest = rest[copy(difference[mark&7:], rest[:mark>>3&15]):]
	valueBits = binary.LittleEndian.Uint64(r.previous.value[:]) ^ binary.LittleEndian.Uint64(difference[:])
	r.previous.moveTo(time, valueBits)
	return valueBits, r.origin + int64(time)
}

// readPlainSample parses a field as a float sample. isPlain is true only if appendPlainSample would write the same
// bytes: a timestamp of six bytes, no value field for zero, and nothing else. Only such a sample can be stored as value
// and time, and still be restored byte for byte.
func readPlainSample(field []byte) (valueBits uint64, ms int64, isPlain bool) {
	const valueBytes, sixByteTimeMin = 9, 1 << 35
	valueBits, ms, end := readUsualSample(field, 0)
	size := plainSampleMax
	if valueBits == 0 {
		size -= valueBytes
	}
	return valueBits, ms, end == size && ms >= sixByteTimeMin
}

// appendPlainSample appends a float sample as a protobuf field, the way Prometheus encodes it: a value of zero is
// omitted.
func appendPlainSample(dst []byte, valueBits uint64, ms int64) []byte {
	dst = append(dst, tagSample, 0)
	start := len(dst)
	if valueBits != 0 {
		dst = binary.LittleEndian.AppendUint64(append(dst, tagSampleValue), valueBits)
	}
	dst = binary.AppendUvarint(append(dst, tagSampleTime), uint64(ms))
	dst[start-1] = byte(len(dst) - start)
	return dst
}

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
