package standby

import (
	"bytes"
	"sync/atomic"
)

// memoryBytesMax is the total size of the bodies that stay in memory. A healthy pair of a small site needs less, so its
// standby causes no disk wear.
const memoryBytesMax = 16 << 20

// bodies stores the bodies of the buffered requests, in memory as far as they fit, and otherwise on disk. Neither kind
// outlives the process. It is safe for concurrent use.
type bodies struct {
	disk        disk
	memoryBytes atomic.Int64
}

// storedBody is a body in memory, or its position on disk.
type storedBody struct {
	size int
	// inMemory is nil for a body on disk. It is emptied when the body is freed, because other packages may keep the Item.
	inMemory *atomic.Pointer[[]byte]
	onDisk   bodyPosition
}

func (s storedBody) appendTo(dst []byte) ([]byte, error) {
	if s.inMemory == nil {
		return s.onDisk.appendBody(dst)
	}
	body := s.inMemory.Load()
	if body == nil {
		return dst, errGone
	}
	return append(dst, *body...), nil
}

// store makes a copy of a body.
func (b *bodies) store(body []byte) (s storedBody, err error) {
	s.size = len(body)
	if b.memoryBytes.Add(int64(s.size)) > memoryBytesMax {
		b.memoryBytes.Add(-int64(s.size))
		s.onDisk, err = b.disk.write(body)
		return s, err
	}
	clone := bytes.Clone(body)
	s.inMemory = new(atomic.Pointer[[]byte])
	s.inMemory.Store(&clone)
	return s, nil
}

// free must be called once for each stored body.
func (b *bodies) free(s storedBody) {
	if s.inMemory == nil {
		b.disk.freeBody(s.onDisk)
		return
	}
	s.inMemory.Store(nil)
	b.memoryBytes.Add(-int64(s.size))
}
