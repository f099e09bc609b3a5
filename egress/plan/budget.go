package plan

import (
	"sync/atomic"
	"time"
)

const (
	// A lane's window may always take windowMemoryMin. Two million series reach windowDepth within windowMemoryMax.
	windowMemoryMin = 48 << 20
	windowMemoryMax = 512 << 20
	// residentFactor is the resident memory that a window needs, as a multiple of its size: its requests take nearly as
	// much as the window itself, and the garbage collector doubles both.
	residentFactor = 4
	// shortageMemory is how long a shortage of memory is reported. By then the next window has shown whether it
	// persists.
	shortageMemory = regroupPause + 2*time.Minute
)

// Budget is the memory for the windows of a destination. The zero value allows windowMemoryMin.
type Budget struct {
	ofLane   atomic.Int64
	shortage atomic.Pointer[shortage]
}

// shortage records a window that filled its memory with fewer than two samples per series.
type shortage struct {
	series uint64
	at     time.Time
}

// Set sets how much resident memory each lane may use.
func (b *Budget) Set(bytes int64) { b.ofLane.Store(bytes) }

// windowMemory returns the size at which a window ends. It is derived from the lane's share of resident memory.
func (b *Budget) windowMemory() int {
	return int(min(max(b.ofLane.Load()/residentFactor, windowMemoryMin), windowMemoryMax))
}

// ExhaustedAt returns the number of series at which regrouping recently ran out of memory, or zero if it did not.
func (b *Budget) ExhaustedAt() (series uint64) {
	if s := b.shortage.Load(); s != nil && time.Since(s.at) < shortageMemory {
		return s.series
	}
	return 0
}
