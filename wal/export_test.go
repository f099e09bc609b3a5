package wal

import (
	"fmt"
	"slices"
)

const (
	BoundsSlots      = boundsSlots
	FirstFile        = firstFile
	FrameHeaderBytes = frameHeaderBytes
	FrameStart       = frameStart
	HeaderBytes      = headerBytes
	SegmentBytesMin  = segmentBytesMin
	SlotEvery        = slotEvery
	SparesMax        = sparesMax
	SparesShort      = sparesShort
)

// WithoutGoroutines makes the log run each background job at once, so that its disk operations have a fixed order.
func (o Options) WithoutGoroutines() Options {
	o.spawn = func(run func()) { run() }
	return o
}

// HoldView acts as a reader that is suspended just after it has loaded the view. The result says whether that view has changed since.
func (w *WAL) HoldView() (hasChanged func() bool) {
	v := w.view.Load()
	sealed := slices.Clone(v.sealed)
	return func() bool { return !slices.Equal(v.sealed, sealed) }
}

// CheckView returns an error unless the segments that readers see follow each other, and only the last one is empty.
func (w *WAL) CheckView() error {
	v, next := w.view.Load(), uint64(0)
	var err error
	for e := range v.extents() {
		if next != 0 && e.base != next {
			err = fmt.Errorf("segment %d has base %d, want %d", e.id, e.base, next)
		}
		if next = e.last + 1; next == e.base && e.segment != v.tail.segment {
			err = fmt.Errorf("segment %d is empty", e.id)
		}
	}
	if err == nil && v.last > 0 && v.last != next-1 {
		err = fmt.Errorf("last index %d, but the segments end with %d", v.last, next-1)
	}
	return err
}
