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
	labels    []span              // the labels that were read from texts
	series    []span              // the labels of the latest series
	time      int64               // of the latest sample
	isDamaged bool
}

var decoders = sync.Pool{New: func() any { return new(decoder) }}

// Decode returns the message of a body, in dst's memory if that is large enough.
func Decode(dst, body []byte) ([]byte, error) {
	h, err := readHeader(body)
	if err != nil {
		return nil, err
	}
	d := decoders.Get().(*decoder)
	defer decoders.Put(d)
	if err := d.decompress(h); err != nil {
		return nil, err
	}
	dst = slices.Grow(dst[:0], h.message)
	for i, kind := range d.columns[kinds] {
		dst = d.appendRecord(dst, kind, h.message-len(dst))
		if d.isDamaged {
			return nil, fmt.Errorf("%w: record %d is invalid, or exceeds the declared %d bytes", errDamaged, i, h.message)
		}
	}
	if len(dst) != h.message {
		return nil, fmt.Errorf("%w: the message has %d bytes, want %d", errDamaged, len(dst), h.message)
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
	*d = decoder{all: all, labels: d.labels[:0], series: d.series[:0]}
	for i, size := range h.columns {
		d.columns[i], all = all[:size], all[size:]
	}
	return nil
}

// appendRecord rebuilds the next record from the columns, and appends it to dst. A series is its labels followed by its
// tail: one sample, or verbatim bytes. It sets isDamaged if the record is invalid or larger than room.
func (d *decoder) appendRecord(dst []byte, kind byte, room int) []byte {
	if kind == kindVerbatim {
		field := d.readVerbatim()
		if len(field) > room {
			d.isDamaged = true
			return dst
		}
		return append(dst, field...)
	}
	var tail []byte
	var tailRoom [sampleSizeMax]byte
	if kind == kindOtherTail {
		tail = d.readVerbatim()
	} else {
		tail = d.readSample(kind).appendTo(tailRoom[:0])
	}
	size := d.readLabels(room) + len(tail)
	if d.isDamaged || 1+protowire.SizeBytes(size) > room {
		d.isDamaged = true
		return dst
	}
	dst = binary.AppendUvarint(append(dst, tagSeries), uint64(size))
	all := d.all
	var run span // labels that follow each other in texts are copied together
	for _, label := range d.series {
		if label.start != run.end {
			dst = append(dst, all[run.start:run.end]...)
			run.start = label.start
		}
		run.end = label.end
	}
	return append(append(dst, all[run.start:run.end]...), tail...)
}

// readLabels reads the labels of the next series into d.series, and returns their size. d.series still has the labels
// of the previous series, so refSame leaves an element as it is. It sets isDamaged if a reference is invalid or the
// labels exceed room.
func (d *decoder) readLabels(room int) (size int) {
	column, series := d.columns[refs], d.series
	for i := 0; size <= room && !d.isDamaged; i++ {
		for ; i < len(series) && len(column) > 0 && column[0] == refSame; i++ {
			size += int(series[i].end - series[i].start)
			column = column[1:]
		}
		ref, n := binary.Uvarint(column)
		if n <= 0 {
			break
		}
		column = column[n:]
		switch {
		case ref >= refFirst && ref-refFirst < uint64(len(d.labels)):
			series = setAt(series, i, d.labels[ref-refFirst])
		case ref == refNew:
			series = setAt(series, i, d.readNewLabel())
		case ref == refEnd:
			d.columns[refs], d.series = column, series[:i]
			return size
		default:
			d.isDamaged = true
			return 0
		}
		size += int(series[i].end - series[i].start)
	}
	d.isDamaged = true
	return 0
}

// readNewLabel takes the next label from the column texts, and adds it to d.labels so that later series can refer to it
// by number.
func (d *decoder) readNewLabel() (label span) {
	_, size := measureField(d.columns[texts], tagLabel)
	if size < labelSizeMin {
		d.isDamaged = true
		return label
	}
	if len(d.labels) > 0 {
		label.start = d.labels[len(d.labels)-1].end
	}
	label.end = label.start + uint32(size)
	d.labels = append(d.labels, label)
	d.advance(texts, size)
	return label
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
