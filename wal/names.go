package wal

import (
	"fmt"
	"path/filepath"
)

// segmentName is the name of a segment's file. It has the segment's id and its base, which is the index of its first entry.
type segmentName struct{ id, base uint64 }

func (n segmentName) String() string { return fmt.Sprintf("%020d-%020d.wal", n.id, n.base) }

func parseSegmentName(file string) (n segmentName, ok bool) {
	_, err := fmt.Sscanf(file, "%d-%d.wal", &n.id, &n.base)
	return n, err == nil && n.id > 0 && n.base > 0 && n.String() == file
}

func isSegmentName(file string) bool {
	_, ok := parseSegmentName(file)
	return ok
}

func spareName(number uint64) string { return fmt.Sprintf("%020d.spare", number) }

func parseSpareName(file string) (number uint64, ok bool) {
	_, err := fmt.Sscanf(file, "%d.spare", &number)
	return number, err == nil && spareName(number) == file
}

func isNameOfSpareSegment(file string) bool {
	_, ok := parseSpareName(file)
	return ok
}

func spareFilePath(dir string, number uint64) string { return filepath.Join(dir, spareName(number)) }
