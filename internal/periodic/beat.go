// This part of periodic lets periodic work share wake-ups. Waking an idle Go process costs more than most of that work does.
//
// The beats of an interval are its multiples. They follow the monotonic clock, so a change of the time does not move them.

package periodic

import "time"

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
