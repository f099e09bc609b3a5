package offheap

import "golang.org/x/sys/unix"

// remap resizes mapped memory without copying it. The memory may move to another address.
func remap(memory []byte, size int) ([]byte, error) {
	return unix.Mremap(memory, size, unix.MREMAP_MAYMOVE)
}
