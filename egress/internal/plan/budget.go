package plan

import (
	"sync/atomic"
	"time"
)

const (
	// A lane's window may always take windowMemoryMin. Two million series reach windowDepth within windowMemoryMax.
	windowMemoryMin = 48 << 20
	windowMemoryMax = 512 << 20
	// residentFactor is how many times its size a window costs: its requests take nearly as much as it does, and the
	// garbage collector doubles both.
	residentFactor = 4
	// shortageMemory is how long a lack of memory is reported. By then the next window has shown whether it lasts.
	shortageMemory = regroupRest + 2*time.Minute
)

// Budget is the memory for the windows of a destination. The zero value allows windowMemoryMin.
type Budget struct {
	ofLane   atomic.Int64
	shortage atomic.Pointer[shortage]
}

// shortage is a window that was full before its series came a second time.
type shortage struct {
	series uint64
	at     time.Time
}

// Set says how much resident memory each lane may use.
func (b *Budget) Set(bytes int64) { b.ofLane.Store(bytes) }

// windowMemory returns the size at which a window ends.
func (b *Budget) windowMemory() int {
	return int(min(max(b.ofLane.Load()/residentFactor, windowMemoryMin), windowMemoryMax))
}

// ExhaustedAt returns the number of series at which regrouping has lately ended for lack of memory, or zero.
func (b *Budget) ExhaustedAt() (series uint64) {
	if s := b.shortage.Load(); s != nil && time.Since(s.at) < shortageMemory {
		return s.series
	}
	return 0
}
