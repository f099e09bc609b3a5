package late

import (
	"errors"
	"unsafe"
)

// Budget is the memory that a Closer shares with the tables of fills.
type Budget interface {
	Reserve(bytes int64) (hasRoom bool)
	Release(bytes int64)
}

// ErrNoMemory means that the series around a gap do not fit into the budget.
var ErrNoMemory = errors.New("the series around the gap do not fit into sources.fill_max_bytes")

// Each size includes the entry in a map, and the unused part of a list that has grown.
const (
	seriesBytes     = int64(unsafe.Sizeof(series{}))*5/4 + 36
	targetBytes     = int64(unsafe.Sizeof(target{})) + 48
	scrapeBytes     = int64(unsafe.Sizeof(scrape{})) * 3 / 2
	histogramBytes  = 48
	scrapeTimeBytes = 72
)

// reservation tracks the memory that one Closer has reserved.
type reservation struct {
	budget Budget
	bytes  int64
	err    error // once set, it stays
}

// take reserves bytes from the budget. After the first failure it always fails, and EndJudging reports the error, so a
// caller may ignore the result.
func (r *reservation) take(bytes int64) (hasRoom bool) {
	if r.err != nil {
		return false
	}
	hasRoom = r.budget.Reserve(bytes)
	if hasRoom {
		r.bytes += bytes
	} else {
		r.err = ErrNoMemory
	}
	return hasRoom
}

// Release gives the Closer's memory back to the budget.
func (c *Closer) Release() {
	c.memory.budget.Release(c.memory.bytes)
	c.memory.bytes = 0
}
