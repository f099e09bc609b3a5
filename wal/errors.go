package wal

import (
	"errors"
	"fmt"
	"strings"
)

var (
	// ErrReclaimed means that a Reader has asked for an entry that was deleted.
	ErrReclaimed = errors.New("wal: the entry was deleted")
	// ErrVersion means that a file of the log is whole, and has a format that this build does not know.
	ErrVersion = errors.New("format version")
	// ErrClosed means that the log was used after Close.
	ErrClosed = errors.New("wal: closed")
	// ErrGap means that StoreLogs got entries that do not follow the log's last index. Nothing was stored, and the log is not damaged. But
	// a Raft node must not go on after it.
	ErrGap = errors.New("wal: entries do not continue the log")
)

// CorruptError means that entries cannot be read any more, though they were durable once. The node must be replaced or repaired. Keep its
// directory, to find the cause.
type CorruptError struct {
	Segment uint64 // id of the damaged segment; 0: the file "first" is damaged
	Offset  int64  // offset of the damage in the segment's file
	Index   uint64 // index of the entry that should be at that offset; 0 if no entry should be there
	Field   string // name of the field that has a wrong value
	Want    uint64 // expected value of the field
	Got     uint64 // value of the field on disk
}

func (e *CorruptError) Error() string {
	switch e.Field {
	case fieldFirstExists:
		return `wal: corrupt log: the file "first" is missing`
	case fieldFirstIsValid:
		return `wal: corrupt log: the file "first" is damaged`
	case fieldSegmentExists, fieldSegmentsExist:
		return fmt.Sprintf("wal: corrupt segment %d, near index %d: its file is missing", e.Segment, e.Index)
	}
	// Sizes, counts and indexes are decimal numbers everywhere else.
	values := "want %d, got %d"
	if strings.Contains(e.Field, "checksum") || e.Field == "magic" {
		values = "want %#x, got %#x"
	}
	return fmt.Sprintf("wal: corrupt segment %d at offset %d, index %d: %s: "+values,
		e.Segment, e.Offset, e.Index, e.Field, e.Want, e.Got)
}

// Values of CorruptError.Field for which Want and Got only say that something is not there.
const (
	fieldFirstExists   = `presence of file "first"`
	fieldFirstIsValid  = `valid slots in file "first"`
	fieldSegmentExists = "number of files of the segment"
	fieldSegmentsExist = "number of segments"
)
