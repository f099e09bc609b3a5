// Package loop runs periodic work, and hands its latest result to other goroutines.
package loop

import (
	"context"
	"iter"
	"time"
)

// Ticks yields the time at each interval until ctx ends. If the loop body takes longer than the interval, it gets only one of the times
// that it has missed.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-ticker.C:
				if !yield(now) {
					return
				}
			}
		}
	}
}

// longerPauseMax bounds the pause that a slow pass earns. A pass is also slow if it has only waited, for a lock or for
// another node, and what the loop watches must not go unseen for that.
const longerPauseMax = 3 * time.Second

// PacedTicks yields at once, and then at each interval. If the loop body takes more than a twentieth of the time, as with very many groups,
// it yields less often, but pauses for no more than longerPauseMax.
func PacedTicks(ctx context.Context, interval time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		for {
			began := time.Now()
			if !yield(struct{}{}) {
				return
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(max(interval, min(20*time.Since(began), longerPauseMax))):
			}
		}
	}
}

// idleInterval is how often BusyTicks yields while nothing changes.
const idleInterval = time.Second

// BusyTicks yields the time at each interval while something changes, and only once a second while nothing does. The
// first change after a quiet interval yields immediately. changed returns a channel that is closed at the next change.
func BusyTicks(ctx context.Context, interval time.Duration, changed func() <-chan struct{}) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		next := changed()
		for last := time.Now(); ; {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Until(last.Add(idleInterval))):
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
