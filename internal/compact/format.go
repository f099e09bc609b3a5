package compact

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

const (
	// ContentEncoding is the Content-Encoding of a compact body.
	ContentEncoding = "highlander-compact"
	// Capability is the name by which a receiver advertises this version of the format.
	Capability = "compact1"
	// Header is the response header that confirms the decoding.
	Header = "Highlander-Compact"
)

// The values of Header.
const (
	Decoded     = "ok"   // the receiver has decoded the body, and keeps its definitions
	DecodedFull = "full" // the receiver has decoded the body, but has no memory for its definitions
)

const (
	// SeriesMax is the number of ids in a session. Further series are sent with their labels every time.
	SeriesMax = 1 << 22
	// MessageBytesMax is the largest size of a message, and of all its columns together.
	MessageBytesMax = 1 << 30

	labelsMax = 256 // in a key; further labels of a series go into the record's tail
	version   = 1
	// magic makes a body invalid for Snappy, which reads it as an empty block that is followed by garbage.
	magic = 0
)

var (
	// ErrDamaged means that a body is not valid, whatever the dictionary contains.
	ErrDamaged = errors.New("the compact body is damaged")
	// ErrUnknownSeries means that a body needs definitions that the receiver does not have.
	ErrUnknownSeries = errors.New("the compact body refers to unknown series; send it again with their labels")
)

func damaged(why string) error { return fmt.Errorf("%w: %s", ErrDamaged, why) }

type column int

const (
	colLabels column = iota
	colLabelSizes
	colRefs
	colFlags
	colIDs
	colTimes
	colKinds
	colNumbers
	colExponents
	colMantissas
	colTails
	columnCount
)

// The flags of a record.
const (
	flagDefines = 1 << iota // its key is in colRefs
	flagNoID                // its key is not for the dictionary
	flagJump                // its id is not the previous id plus one
	flagTimes               // its timestamps differ from the previous record's
	flagTail                // it has bytes in colTails
	flagOther               // it is not a series
	flagsEnd
)

// The codes in colRefs.
const (
	refEnd   = iota // the key is complete
	refSame         // the label that the previous definition has at this position
	refNew          // the next label of colLabels
	refFirst        // plus the number of an earlier label of this body
)

type header struct {
	session    uint64
	checksum   [16]byte
	generation uint64
	size       int
	columns    [columnCount]int
}

const fixedHeaderBytes = 2 + 8 + 16

func (h *header) appendTo(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, magic, version), h.session)
	dst = append(dst, h.checksum[:]...)
	dst = binary.AppendUvarint(dst, h.generation)
	dst = binary.AppendUvarint(dst, uint64(h.size))
	for _, size := range h.columns {
		dst = binary.AppendUvarint(dst, uint64(size))
	}
	return dst
}

// Body is a received body of which only the header has been read.
type Body struct {
	header
	columnBytes int
	frame       []byte
}

// Parse reads the header of a body, so that the caller can check the declared sizes before any memory is allocated.
// The result refers to data. Errors wrap ErrDamaged.
func Parse(data []byte) (*Body, error) {
	if len(data) < fixedHeaderBytes || data[0] != magic {
		return nil, damaged("it has no header")
	}
	if data[1] != version {
		return nil, damaged(fmt.Sprintf("expected format version %d, got %d", version, data[1]))
	}
	b := &Body{}
	b.session = binary.LittleEndian.Uint64(data[2:])
	b.checksum = [16]byte(data[10:])
	rest := cursor{rest: data[fixedHeaderBytes:]}
	b.generation = rest.unsigned()
	b.size = rest.atMost(MessageBytesMax)
	for c := range b.columns {
		b.columns[c] = rest.atMost(MessageBytesMax - b.columnBytes)
		b.columnBytes += b.columns[c]
	}
	if rest.isBad {
		return nil, damaged("its header is truncated, or declares more than 1 GiB")
	}
	b.frame = rest.rest
	return b, nil
}

// MessageBytes returns the declared size of the message.
func (b *Body) MessageBytes() int { return b.size }

// WorkingBytes returns the memory that decoding needs in addition to the message.
func (b *Body) WorkingBytes() int64 {
	const perLabel = 8 // its offset, and its number in the dictionary
	return int64(b.columnBytes) + perLabel*int64(b.columns[colLabelSizes])
}

// cursor reads untrusted bytes. A read that fails sets isBad, and returns a zero value.
type cursor struct {
	rest  []byte
	isBad bool
}

func (c *cursor) unsigned() uint64 {
	v, n := binary.Uvarint(c.rest)
	if n <= 0 {
		c.isBad = true
		return 0
	}
	c.rest = c.rest[n:]
	return v
}

func (c *cursor) signed() int64 {
	v := c.unsigned()
	return int64(v>>1) ^ -int64(v&1)
}

func (c *cursor) atMost(limit int) int {
	v := c.unsigned()
	if v > uint64(limit) {
		c.isBad = true
		return 0
	}
	return int(v)
}

func (c *cursor) bytes(n int) []byte {
	if n > len(c.rest) {
		c.isBad = true
		return nil
	}
	taken := c.rest[:n]
	c.rest = c.rest[n:]
	return taken
}

// scales are the factors that turn usual values into integers. The first is for memory sizes, which are whole pages.
var scales = [...]float64{1.0 / 4096, 1, 10, 100, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9}

// The codes in colKinds. Values are handled as their bits, so that every NaN is preserved.
const (
	kindSame = iota // as the previous value
	kindZero
	kindStale
	kindRaw
	// kindAdjusted precedes a scaled value, and adds a small number to its bits. Sums of durations, such as
	// 0.30000000000000004, differ from a short decimal only by rounding errors.
	kindAdjusted
	kindAbsolute                              // plus an index of scales
	kindDelta    = kindAbsolute + len(scales) // plus an index of scales
	kindsEnd     = kindDelta + len(scales)
)

const (
	staleMarker   = 0x7ff0000000000002
	adjustmentMax = 63 // fits one byte
)

// toInteger returns a value in units of a scale. It returns 0 for NaN and for large values, whose conversion would
// depend on the processor.
func toInteger(value uint64, scale int) int64 {
	if f := math.RoundToEven(math.Float64frombits(value) * scales[scale]); math.Abs(f) < 1<<53 {
		return int64(f)
	}
	return 0
}

func fromInteger(n int64, scale int) uint64 { return math.Float64bits(float64(n) / scales[scale]) }

func abs(n int64) int64 { return max(n, -n) }

// writeValue writes a value that follows previous. That is the previous sample of the series or, for its first sample,
// the first sample of the previous series, which is often the next lower bucket of the same histogram.
func (e *encoder) writeValue(previous, value uint64) {
	switch value {
	case previous:
		e.unsigned(colKinds, kindSame)
	case 0:
		e.unsigned(colKinds, kindZero)
	case staleMarker:
		e.unsigned(colKinds, kindStale)
	default:
		e.writeNumber(previous, value)
	}
}

func (e *encoder) writeNumber(previous, value uint64) {
	for scale := range scales {
		n := toInteger(value, scale)
		adjustment := int64(value - fromInteger(n, scale))
		if adjustment < -adjustmentMax || adjustment > adjustmentMax {
			continue
		}
		if adjustment != 0 {
			e.unsigned(colKinds, kindAdjusted)
			e.signed(colNumbers, adjustment)
		}
		// A value that occurs in several series compresses only in its absolute form, so a delta must be clearly shorter.
		if delta := n - toInteger(previous, scale); abs(delta) < abs(n)/2 {
			e.unsigned(colKinds, kindDelta+scale)
			e.signed(colNumbers, delta)
		} else {
			e.unsigned(colKinds, kindAbsolute+scale)
			e.signed(colNumbers, n)
		}
		return
	}
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], value)
	e.unsigned(colKinds, kindRaw)
	e.bytes(colExponents, raw[:2])
	e.bytes(colMantissas, raw[2:])
}

func (d *decoder) readValue(previous uint64) uint64 {
	kinds, numbers := &d.columns[colKinds], &d.columns[colNumbers]
	var adjustment uint64
	kind := kinds.atMost(kindsEnd - 1)
	switch kind {
	case kindSame:
		return previous
	case kindZero:
		return 0
	case kindStale:
		return staleMarker
	case kindRaw:
		var raw [8]byte
		copy(raw[:2], d.columns[colExponents].bytes(2))
		copy(raw[2:], d.columns[colMantissas].bytes(6))
		return binary.BigEndian.Uint64(raw[:])
	case kindAdjusted:
		adjustment = uint64(numbers.signed())
		kind = kinds.atMost(kindsEnd - 1)
	}
	switch {
	case kind >= kindDelta:
		scale := kind - kindDelta
		return fromInteger(toInteger(previous, scale)+numbers.signed(), scale) + adjustment
	case kind >= kindAbsolute:
		return fromInteger(numbers.signed(), kind-kindAbsolute) + adjustment
	}
	kinds.isBad = true
	return 0
}
