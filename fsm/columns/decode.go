package columns

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/encoding/protowire"
)

// zstdDecoder is shared by all readers. It takes hardly any memory before its first use.
var zstdDecoder = func() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(sizeMax), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return d
}()

// decoder joins columns into their message. The next body uses the same memory.
type decoder struct {
	all       []byte              // all columns, of which texts is the first
	columns   [columnCount][]byte // what is not read yet of each
	labels    []decodedLabel      // the labels that were read from texts
	series    []span              // the labels of the latest series
	numbers   []uint32            // their positions in labels
	time      int64               // of the latest sample
	isDamaged bool

	// The last bytes of the latest series in a Snappy block, and their position in the message; zero: none yet.
	ending   [endingSize]byte
	endingAt int
}

// decodedLabel is a label in texts, with what ToSnappy needs to write it as a copy.
type decodedLabel struct {
	span
	lastAt uint32 // where a Snappy block last had it in the message; zero: nowhere yet
	like   uint32 // the label that it has replaced when it was new, as a position in labels
}

func (s span) size() int { return int(s.end - s.start) }

var decoders = sync.Pool{New: func() any { return new(decoder) }}

// Decode returns the message of a body, in dst's memory if that is large enough.
func Decode(dst, body []byte) ([]byte, error) { return decode(dst[:0], body, false) }

// decode appends the message of a body to dst, as it is or as the elements of a Snappy block.
func decode(dst, body []byte, asSnappy bool) ([]byte, error) {
	h, err := readHeader(body)
	if err != nil {
		return nil, err
	}
	d := decoders.Get().(*decoder)
	defer decoders.Put(d)
	if err := d.decompress(h); err != nil {
		return nil, err
	}
	if !asSnappy {
		dst = slices.Grow(dst, h.message)
	}
	var tailRoom [sampleSizeMax]byte
	at := 0 // in the message
	for i, kind := range d.columns[kinds] {
		tail, content := d.readRecord(kind, tailRoom[:0], h.message-at)
		size := len(tail)
		if kind != kindVerbatim {
			size = 1 + protowire.SizeBytes(content)
		}
		if d.isDamaged || size > h.message-at {
			return nil, fmt.Errorf("%w: record %d is invalid, or exceeds the declared %d bytes", errDamaged, i, h.message)
		}
		switch {
		case kind == kindVerbatim && asSnappy:
			dst = appendLiteral(dst, tail)
		case kind == kindVerbatim:
			dst = append(dst, tail...)
		case asSnappy:
			dst = d.appendSnappySeries(dst, tail, content, at)
		default:
			dst = append(d.appendSeries(dst, content), tail...)
		}
		at += size
	}
	if at != h.message {
		return nil, fmt.Errorf("%w: the message has %d bytes, want %d", errDamaged, at, h.message)
	}
	for i, rest := range d.columns {
		if i != kinds && len(rest) > 0 {
			return nil, fmt.Errorf("%w: %d bytes of column %d belong to no record", errDamaged, len(rest), i)
		}
	}
	return dst, nil
}

// decompress unpacks the zstd frame of a body, splits it into the columns by the sizes in h, and resets the decoder to
// the first record.
func (d *decoder) decompress(h header) error {
	const slack = 16 // with room behind its output, zstd copies faster
	all, err := zstdDecoder.DecodeAll(h.frame, slices.Grow(d.all[:0], h.allColumns+slack))
	if err != nil {
		return fmt.Errorf("%w: %w", errDamaged, err)
	}
	if len(all) != h.allColumns {
		return fmt.Errorf("%w: they have %d bytes, want %d", errDamaged, len(all), h.allColumns)
	}
	*d = decoder{all: all, labels: d.labels[:0], series: d.series[:0], numbers: d.numbers[:0]}
	for i, size := range h.columns {
		d.columns[i], all = all[:size], all[size:]
	}
	return nil
}

// readRecord reads the next record. For a series it leaves the labels in d.series, and returns the tail and the size of
// both together. Any other record is returned as the tail. A sample is written into scratch.
func (d *decoder) readRecord(kind byte, scratch []byte, room int) (tail []byte, content int) {
	switch kind {
	case kindVerbatim:
		return d.readVerbatim(), 0
	case kindOtherTail:
		tail = d.readVerbatim()
	default:
		tail = d.readSample(kind).appendTo(scratch)
	}
	return tail, d.readLabels(room) + len(tail)
}

// appendSeries appends the latest series without its tail. content is its size with the tail.
func (d *decoder) appendSeries(dst []byte, content int) []byte {
	dst = binary.AppendUvarint(append(dst, tagSeries), uint64(content))
	all := d.all
	var run span // labels that follow each other in texts are copied together
	for _, label := range d.series {
		if label.start != run.end {
			dst = append(dst, all[run.start:run.end]...)
			run.start = label.start
		}
		run.end = label.end
	}
	return append(dst, all[run.start:run.end]...)
}

// readLabels reads the labels of the next series into d.series, and returns their size. d.series still has the labels
// of the previous series, so refSame leaves an element as it is. It sets isDamaged if a reference is invalid or the
// labels exceed room.
func (d *decoder) readLabels(room int) (size int) {
	column, series, numbers := d.columns[refs], d.series, d.numbers
	for i := 0; size <= room; i++ {
		for ; i < len(series) && len(column) > 0 && column[0] == refSame; i++ {
			size += series[i].size()
			column = column[1:]
		}
		ref, n := binary.Uvarint(column)
		if n <= 0 {
			break
		}
		column = column[n:]
		if ref == refEnd {
			d.columns[refs], d.series, d.numbers = column, series[:i], numbers[:i]
			return size
		}
		if ref == refNew {
			ref = refFirst + uint64(len(d.labels))
			d.readNewLabel(numbers[i:])
		}
		if ref < refFirst || ref-refFirst >= uint64(len(d.labels)) {
			break
		}
		series = setAt(series, i, d.labels[ref-refFirst].span)
		numbers = setAt(numbers, i, uint32(ref-refFirst))
		size += series[i].size()
	}
	d.isDamaged = true
	return 0
}

// readNewLabel takes the next label from the column texts, and adds it to d.labels so that series can refer to it by
// number. It adds none if the column is damaged. The label takes the place of the first of replaced, if there is one.
func (d *decoder) readNewLabel(replaced []uint32) {
	_, size := measureField(d.columns[texts], tagLabel)
	if size < labelSizeMin {
		return
	}
	var label decodedLabel
	if len(d.labels) > 0 {
		label.start = d.labels[len(d.labels)-1].end
	}
	label.end = label.start + uint32(size)
	if len(replaced) > 0 {
		label.like = replaced[0]
	}
	d.labels = append(d.labels, label)
	d.advance(texts, size)
}

// readSample reads the next sample. Its time is stored as the difference from the previous sample, and kind says which
// column has its value.
func (d *decoder) readSample(kind byte) sample {
	d.time += d.readSigned(times)
	s := sample{time: d.time, hasValue: kind != kindZero}
	switch kind {
	case kindZero:
	case kindInteger:
		s.valueBits = math.Float64bits(float64(d.readSigned(integers)))
	case kindFloat:
		var n int
		s.valueBits, n = protowire.ConsumeFixed64(d.columns[floats])
		d.advance(floats, n)
	default:
		d.isDamaged = true
	}
	return s
}

// readSigned consumes the next signed varint of a column.
func (d *decoder) readSigned(column int) int64 {
	v, n := binary.Varint(d.columns[column])
	d.advance(column, n)
	return v
}

// readVerbatim consumes the next length-prefixed run of bytes from the column verbatim.
func (d *decoder) readVerbatim() []byte {
	b, n := protowire.ConsumeBytes(d.columns[verbatim])
	d.advance(verbatim, n)
	return b
}

// advance consumes the n bytes that a parser has read from a column. An n of zero or less is the parser's error, and
// sets isDamaged.
func (d *decoder) advance(column, n int) {
	if n <= 0 {
		d.isDamaged = true
		return
	}
	d.columns[column] = d.columns[column][n:]
}

// endingSize is the size of the field with a present-day timestamp, with which most series end.
const endingSize = 7

// The kinds of elements in a Snappy block, which are the lowest two bits of their first byte.
const (
	snappyLiteral  = 0
	snappyCopy     = 2 // with an offset of two bytes
	snappyLongCopy = 3 // with an offset of four bytes
)

// ToSnappy returns the message of a body as a Snappy block, in dst's memory if that is large enough. The references
// already say which labels repeat, so it neither writes the message out nor searches it for matches.
func ToSnappy(dst, body []byte) ([]byte, error) {
	size, err := DecodedLen(body)
	if err != nil {
		return nil, err
	}
	return decode(binary.AppendUvarint(dst[:0], uint64(size)), body, true)
}

// appendSnappySeries appends the latest series, which begins at position at of the message. A label is a copy of its
// last occurrence. A new label copies the prefix that it shares with the label that it replaces.
func (d *decoder) appendSnappySeries(dst, tail []byte, content, at int) []byte {
	start := len(dst)
	dst = binary.AppendUvarint(append(dst, snappyLiteral, tagSeries), uint64(content))
	head := len(dst) - start - 1
	dst[start] |= byte(head-1) << 2
	at += head
	labels := d.labels
	var offset, length int // of a copy that may still grow
	for _, n := range d.numbers {
		label := &labels[n]
		from, same := label, label.size()
		if label.lastAt == 0 {
			from, same = &labels[label.like], 0
			if from.lastAt > 0 {
				same = commonPrefix(d.all[label.start:label.end], d.all[from.start:from.end])
			}
		}
		if distance := at - int(from.lastAt); distance != offset && same > 0 {
			dst = appendCopy(dst, offset, length)
			offset, length = distance, 0
		}
		length += same
		if same < label.size() {
			dst = appendLiteral(appendCopy(dst, offset, length), d.all[int(label.start)+same:label.end])
			length = 0
		}
		label.lastAt = uint32(at)
		at += label.size()
	}
	return d.appendSnappyTail(appendCopy(dst, offset, length), tail, at)
}

// appendSnappyTail appends a tail that begins at position at. It copies the timestamp if the series before has the same.
func (d *decoder) appendSnappyTail(dst, tail []byte, at int) []byte {
	cut := len(tail) - endingSize
	if cut < 0 {
		return appendLiteral(dst, tail)
	}
	if ending := [endingSize]byte(tail[cut:]); ending == d.ending && d.endingAt > 0 {
		dst = appendCopy(appendLiteral(dst, tail[:cut]), at+cut-d.endingAt, endingSize)
	} else {
		dst, d.ending = appendLiteral(dst, tail), ending
	}
	d.endingAt = at + cut
	return dst
}

func commonPrefix(a, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// appendLiteral appends an element that has the text itself, which is shorter than 16 MiB.
func appendLiteral(dst, text []byte) []byte {
	const inTagMax, threeBytes = 59, 62
	switch n := len(text) - 1; {
	case n < 0:
	case n <= inTagMax:
		dst = append(dst, byte(n)<<2|snappyLiteral)
	default:
		dst = append(dst, threeBytes<<2|snappyLiteral, byte(n), byte(n>>8), byte(n>>16))
	}
	return append(dst, text...)
}

// appendCopy appends elements that repeat length bytes from offset bytes before.
func appendCopy(dst []byte, offset, length int) []byte {
	const lengthMax = 64
	for ; length > 0; length -= lengthMax {
		tag := byte(min(length, lengthMax)-1) << 2
		if offset < 1<<16 {
			dst = append(dst, tag|snappyCopy, byte(offset), byte(offset>>8))
		} else {
			dst = append(dst, tag|snappyLongCopy, byte(offset), byte(offset>>8), byte(offset>>16), 0)
		}
	}
	return dst
}
