package offheap_test

import (
	"testing"

	"github.com/highlander-io/highlander/ingest/offheap"
	"github.com/highlander-io/highlander/test/expect"
)

// A list moves from the heap into a mapping, grows and shrinks there, and returns to the heap.
func TestResizedListKeepsItsItems(t *testing.T) {
	var lists offheap.Lists
	defer lists.FreeAll()
	list := offheap.Make[int](&lists, 0, 10)
	for _, capacity := range []int{100, 50_000, 1_000_003, 70_001, 20} {
		list = offheap.Resize(&lists, list[:min(len(list), capacity)], capacity)
		expect.Equal(t, "capacity", cap(list), capacity)
		for len(list) < capacity {
			list = append(list, len(list))
		}
		for i, item := range list {
			if item != i {
				t.Fatalf("item %d of %d is %d", i, capacity, item)
			}
		}
	}
}
