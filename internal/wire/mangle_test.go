package wire_test

import (
	"encoding/binary"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"pgregory.net/rapid"

	"github.com/highlander-io/highlander/internal/wire"
)

// drawOddEncoding returns a request in an encoding that no sender uses: fields in another order, overlong numbers, packed fields split or
// unpacked, and values given twice. It means the same, because only fields of different numbers change their order.
func drawOddEncoding(t *rapid.T, p wire.Protocol) []byte {
	return mangler{t}.message(drawBody(t, p), map[wire.Protocol]*shape{wire.V1: &shapeV1, wire.V2: &shapeV2}[p])
}

// shape says which fields of a message hold messages or packed numbers.
type shape struct{ fields map[int32]*shape }

var (
	leaf, varints, doubles, metadataAs = &shape{}, &shape{}, &shape{}, &shape{}

	histogramAs = &shape{map[int32]*shape{8: leaf, 9: varints, 10: doubles, 11: leaf, 12: varints, 13: doubles, 16: doubles}}
	seriesV1    = &shape{map[int32]*shape{1: leaf, 2: leaf, 3: {map[int32]*shape{1: leaf}}, 4: histogramAs}}
	seriesV2    = &shape{map[int32]*shape{1: varints, 2: leaf, 3: histogramAs, 4: {map[int32]*shape{1: varints}}, 5: metadataAs}}
	shapeV1     = shape{map[int32]*shape{numSeriesV1: seriesV1, numMetadataV1: leaf}}
	shapeV2     = shape{map[int32]*shape{numSeriesV2: seriesV2}}
)

type mangler struct{ t *rapid.T }

func (m mangler) chance(n int) bool { return rapid.IntRange(0, n).Draw(m.t, "chance") == 0 }

// varint appends a number, sometimes with bytes that add nothing.
func (m mangler) varint(dst []byte, v uint64) []byte {
	dst = binary.AppendUvarint(dst, v)
	if v < 1<<56 && m.chance(8) {
		dst[len(dst)-1] |= 0x80
		dst = append(dst, 0x80, 0)
	}
	return dst
}

func (m mangler) tag(num int32, typ protowire.Type) []byte {
	return m.varint(nil, uint64(num)<<3|uint64(typ))
}

func (m mangler) bytes(num int32, content []byte) []byte {
	return append(m.varint(m.tag(num, protowire.BytesType), uint64(len(content))), content...)
}

func (m mangler) message(raw []byte, s *shape) []byte {
	var all [][]byte
	var numbers []int32
	for _, f := range splitMessage(raw) {
		for _, encoding := range m.field(f, s.fields[f.num]) {
			all, numbers = append(all, encoding), append(numbers, f.num)
		}
	}
	for i := 1; i < len(all); i++ {
		if a, b := numbers[i-1], numbers[i]; a != b && a != numSymbols && m.chance(2) {
			all[i-1], all[i], numbers[i-1], numbers[i] = all[i], all[i-1], b, a
		}
	}
	return slices.Concat(all...)
}

// field returns one or more fields that mean the same as a field.
func (m mangler) field(f protoField, inner *shape) [][]byte {
	body := f.content
	isKnown := f.num < 8 || f.num == 15 // unknown fields must stay as they are
	switch {
	case f.typ == protowire.VarintType && isKnown:
		return m.perhapsTwice(binary.AppendUvarint(m.tag(f.num, f.typ), 3), m.varint(m.tag(f.num, f.typ), f.value))
	case f.typ == protowire.Fixed64Type && isKnown:
		return m.perhapsTwice(binary.LittleEndian.AppendUint64(m.tag(f.num, f.typ), math.Float64bits(-7)),
			append(m.tag(f.num, f.typ), body...))
	case f.typ != protowire.BytesType || inner == nil:
		return [][]byte{f.whole}
	case inner == varints:
		return m.split(f.num, body, protowire.VarintType, func(p int) int { _, n := protowire.ConsumeVarint(body[p:]); return p + n })
	case inner == doubles:
		return m.split(f.num, body, protowire.Fixed64Type, func(p int) int { return p + 8 })
	case inner == metadataAs: // decoders join several metadata messages of a series
		cut := 0
		for _, part := range splitMessage(body) {
			if cut += len(part.whole); m.chance(1) {
				break
			}
		}
		return [][]byte{m.bytes(f.num, body[:cut]), m.bytes(f.num, body[cut:])}
	}
	return [][]byte{m.bytes(f.num, m.message(body, inner))}
}

// perhapsTwice sometimes puts another value in front, which then does not count.
func (m mangler) perhapsTwice(other, field []byte) [][]byte {
	if m.chance(6) {
		return [][]byte{other, field}
	}
	return [][]byte{field}
}

// split writes packed numbers one by one, or as several packed fields.
func (m mangler) split(num int32, body []byte, typ protowire.Type, next func(int) int) (all [][]byte) {
	for p := 0; p < len(body); {
		end := next(p)
		if m.chance(1) {
			all = append(all, append(m.tag(num, typ), body[p:end]...))
		} else {
			for end < len(body) && !m.chance(3) {
				end = next(end)
			}
			all = append(all, m.bytes(num, body[p:end]))
		}
		p = end
	}
	return all
}
