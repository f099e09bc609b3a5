// Package offheap keeps large lists outside the Go heap. The garbage collector lets the heap grow to twice its live size,
// and frees a list that was replaced only later. On the heap, a table of millions of series would take three times its size.
package offheap

import (
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Item is the element type of a list. It must not contain pointers, because the garbage collector does not scan mapped
// memory.
type Item interface{ comparable }

// Lists holds the lists of one owner. A pointer into a list is valid only until the list is resized or freed.
type Lists struct{ mapped [][]byte }

// MappedMin is the size of the smallest list that is mapped. It is a multiple of every page size.
const MappedMin = 256 << 10

// sizeOf returns the size in bytes of a list with that many items.
func sizeOf[T Item](items int) int {
	var item T
	return items * int(unsafe.Sizeof(item))
}

// listIn returns mapped memory as a list, without copying. The memory must have room for capacity items.
func listIn[T Item](memory []byte, length, capacity int) []T {
	return unsafe.Slice((*T)(unsafe.Pointer(&memory[0])), capacity)[:length]
}

// Make returns a zeroed list, which the caller must free with Free or FreeAll. A list of at least MappedMin bytes is
// mapped: it gets its memory from mmap(2), and l keeps track of that memory. A smaller list is allocated on the heap,
// and so is one for which mmap fails.
func Make[T Item](l *Lists, length, capacity int) []T {
	if size := sizeOf[T](capacity); size >= MappedMin {
		if memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE); err == nil {
			l.mapped = append(l.mapped, memory)
			return listIn[T](memory, length, capacity)
		}
	}
	return make([]T, length, capacity)
}

// find returns the position of a list's memory in l.mapped, or -1 if the list is on the heap.
func find[T Item](l *Lists, list []T) int {
	start := unsafe.Pointer(unsafe.SliceData(list))
	return slices.IndexFunc(l.mapped, func(memory []byte) bool { return unsafe.Pointer(&memory[0]) == start })
}

// Free returns the memory of a list to the operating system, and the list must not be used afterwards. It does nothing
// for a list on the heap.
func Free[T Item](l *Lists, list []T) {
	if at := find(l, list); at >= 0 {
		_ = unix.Munmap(l.mapped[at]) // it fails only for memory that is not mapped
		l.mapped = slices.Delete(l.mapped, at, at+1)
	}
}

// Resize returns the list with a new capacity, which must be at least its length. On Linux, a mapped list is resized
// without copying.
func Resize[T Item](l *Lists, list []T, capacity int) []T {
	if at, size := find(l, list), sizeOf[T](capacity); at >= 0 && size >= MappedMin {
		if memory, err := remap(l.mapped[at], size); err == nil {
			l.mapped[at] = memory
			return listIn[T](memory, len(list), capacity)
		}
	}
	resized := Make[T](l, len(list), capacity)
	copy(resized, list)
	Free(l, list)
	return resized
}

// IsEmpty reports whether no list is mapped.
func (l *Lists) IsEmpty() bool { return len(l.mapped) == 0 }

// FreeAll gives back the memory of all lists.
func (l *Lists) FreeAll() {
	for _, memory := range l.mapped {
		_ = unix.Munmap(memory) // as in Free
	}
	l.mapped = nil
}
