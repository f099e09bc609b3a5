package wal

import (
	"errors"
	"iter"
	"sort"
)

// view is the state of the log at one moment. Readers share it, so it never changes.
type view struct {
	first, last uint64 // lowest and greatest index; both are 0 if the log is empty
	sealed      []extent
	tail        extent // the last segment, which gets the next entries; tail.segment is nil if the log has no segment
}

func (v *view) contains(index uint64) bool {
	return index >= v.first && index <= v.last && v.last > 0
}

// findExtent returns the extent of the segment that holds the entry at an index. The view must contain that index.
func (v *view) findExtent(index uint64) extent {
	if v.tail.segment != nil && index >= v.tail.base {
		return v.tail
	}
	i := sort.Search(len(v.sealed), func(i int) bool { return v.sealed[i].base > index })
	return v.sealed[i-1]
}

// extents returns the extents of all segments, oldest first.
func (v *view) extents() iter.Seq[extent] {
	return func(yield func(extent) bool) {
		for _, e := range v.sealed {
			if !yield(e) {
				return
			}
		}
		if v.tail.segment != nil {
			yield(v.tail)
		}
	}
}

// withNewSegment returns the view after a new last segment was begun. The older entries at its base and above it are gone.
func (v *view) withNewSegment(tail *segment) *view {
	index := tail.base
	cut := view{first: v.first, last: min(v.last, index-1), tail: emptyExtent(tail)}
	for e := range v.extents() {
		if e.base < index {
			e.last = min(e.last, index-1)
			cut.sealed = append(cut.sealed, e)
		}
	}
	return &cut
}

// withFirstIndex returns the view after the entries below an index were deleted. The view must contain that index.
func (v *view) withFirstIndex(index uint64) *view {
	started := *v
	started.first = index
	for len(started.sealed) > 0 && started.sealed[0].last < index {
		started.sealed = started.sealed[1:]
	}
	return &started
}

// describe returns an Info without the figures of the spare files.
func (v *view) describe() Info {
	info := Info{FirstIndex: v.first, LastIndex: v.last}
	for e := range v.extents() {
		info.Segments++
		info.Bytes += e.end
		info.TailBytes = e.end
		info.DiskBytes += e.size.Load()
	}
	return info
}

// hasSegment reports whether a segment belongs to the view.
func (v *view) hasSegment(s *segment) bool {
	i := sort.Search(len(v.sealed), func(i int) bool { return v.sealed[i].id >= s.id })
	return v.tail.segment == s || i < len(v.sealed) && v.sealed[i].segment == s
}

func (v *view) closeFiles() error {
	var errs []error
	for e := range v.extents() {
		errs = append(errs, e.file.Close())
	}
	return errors.Join(errs...)
}

// BytesAfter estimates the size of the entries after an index, without reading the disk. The estimate is never too low.
// It is within about one group commit in a segment that was written or read since Open, and otherwise within a segment.
func (w *WAL) BytesAfter(index uint64) (bytes int64) {
	for e := range w.view.Load().extents() {
		switch {
		case e.last <= index:
		case e.base > index:
			bytes += e.end - frameStart
		default:
			_, offset := e.lastKnownFrameBefore(index + 1)
			bytes += e.end - offset
		}
	}
	return bytes
}
