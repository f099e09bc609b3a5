package wire_test

import "google.golang.org/protobuf/encoding/protowire"

// Field numbers of a request, from the specifications of remote write.
const (
	numSeriesV1   = 1
	numMetadataV1 = 3
	numSymbols    = 4
	numSeriesV2   = 5
)

// Field numbers of a series.
const (
	numLabels     = 1
	numSamples    = 2
	numMetadataV2 = 5
)

// bytesField returns a length-delimited field.
func bytesField(num byte, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, protowire.Number(num), protowire.BytesType), content)
}

// protoField is one field of a message.
type protoField struct {
	num     int32
	typ     protowire.Type
	value   uint64 // of a varint
	content []byte // without tag and length
	whole   []byte
}

// splitMessage returns the fields of a message that the generated decoder accepts.
func splitMessage(raw []byte) (all []protoField) {
	for len(raw) > 0 {
		tag, start := consumeVarint(raw)
		f, size := protoField{num: int32(tag >> 3), typ: protowire.Type(tag & 7)}, 0
		switch f.typ {
		case protowire.VarintType:
			f.value, size = consumeVarint(raw[start:])
		case protowire.BytesType:
			length, n := consumeVarint(raw[start:])
			start, size = start+n, int(length)
		default:
			size = protowire.ConsumeFieldValue(protowire.Number(f.num), f.typ, raw[start:])
		}
		f.content, f.whole = raw[start:start+size], raw[:start+size]
		all, raw = append(all, f), raw[start+size:]
	}
	return all
}

// consumeVarint returns a number and its size. Like the generated decoder it drops bits beyond 64, which protowire would refuse.
func consumeVarint(b []byte) (v uint64, size int) {
	for i := 0; ; i++ {
		if v |= uint64(b[i]&0x7f) << (7 * i); b[i] < 0x80 {
			return v, i + 1
		}
	}
}
