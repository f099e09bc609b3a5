package offheap

import "golang.org/x/sys/unix"

func remap(memory []byte, size int) ([]byte, error) {
	return unix.Mremap(memory, size, unix.MREMAP_MAYMOVE)
}
