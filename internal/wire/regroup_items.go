package wire

import (
	"encoding/binary"
	"math/bits"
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
