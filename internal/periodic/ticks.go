// Package periodic runs periodic work, and hands its latest result to other goroutines.
//
// Waking an idle Go process costs more than most of that work does, so the work shares its wake-ups: it runs at the
// beats of its interval, which are the interval's multiples. Beats follow the monotonic clock, so a change of the time
// does not move them.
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

// origin is the last full hour before the process started. Tests with a fake clock therefore see round beats.
var origin = func() time.Time {
	now := time.Now()
	return now.Add(-time.Duration(now.UnixNano()) % time.Hour) // Truncate would discard the monotonic reading
}()

// Until returns the time until the next beat of interval. That is more than zero, and at most interval.
func Until(interval time.Duration) time.Duration {
	return interval - (time.Since(origin)%interval+interval)%interval // a fake clock may be before origin
}

// After returns a channel that gets a value at the next beat of interval. A loop that must not miss a beat while it is
// busy calls After before it begins its work, and keeps the channel until it has received from it.
func After(interval time.Duration) <-chan time.Time { return time.After(Until(interval)) }

// Sleep waits for d. It returns early, with the cause, if ctx is done.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
