package standby

import (
	"runtime"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/ingest/offheap"
)

const (
	// memoryBytesMax is the total size of the bodies that stay in memory. A healthy pair of a small site needs less, so
	// its standby causes no disk wear.
	memoryBytesMax   = 16 << 20
	memoryBlockBytes = 512
	memoryBlocks     = memoryBytesMax / memoryBlockBytes
)

// memory stores bodies outside the Go heap, where the garbage collector would double their size. A body takes any free
// blocks, so bodies may be freed in any order. Freed blocks are used first, because the others are not resident yet.
// It is safe for concurrent use.
type memory struct {
	mu     sync.Mutex
	blocks [][memoryBlockBytes]byte // those that were ever used
	free   blockList
}

// blockList has indexes into memory.blocks.
type blockList []uint16

// write copies a body, and returns its blocks. It returns nil if there is no room.
func (m *memory) write(body []byte) *blockList {
	m.mu.Lock()
	defer m.mu.Unlock()
	needed := (len(body) + memoryBlockBytes - 1) / memoryBlockBytes
	if needed > len(m.free)+memoryBlocks-len(m.blocks) {
		return nil
	}
	if m.blocks == nil {
		mapped := new(offheap.Lists)
		m.blocks = offheap.Make[[memoryBlockBytes]byte](mapped, 0, memoryBlocks)
		runtime.AddCleanup(m, (*offheap.Lists).FreeAll, mapped)
	}
	for len(m.free) < needed {
		m.free = append(m.free, uint16(len(m.blocks)))
		m.blocks = m.blocks[:len(m.blocks)+1]
	}
	left := len(m.free) - needed
	taken := slices.Clone(m.free[left:])
	m.free = m.free[:left]
	for i, block := range taken {
		copy(m.blocks[block][:], body[i*memoryBlockBytes:])
	}
	return &taken
}

// appendBody appends a body of this size to dst. It returns errGone if the body was freed.
func (m *memory) appendBody(dst []byte, body *blockList, size int) ([]byte, error) {
	dst = slices.Grow(dst, size)
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(*body)*memoryBlockBytes < size {
		return dst, errGone
	}
	for i, block := range *body {
		dst = append(dst, m.blocks[block][:min(memoryBlockBytes, size-i*memoryBlockBytes)]...)
	}
	return dst, nil
}

// freeBody makes the blocks of a body available. It empties the list, because other packages may keep the Item.
func (m *memory) freeBody(body *blockList) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.free = append(m.free, *body...)
	*body = nil
}
