// Package random makes the random choices of delivery: the jitter of pauses, and the samples that serve as probes.
package random

import (
	"math/rand/v2"
	"sync"
)

// Source is a source of random numbers that is safe for concurrent use. A nil Source uses the runtime's generator.
type Source struct {
	mu     sync.Mutex
	seeded rand.Source
}

// New returns a Source that draws from seeded, or nil if seeded is nil.
func New(seeded rand.Source) *Source {
	if seeded == nil {
		return nil
	}
	return &Source{seeded: seeded}
}

// Uint64 implements rand.Source.
func (s *Source) Uint64() uint64 {
	if s == nil {
		return rand.Uint64()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seeded.Uint64()
}

// IntN returns a number from 0 to n-1.
func (s *Source) IntN(n int) int { return rand.New(s).IntN(n) }

// Int64N returns a number from 0 to n-1.
func (s *Source) Int64N(n int64) int64 { return rand.New(s).Int64N(n) }

// Perm returns the numbers from 0 to n-1 in a random order.
func (s *Source) Perm(n int) []int { return rand.New(s).Perm(n) }
