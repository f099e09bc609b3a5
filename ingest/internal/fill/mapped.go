package fill

import (
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mappings holds the large lists of one table outside the Go heap. The garbage collector lets the heap grow to twice its
// live size, and frees a list that was replaced only later. On the heap a table would take three times its size.
//
// A pointer into a list is valid only until the list grows or is freed.
type mappings struct{ all [][]byte }

// mappedMin is the size of the smallest list that is mapped. It is a multiple of every page size.
const mappedMin = 256 << 10

// listItem are the types of a table's lists. None has a pointer, which the garbage collector would not see.
type listItem interface{ row | held | uint32 }

// newList returns a list of zeros.
func newList[T listItem](m *mappings, length, capacity int) []T {
	var item T
	if size := capacity * int(unsafe.Sizeof(item)); size >= mappedMin {
		if memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE); err == nil {
			m.all = append(m.all, memory)
			return unsafe.Slice((*T)(unsafe.Pointer(&memory[0])), capacity)[:length]
		}
	}
	return make([]T, length, capacity)
}

// findMapping returns the position of a list's memory in m.all, or -1 if the list is on the heap.
func findMapping[T listItem](m *mappings, list []T) int {
	start := unsafe.Pointer(unsafe.SliceData(list))
	return slices.IndexFunc(m.all, func(memory []byte) bool { return unsafe.Pointer(&memory[0]) == start })
}

func freeList[T listItem](m *mappings, list []T) {
	if at := findMapping(m, list); at >= 0 {
		_ = unix.Munmap(m.all[at]) // it fails only for memory that is not mapped
		m.all = slices.Delete(m.all, at, at+1)
	}
}

// enlargeList moves a list to larger memory. It gives back each part once that is copied, so the list is never resident
// twice.
func enlargeList[T listItem](m *mappings, list []T, capacity int) []T {
	larger := newList[T](m, len(list), capacity)
	at := findMapping(m, list)
	if at < 0 {
		copy(larger, list)
		return larger
	}
	to := unsafe.Slice((*byte)(unsafe.Pointer(&larger[0])), len(list)*int(unsafe.Sizeof(list[0])))
	for part := range slices.Chunk(m.all[at], mappedMin) {
		to = to[copy(to, part):]
		_ = unix.Madvise(part, unix.MADV_DONTNEED) // freeList gives it back in any case
	}
	freeList(m, list)
	return larger
}

func (m *mappings) freeAll() {
	for _, memory := range m.all {
		_ = unix.Munmap(memory) // as in freeList
	}
	m.all = nil
}
