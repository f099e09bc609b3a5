package columns

import "encoding/binary"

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
