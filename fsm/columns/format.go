// Package columns stores a remote write 1.0 message in columns, which take less than half the bytes of the same message
// as zstd. A body stands alone, and decodes to exactly the bytes that were encoded, whatever those are.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - message: the uncompressed protobuf of a write request.
//   - body: a message in this format.
//   - record: one top-level field of the message, usually a series.
//   - column: one kind of data of all records, such as the label texts or the sample times.
//   - kind: a byte for each record that says which columns have its data.
//   - tail: the part of a series after its labels.
//   - verbatim: stored as the bytes that the message has.
//
// # Format
//
//	magic | size of the message | size of each column | one zstd frame with all columns
//
// Numbers are varints. Each column begins a new block of the frame, and so gets entropy tables of its own. The message
// is a row of records, with one byte in the column kinds for each. The constants below say what the other columns have
// for it. The format is part of feature level 6, and never changes.
package columns

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
)

// magic begins every body. A Snappy block that began like this would copy bytes before it has any.
const magic = "HCL1"

// The columns, in the order of the frame.
const (
	texts    = iota // each distinct label once, as a whole protobuf field
	refs            // for each series a reference to each label, and then refEnd
	kinds           // for each record its kind
	times           // for each sample the time since the previous sample, signed
	integers        // signed
	floats          // 8 bytes each, little-endian
	verbatim        // bytes of the message, each run with its length in front
	columnCount
)

// The kinds of records. The first three are series that consist of labels and one sample.
const (
	kindZero      = iota // the sample has no field for its value
	kindInteger          // its value is in integers
	kindFloat            // its value is in floats
	kindOtherTail        // a series with anything else after its labels, such as an exemplar; that is in verbatim
	kindVerbatim         // not a series, but for example metadata; all of it is in verbatim
)

// The references to labels.
const (
	refEnd   = iota // the series has no more labels
	refSame         // the label that the series before has at this position
	refNew          // the next label in texts
	refFirst        // the first label in texts; higher numbers are the labels after it
)

// The first bytes of protobuf fields.
const (
	tagSeries = 0x0a
	tagLabel  = 0x0a
	tagSample = 0x12
	tagValue  = 0x09
	tagTime   = 0x10
)

// These limits bound the memory that a damaged body can take.
const (
	sizeMax      = 8 << 20 // of the message, and of all columns together; the Snappy of one entry expands to less
	labelSizeMin = 8       // a label with one character each for name and value
)

// span is where a label is: in the message while it is encoded, and in texts while it is decoded.
type span struct{ start, end uint32 }

var errDamaged = errors.New("body has damaged columns")

// HasMagic reports whether a body claims to have this format.
func HasMagic(body []byte) bool { return bytes.HasPrefix(body, []byte(magic)) }

// DecodedLen returns the size that a body declares for its message.
func DecodedLen(body []byte) (int, error) {
	h, err := readHeader(body)
	return h.message, err
}

// header has the sizes that a body declares.
type header struct {
	message, allColumns int
	columns             [columnCount]int
	frame               []byte
}

// readHeader returns the sizes that a body declares, and its zstd frame. It rejects sizes above sizeMax, so that a
// damaged body cannot make the decoder allocate more.
func readHeader(body []byte) (h header, err error) {
	rest, ok := bytes.CutPrefix(body, []byte(magic))
	if !ok {
		return header{}, fmt.Errorf("%w: it does not begin with %q", errDamaged, magic)
	}
	var sizes [1 + columnCount]int
	for i := range sizes {
		size, n := binary.Uvarint(rest)
		if n <= 0 || size > sizeMax {
			return header{}, fmt.Errorf("%w: size %d of its header is not a number up to %d", errDamaged, i, sizeMax)
		}
		sizes[i] = int(size)
		rest = rest[n:]
	}
	h = header{message: sizes[0], columns: [columnCount]int(sizes[1:]), frame: rest}
	for _, size := range h.columns {
		h.allColumns += size
	}
	if h.allColumns > sizeMax {
		return header{}, fmt.Errorf("%w: they declare %d bytes, want at most %d", errDamaged, h.allColumns, sizeMax)
	}
	return h, nil
}

// measureField returns the size of the tag and length of the field at the start of b, and its whole size. Both are zero
// unless the field has this tag, is complete, and has its length in the shortest form.
func measureField(b []byte, tag byte) (head, size int) {
	if len(b) < 2 || b[0] != tag {
		return 0, 0
	}
	length, n := binary.Uvarint(b[1:])
	isPadded := n > 1 && b[n] == 0
	if n <= 0 || isPadded || length > uint64(len(b)-1-n) {
		return 0, 0
	}
	return 1 + n, 1 + n + int(length)
}

// sample is the only sample of a series.
type sample struct {
	hasValue  bool
	valueBits uint64
	time      int64
}

// sampleSizeMax is the most that appendTo appends.
const sampleSizeMax = 2 + 1 + 8 + 1 + binary.MaxVarintLen64

// appendTo appends the sample as a field of its series.
func (s sample) appendTo(dst []byte) []byte {
	dst = append(dst, tagSample, 0)
	start := len(dst)
	if s.hasValue {
		dst = binary.LittleEndian.AppendUint64(append(dst, tagValue), s.valueBits)
	}
	dst = binary.AppendUvarint(append(dst, tagTime), uint64(s.time))
	dst[start-1] = byte(len(dst) - start)
	return dst
}
