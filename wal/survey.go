package wal

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
)

// survey says which files in a directory belong to the log. That follows from the names of the files and the contents of the file "first".
type survey struct {
	bounds bounds
	mark   endMark       // the end mark; it was read before the file names, because a running node may replace it
	live   []segmentName // segments of the log, in ascending order of both id and base
	dead   []segmentName
	spares []uint64
}

// surveyDir makes a survey of a directory. first is the directory's file "first", which was read before.
func surveyDir(fsys FS, dir string, first *boundsFile) (survey, error) {
	names, err := fsys.List(OpOpen, dir)
	if err != nil {
		return survey{}, fmt.Errorf("wal: list %s: %w", dir, err)
	}
	s := survey{bounds: first.bounds, mark: first.mark}
	var found []segmentName
	for _, name := range names {
		if n, ok := parseSegmentName(name); ok {
			found = append(found, n)
		} else if n, ok := parseSpareName(name); ok {
			s.spares = append(s.spares, n)
		}
	}
	slices.Sort(s.spares)
	slices.SortFunc(found, func(a, b segmentName) int { return cmp.Compare(a.id, b.id) })
	s.live, s.dead = splitLiveSegments(found, s.bounds.lowest)
	return s, s.checkLowestSegment()
}

// splitLiveSegments separates live segments, which belong to the log, from dead ones, which were deleted. A segment is dead if its id is
// below lowest, or if a later segment has the same or a lower base.
func splitLiveSegments(found []segmentName, lowest uint64) (live, dead []segmentName) {
	for _, n := range found {
		if n.id < lowest {
			dead = append(dead, n)
			continue
		}
		for len(live) > 0 && live[len(live)-1].base >= n.base {
			dead = append(dead, live[len(live)-1])
			live = live[:len(live)-1]
		}
		live = append(live, n)
	}
	return live, dead
}

// checkLowestSegment returns an error if the lowest segment of the log is missing.
func (s *survey) checkLowestSegment() error {
	b := s.bounds
	switch {
	case len(s.live) == 0 && b.first == 0 && s.mark.segment < b.lowest:
		return nil // the log is empty
	case len(s.live) == 0:
		return &CorruptError{Segment: b.lowest, Index: b.first, Field: fieldSegmentsExist, Want: 1, Got: 0}
	case s.live[0].id != b.lowest:
		return &CorruptError{Segment: b.lowest, Index: b.first, Field: "lowest segment", Want: b.lowest, Got: s.live[0].id}
	case b.first != 0 && s.live[0].base > b.first:
		return &CorruptError{Segment: b.lowest, Index: b.first, Field: "base of the lowest segment", Want: b.first, Got: s.live[0].base}
	}
	return nil
}

// lastIndexOf returns the last index of the segment at position i. For the log's last segment it returns 0: only a scan finds its end.
func (s *survey) lastIndexOf(i int) uint64 {
	if i+1 < len(s.live) {
		return s.live[i+1].base - 1
	}
	return 0
}

// checkEnd returns an error if something is missing at the end of the log. tail is the last segment as it was read. The end mark says how
// far the log reached once.
func (s *survey) checkEnd(tail extent) error {
	switch m := s.mark; {
	case tail.last < s.bounds.first:
		return &CorruptError{tail.id, tail.end, s.bounds.first, "last index", s.bounds.first, tail.last}
	case m.segment > tail.id:
		return &CorruptError{m.segment, 0, m.last, fieldSegmentExists, 1, 0}
	case m.segment < tail.id:
		return nil // the end mark is older than the last segment, so it says nothing about that one
	case tail.commits < m.commits:
		return &CorruptError{tail.id, tail.end, tail.last + 1, "group commits", uint64(m.commits), uint64(tail.commits)}
	case tail.size.Load() < m.size:
		// No crash makes a file shorter, and the missing part may have held entries.
		return &CorruptError{tail.id, tail.size.Load(), tail.last + 1, "length of the file", uint64(m.size), uint64(tail.size.Load())}
	}
	return nil
}

// loadedSegments is the log as it was read from the segment files.
type loadedSegments struct {
	view    view  // the log's state, with all segments, also those without an entry
	tornEnd int64 // offset behind the last valid frame of a torn group commit; 0 without one
}

// openSegments opens every segment of the log, and reads the entries of the last one. Each other segment ends where the next one begins.
func openSegments(fsys FS, dir string, s survey, flag int) (c loadedSegments, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, c.view.closeFiles())
		}
	}()
	for i, name := range s.live {
		segment, err := openSegment(fsys, dir, name, flag)
		if err != nil {
			return c, err
		}
		if p := segment.previous; i > 0 && p != 0 && p != s.live[i-1].id {
			return c, errors.Join(&CorruptError{p, 0, s.live[i-1].base, fieldSegmentExists, 1, 0}, segment.file.Close())
		}
		if last := s.lastIndexOf(i); last > 0 {
			c.view.sealed = append(c.view.sealed, extent{segment: segment, last: last, end: segment.size.Load()})
			continue
		}
		if c.view.tail, c.tornEnd, err = s.readFrames(segment, 0); err != nil {
			return c, err
		}
	}
	if len(s.live) > 0 && c.view.tail.last >= s.live[0].base {
		c.view.first, c.view.last = max(s.bounds.first, s.live[0].base), c.view.tail.last
	}
	return c, nil
}

// readFrames reads the entries of a segment up to the index last, which is 0 for the log's last segment. At damage, it returns the entries
// before the damage and an error.
func (s *survey) readFrames(from *segment, last uint64) (e extent, tornEnd int64, err error) {
	if last > 0 {
		e, err = scanSealed(from, s.bounds.first, last)
		return e, 0, err
	}
	e, tornEnd, err = scanTail(from, s.bounds.first)
	if err == nil {
		err = s.checkEnd(e)
	}
	return e, tornEnd, err
}

// openOrCreateBounds opens the file "first". If the file is missing and the directory has no segments, it makes the file.
func openOrCreateBounds(fsys FS, dir string, held bool) (*boundsFile, error) {
	first, err := openBounds(fsys, dir, os.O_RDWR)
	if !isMissing(err) {
		return first, err
	}
	names, err := fsys.List(OpOpen, dir)
	if err != nil {
		return nil, fmt.Errorf("wal: list %s: %w", dir, err)
	}
	if held || slices.ContainsFunc(names, isSegmentName) {
		return nil, &CorruptError{Field: fieldFirstExists, Want: 1, Got: 0}
	}
	if err := createBounds(fsys, dir); err != nil {
		return nil, err
	}
	return openBounds(fsys, dir, os.O_RDWR)
}
