package wire

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Wire types of the protobuf encoding.
const (
	typeVarint  = 0
	typeFixed64 = 1
	typeBytes   = 2
	typeFixed32 = 5
)

// What this package expects of a body and the generated decoder does not. DECISIONS.md gives the reasons.
const (
	expectedType         = "a field of wire type 0, 1, 2 or 5" // so no groups, which are wire types 3 and 4
	expectedWithin       = "packed numbers that end with their field"
	expectedSymbolsFirst = "all symbols before the first series"
	expectedEmptySymbol  = "an empty first symbol"
)

// DamageError says where a body is damaged. The whole body is rejected.
type DamageError struct {
	Protocol Protocol
	Offset   int    // position of the damage in the decoded body
	Expected string // what the body should have at Offset
	Got      string
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("%s body is damaged at byte %d: expected %s, got %s", e.Protocol, e.Offset, e.Expected, e.Got)
}

// fields walks over the fields of a message. b is the whole body up to the end of the message. So each position is an offset into the body,
// and errors can name it.
type fields struct {
	b          []byte
	pos        int    // where the next field begins
	head       int    // where the current field begins, with its tag
	start, end int    // where the content of the current field begins and ends
	value      uint64 // value of the current field if it is a varint
	err        error  // the error that ended the walk
	num        int32
	typ        uint8
}

// next reads the next field. It returns false at the end of the message, and after an error.
func (f *fields) next() bool {
	b, pos := f.b, f.pos
	if pos+3 <= len(b) && b[pos]&0x87 == typeBytes && b[pos] > typeBytes { // fast path: the length of nearly every field takes one or two bytes
		size, start := int(b[pos+1]), pos+2
		if size >= 0x80 {
			size, start = size&0x7f|int(b[pos+2])<<7, pos+3
		}
		if end := start + size; end <= len(b) && (start == pos+2 || b[pos+2] < 0x80) {
			f.num, f.typ = int32(b[pos]>>3), typeBytes
			f.head, f.start, f.end, f.pos = pos, start, end, end
			return true
		}
	}
	if pos+2 <= len(b) && b[pos]&0x87 == typeVarint && b[pos] > 7 && b[pos+1] < 0x80 {
		f.num, f.typ, f.value = int32(b[pos]>>3), typeVarint, uint64(b[pos+1])
		f.head, f.start, f.end, f.pos = pos, pos+1, pos+2, pos+2
		return true
	}
	return pos < len(b) && f.readAnyField()
}

// readAnyField reads a field of any type and length. Like the generated decoder, it cuts the field number to 32 bits.
func (f *fields) readAnyField() bool {
	tag, p := varint(f.b, f.pos)
	if p < 0 {
		return f.stopWithDamage(f.pos, "a field's tag", varintErrorText(p))
	}
	f.head, f.start, f.num, f.typ = f.pos, p, int32(tag>>3), uint8(tag&7)
	if f.num <= 0 {
		return f.stopWithDamage(f.pos, "a field number above zero", fmt.Sprint(f.num))
	}
	size := uint64(0)
	switch f.typ {
	case typeVarint:
		f.value, p = varint(f.b, p)
	case typeFixed64:
		size = 8
	case typeFixed32:
		size = 4
	case typeBytes:
		size, p = varint(f.b, p)
		f.start = p
	default:
		return f.stopWithDamage(f.pos, expectedType, fmt.Sprintf("type %d", f.typ))
	}
	switch {
	case p < 0:
		return f.stopWithDamage(f.head, fmt.Sprintf("field %d", f.num), varintErrorText(p))
	case size > uint64(len(f.b)-p):
		return f.stopWithDamage(f.head, fmt.Sprintf("field %d of %d bytes", f.num, size), fmt.Sprintf("the end of its message at byte %d", len(f.b)))
	}
	f.end = p + int(size)
	f.pos = f.end
	return true
}

// stopWithDamage ends the walk with a DamageError.
func (f *fields) stopWithDamage(offset int, expected, got string) bool {
	f.stopOnError(&DamageError{Offset: offset, Expected: expected, Got: got})
	return false
}

// stopOnError ends the walk if err is not nil.
func (f *fields) stopOnError(err error) {
	if err != nil {
		f.err, f.pos = err, len(f.b)
	}
}

// hasType says whether the current field has the expected wire type. If not, the walk ends with an error.
func (f *fields) hasType(typ uint8, what string) bool {
	return f.typ == typ || f.stopWithWrongType(what)
}

func (f *fields) stopWithWrongType(what string) bool {
	return f.stopWithDamage(f.start, what, fmt.Sprintf("wire type %d", f.typ))
}

// number returns the value of the current field, which must be a varint. Any other type ends the walk with an error.
func (f *fields) number(what string) uint64 {
	if !f.hasType(typeVarint, what) {
		return 0
	}
	return f.value
}

// double returns the value of the current field, which must be a floating point number. Any other type ends the walk with an error.
func (f *fields) double(what string) float64 {
	if !f.hasType(typeFixed64, what) {
		return 0
	}
	return math.Float64frombits(binary.LittleEndian.Uint64(f.b[f.start:]))
}

// nested returns a walk over the message inside the current field.
func (f *fields) nested() fields { return fields{b: f.b[:f.end], pos: f.start} }

// appendRefs appends the symbol references in a field to dst. A message has its references packed into one field, or one in each field.
func appendRefs(dst []uint32, f *fields) []uint32 {
	if f.typ != typeVarint && !f.hasType(typeBytes, "label references") {
		return dst
	}
	b := f.b[:f.end]
	for p := f.start; p < len(b); {
		v, next := uint64(b[p]), p+1
		if v >= 0x80 { // references of two bytes are nearly as common as those of one byte
			if p+1 < len(b) && b[p+1] < 0x80 {
				v, next = v&0x7f|uint64(b[p+1])<<7, p+2
			} else if v, next = varintLong(b, p); next < 0 {
				f.stopWithDamage(p, expectedWithin, varintErrorText(next))
				return dst
			}
		}
		dst, p = append(dst, uint32(v)), next
	}
	return dst
}

// What varint returns for a damaged number, instead of the next position.
const (
	cutShort = -1 // the message ends within the number
	overlong = -2 // the number has more than ten bytes
)

func varintErrorText(code int) string {
	if code == overlong {
		return "a number of more than ten bytes"
	}
	return "the end of its message"
}

// varint reads a base-128 number of up to ten bytes, and returns the next position. Like the generated decoder, it drops bits beyond 64.
func varint(b []byte, pos int) (uint64, int) {
	if pos < len(b) && b[pos] < 0x80 {
		return uint64(b[pos]), pos + 1
	}
	return varintLong(b, pos)
}

func varintLong(b []byte, pos int) (v uint64, next int) {
	for shift := uint(0); shift < 64; shift += 7 {
		if pos >= len(b) {
			return 0, cutShort
		}
		c := b[pos]
		pos++
		v |= uint64(c&0x7f) << shift
		if c < 0x80 {
			return v, pos
		}
	}
	return 0, overlong
}

// decodeSixByteVarint decodes a number that takes exactly the lowest six bytes of x. Milliseconds since 1970 take six bytes from 2004 to
// 2109. ok is false if the number has another size.
func decodeSixByteVarint(x uint64) (v uint64, ok bool) {
	const more, last = 0x8080808080, 0x80 << 40
	if x&(more|last) != more {
		return 0, false
	}
	return x&0x7f | x>>1&(0x7f<<7) | x>>2&(0x7f<<14) | x>>3&(0x7f<<21) | x>>4&(0x7f<<28) | x>>5&(0x7f<<35), true
}
