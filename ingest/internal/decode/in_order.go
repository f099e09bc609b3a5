package decode

import (
	"runtime"
	"sync"
)

// Slots returns how many bodies InOrder should work on at once to keep all cores busy. One goroutine uses the results,
// so more than a few cores gain nothing.
func Slots() int { return min(4*runtime.GOMAXPROCS(0), 16) }

// InOrder does the work for a sequence of items on all cores, and uses the results one by one, in the order of the
// sequence. The caller has memory for so many items at once, each in a slot.
//
// next puts the next item into a slot, or returns false at the end. work runs on other goroutines, and next and use on the
// caller's. InOrder stops at the first error of use. When it returns, no call of work runs any more.
func InOrder(slots int, next func(slot int) bool, work func(slot int), use func(slot int) error) error {
	working := make([]sync.WaitGroup, slots)
	defer func() {
		for slot := range working {
			working[slot].Wait()
		}
	}()
	for begun, used, hasMore := 0, 0, true; hasMore || used < begun; {
		if hasMore && begun-used < slots {
			slot := begun % slots
			if hasMore = next(slot); hasMore {
				working[slot].Go(func() { work(slot) })
				begun++
			}
			continue
		}
		slot := used % slots
		working[slot].Wait()
		if err := use(slot); err != nil {
			return err
		}
		used++
	}
	return nil
}
