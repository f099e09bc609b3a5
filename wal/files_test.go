package wal_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

// The helpers of this file follow the description of format version 1, and share no code with the log.

// segmentFile describes a segment by the two numbers in its file name.
type segmentFile struct{ id, base uint64 }

func (s segmentFile) name() string { return fmt.Sprintf("%020d-%020d.wal", s.id, s.base) }
func (s segmentFile) path() string { return filepath.Join("/wal", s.name()) }

// listSegments returns the segments in a file system, oldest first.
func listSegments(fsys *memFS) (segments []segmentFile) {
	for _, path := range slices.Sorted(maps.Keys(fsys.names)) {
		var s segmentFile
		if _, err := fmt.Sscanf(path, "/wal/%d-%d.wal", &s.id, &s.base); err == nil {
			segments = append(segments, s)
		}
	}
	return segments
}

func lastSegment(fsys *memFS) segmentFile {
	segments := listSegments(fsys)
	return segments[len(segments)-1]
}

// offsetOf returns the offset in the segment's file at which the entry with this index begins, or will begin.
func (s segmentFile) offsetOf(fsys *memFS, index uint64) int {
	offset := wal.FrameStart
	for range index - s.base {
		_, padded := frameLength(fsys.names[s.path()].data[offset:])
		offset += padded
	}
	return offset
}

// frameLength returns the length of the frame at the start of b, without and with padding.
func frameLength(b []byte) (length, padded int) {
	length = wal.FrameHeaderBytes + int(binary.LittleEndian.Uint32(b[4:])) + int(binary.LittleEndian.Uint32(b[32:]))
	return length, (length + 7) &^ 7
}

func checksum(parts ...[]byte) uint32 {
	return crc32.Checksum(slices.Concat(parts...), crc32.MakeTable(crc32.Castagnoli))
}

// newHeader returns the header of a segment or a slot of the file "first", padded with zeros to size bytes.
func newHeader(size int, magic string, fields ...uint64) []byte {
	header := resized([]byte(magic), size)
	for i, field := range fields {
		binary.LittleEndian.PutUint64(header[16+8*i:], field)
	}
	setVersion(header, 1)
	return header
}

// setVersion writes a format version into a header, and makes its checksum right.
func setVersion(header []byte, version uint32) {
	binary.LittleEndian.PutUint32(header[8:], version)
	binary.LittleEndian.PutUint32(header[60:], checksum(header[:60]))
}

// storedFrames stores entries one by one in a new log, and closes it. It returns the files, and the frames of the only segment.
func storedFrames(t testing.TB, s *script, first, last uint64) (*memFS, []byte) {
	fsys := newMemFS()
	w := mustOpen(t, inPlace(fsys))
	for index := first; index <= last; index++ {
		expect.NoError(t, w.StoreLog(s.entry(index)))
	}
	mustClose(t, w)
	segment := lastSegment(fsys)
	return fsys, fsys.names[segment.path()].data[wal.FrameStart:segment.offsetOf(fsys, last+1)]
}
