// Package periodic runs periodic work, and hands its latest result to other goroutines.
package periodic

import (
	"context"
	"iter"
	"time"
)

// Ticks yields the time at each beat of the interval until ctx is done. If the loop body takes longer than the interval,
// it gets only one of the times that it has missed.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		for tick := After(interval); ; {
			select {
			case <-ctx.Done():
				return
			case now := <-tick:
				tick = After(interval)
				if !yield(now) {
					return
				}
			}
		}
	}
}

// longerPauseMax limits the longer pause after a slow iteration. An iteration can also be slow just because it waited
// for a lock or another node, and that must not make the loop miss changes for long.
const longerPauseMax = 3 * time.Second

// PacedTicks yields immediately, and then at each beat of the interval. If the loop body takes more than a twentieth
// of the interval, for example with very many groups, it pauses longer, up to longerPauseMax.
func PacedTicks(ctx context.Context, interval func() time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		for {
			began := time.Now()
			if !yield(struct{}{}) {
				return
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(max(Until(interval()), min(20*time.Since(began), longerPauseMax))):
			}
		}
	}
}

// idleInterval is how often BusyTicks yields while nothing changes.
const idleInterval = time.Second

// BusyTicks yields the time at each interval while something changes, and only once a second while nothing does. The
// first change after a quiet interval yields immediately. changed returns a channel that is closed at the next change,
// or nil if no change needs a quick reaction.
func BusyTicks(ctx context.Context, interval time.Duration, changed func() <-chan struct{}) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		next := changed()
		for last := time.Now(); ; {
			select {
			case <-ctx.Done():
				return
			case <-After(idleInterval):
			case <-next:
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Until(last.Add(interval))):
			}
			last, next = time.Now(), changed()
			if !yield(last) {
				return
			}
		}
	}
}
