package plan

import (
	"sync/atomic"
	"time"
)

const (
	// A lane's regrouped range may always take regroupMemoryMin. Two million series reach samplesPerSeries within
	// regroupMemoryMax.
	regroupMemoryMin = 48 << 20
	regroupMemoryMax = 512 << 20
	// residentFactor is the resident memory that a range needs, as a multiple of its size: its requests take nearly as
	// much as the range itself, and the garbage collector doubles both.
	residentFactor = 4
	// shortageMemory is how long a shortage of memory is reported. By then the next range has shown whether it
	// persists.
	shortageMemory = regroupPause + 2*time.Minute
)

// Budget is the memory for the regrouped ranges of a destination. The zero value allows regroupMemoryMin.
type Budget struct {
	ofLane   atomic.Int64
	shortage atomic.Pointer[shortage]
}

// shortage records a range that filled its memory with fewer than two samples per series.
type shortage struct {
	series uint64
	at     time.Time
}

// Set sets how much resident memory each lane may use.
func (b *Budget) Set(bytes int64) { b.ofLane.Store(bytes) }

// regroupMemory returns the size at which a range ends. It is derived from the lane's share of resident memory.
func (b *Budget) regroupMemory() int {
	return int(min(max(b.ofLane.Load()/residentFactor, regroupMemoryMin), regroupMemoryMax))
}

// ExhaustedAt returns the number of series at which regrouping recently ran out of memory, or zero if it did not.
func (b *Budget) ExhaustedAt() (series uint64) {
	if s := b.shortage.Load(); s != nil && time.Since(s.at) < shortageMemory {
		return s.series
	}
	return 0
}
