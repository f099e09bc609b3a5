package decode

import (
	"runtime"
	"sync"
)

// Slots returns how many bodies InOrder should process concurrently to keep all cores busy. It is capped because a
// single goroutine consumes the results.
func Slots() int { return min(4*runtime.GOMAXPROCS(0), 16) }

// InOrder processes a sequence of items in parallel, and consumes the results one by one in the original order. The
// caller provides memory for slots items, and each callback gets the index of a slot.
//
// next loads the next item into a slot, or returns false at the end. work runs on other goroutines; next and use run on
// the caller's goroutine. InOrder stops at the first error from use. All calls of work have finished when it returns.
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
