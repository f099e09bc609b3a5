package wire

import (
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"
)

// appendTag appends the tag and the length n of a length-delimited field. The field number num must be below 16.
func appendTag(dst []byte, num byte, n int) []byte {
	return binary.AppendUvarint(append(dst, num<<3|typeBytes), uint64(n))
}

// appendText appends a string field, unless the string is empty, as encoders do.
func appendText(dst []byte, num byte, text string) []byte {
	if text == "" {
		return dst
	}
	return append(appendTag(dst, num, len(text)), text...)
}

// appendNumber appends a varint field, unless the number is zero, as encoders do.
func appendNumber(dst []byte, num byte, v uint64) []byte {
	if v == 0 {
		return dst
	}
	return binary.AppendUvarint(append(dst, num<<3|typeVarint), v)
}

// appendLabel appends a label of a 1.0 series.
func appendLabel(dst []byte, l Label) []byte {
	if size := 4 + len(l.Name) + len(l.Value); size < 0x80 && l.Name != "" && l.Value != "" { // nearly every label has this short encoding
		dst = append(dst, fieldLabels<<3|typeBytes, byte(size), 1<<3|typeBytes, byte(len(l.Name)))
		dst = append(append(dst, l.Name...), 2<<3|typeBytes, byte(len(l.Value)))
		return append(dst, l.Value...)
	}
	dst = appendTag(dst, fieldLabels, sizeOfText(l.Name)+sizeOfText(l.Value))
	return appendText(appendText(dst, 1, l.Name), 2, l.Value)
}

// appendSeriesV1 appends a 1.0 series. rest has its encoded fields besides the labels.
func appendSeriesV1(dst []byte, labels []Label, rest []byte) []byte {
	size := len(rest)
	for i := range labels {
		size += 1 + protowire.SizeBytes(sizeOfText(labels[i].Name)+sizeOfText(labels[i].Value))
	}
	dst = appendTag(dst, requestSeriesV1, size)
	for _, l := range labels {
		dst = appendLabel(dst, l)
	}
	return append(dst, rest...)
}

// sizeOfText returns how many bytes appendText appends.
func sizeOfText(text string) int {
	if text == "" {
		return 0
	}
	return 1 + protowire.SizeBytes(len(text))
}

// appendPackedRefs appends the label references of a series or exemplar, unless there are none.
func appendPackedRefs(dst []byte, refs []uint32) []byte {
	if len(refs) == 0 {
		return dst
	}
	from := len(dst)
	for _, ref := range refs {
		dst = binary.AppendUvarint(dst, uint64(ref))
	}
	return frameField(dst, from, fieldLabels)
}

// frameField turns everything that was appended to dst since a position into one length-delimited field. It puts tag and length in front.
func frameField(dst []byte, from int, num byte) []byte {
	size := len(dst) - from
	var head [11]byte
	n := len(appendTag(head[:0], num, size))
	dst = append(dst, head[:n]...)
	copy(dst[from+n:], dst[from:from+size])
	copy(dst[from:], head[:n])
	return dst
}
