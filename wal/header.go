package wal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

const (
	formatVersion = 1
	headerBytes   = 64 // length of a segment's header, and of a slot in the file "first"
	headerFields  = 5
)

// encodeHeader returns the header of a segment, or a slot of the file "first".
//
//	 0  [8]byte     magic
//	 8  uint32      version, 1
//	12  uint32      zero
//	16  [5]uint64   fields; unused ones are zero
//	56  uint32      zero
//	60  uint32      CRC32C of the 60 bytes before
func encodeHeader(magic string, fields ...uint64) []byte {
	h := make([]byte, headerBytes)
	copy(h, magic)
	binary.LittleEndian.PutUint32(h[8:], formatVersion)
	for i, field := range fields {
		binary.LittleEndian.PutUint64(h[16+8*i:], field)
	}
	binary.LittleEndian.PutUint32(h[60:], crc32.Checksum(h[:60], castagnoli))
	return h
}

// decodeHeader returns the fields of a header. The error is a *frameError, unless the header has another format version.
func decodeHeader(magic string, h []byte) (fields [headerFields]uint64, err error) {
	if want, got := binary.LittleEndian.Uint64([]byte(magic)), binary.LittleEndian.Uint64(h); want != got {
		return fields, &frameError{field: "magic", want: want, got: got}
	}
	if want, got := binary.LittleEndian.Uint32(h[60:]), crc32.Checksum(h[:60], castagnoli); want != got {
		return fields, &frameError{field: "header checksum", want: uint64(want), got: uint64(got)}
	}
	if v := binary.LittleEndian.Uint32(h[8:]); v != formatVersion {
		return fields, fmt.Errorf("%w %d, this build reads version %d", ErrVersion, v, formatVersion)
	}
	for i := range fields {
		fields[i] = binary.LittleEndian.Uint64(h[16+8*i:])
	}
	return fields, nil
}
