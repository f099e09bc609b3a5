package standby

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

const (
	// blockBytes is the unit in which a file system frees space. Each body begins at a multiple of blockBytes, so that its space can be
	// freed alone.
	blockBytes = 4 << 10
	// fileBytesMax is the size at which the buffer begins another file. A file is closed when all its bodies are freed. It has no name, so
	// closing frees its space, even on a file system that cannot free a part of a file.
	fileBytesMax = 1 << 30
)

// disk stores bodies in nameless files, which disappear when the process ends. It is safe for concurrent use.
type disk struct {
	dir string

	mu   sync.Mutex
	tail *file // the file that gets the next body; nil: no file is open
}

// file is one nameless file. disk.mu guards size and live.
type file struct {
	*os.File
	size int64 // size of the file, including space that is only reserved
	live int   // number of bodies that are not freed
}

// bodyPosition says where a body is on disk.
type bodyPosition struct {
	file   *file
	offset int64
	size   int
	sum    uint64 // checksum of the body
}

// spaceOnDisk returns the disk space that a body of this size takes.
func spaceOnDisk(size int) int64 { return (int64(size) + blockBytes - 1) / blockBytes * blockBytes }

// write writes a body to disk.
func (d *disk) write(body []byte) (bodyPosition, error) {
	p, err := d.reserveSpace(len(body))
	if err != nil {
		return bodyPosition{}, fmt.Errorf("open a file of the standby buffer: %w", err)
	}
	if _, err := p.file.WriteAt(body, p.offset); err != nil {
		d.freeBody(p)
		return bodyPosition{}, fmt.Errorf("write to the standby buffer: %w", err)
	}
	p.sum = xxh3.Hash(body)
	return p, nil
}

// reserveSpace reserves disk space for a body. It begins a new file if the last one is full.
func (d *disk) reserveSpace(size int) (bodyPosition, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t := d.tail; t == nil || t.size >= fileBytesMax {
		f, err := openNamelessFile(d.dir)
		if err != nil {
			return bodyPosition{}, err
		}
		d.tail = &file{File: f}
		if t != nil && t.live == 0 {
			_ = t.Close() // no body in this file is needed
		}
	}
	p := bodyPosition{file: d.tail, offset: d.tail.size, size: size}
	d.tail.size += spaceOnDisk(size)
	d.tail.live++
	return p, nil
}

// openNamelessFile creates a file and removes its name, so that the file disappears when the process ends. If a crash has left a file with
// this name, that file is emptied and used.
func openNamelessFile(dir string) (*os.File, error) {
	path := filepath.Join(dir, "standby-buffer")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// appendBody reads a body from disk, and appends it to dst. It returns an error if the body is damaged, or was freed meanwhile.
func (p bodyPosition) appendBody(dst []byte) ([]byte, error) {
	at := len(dst)
	dst = append(dst, make([]byte, p.size)...)
	if _, err := p.file.ReadAt(dst[at:], p.offset); err != nil {
		return dst[:at], fmt.Errorf("read from the standby buffer: %w", err)
	}
	if xxh3.Hash(dst[at:]) != p.sum {
		return dst[:at], fmt.Errorf("read from the standby buffer: %s: wrong checksum at offset %d", p.file.Name(), p.offset)
	}
	return dst, nil
}

// freeBody frees the disk space of a body. It is called once for each body.
func (d *disk) freeBody(p bodyPosition) {
	f := p.file
	d.mu.Lock()
	f.live--
	unused := f.live == 0 && f != d.tail
	d.mu.Unlock()
	if unused {
		_ = f.Close() // no body in this file is needed
	} else if p.size > 0 {
		punchHole(f.File, p.offset, spaceOnDisk(p.size))
	}
}

// punchHole frees a part of a file, if the file system can. Control keeps the file open during the call. Otherwise the descriptor could
// belong to another file by then.
func punchHole(f *os.File, offset, size int64) {
	conn, err := f.SyscallConn()
	if err != nil {
		return
	}
	_ = conn.Control(func(fd uintptr) {
		for errors.Is(freeRange(fd, offset, size), unix.EINTR) {
		}
	})
}

// bodies stores the bodies of the buffered requests, in memory as far as they fit, and otherwise on disk. Neither kind
// outlives the process. It is safe for concurrent use.
type bodies struct {
	memory memory
	disk   disk
}

// storedBody is the position of a body in memory or on disk.
type storedBody struct {
	size     int
	inMemory *blockList // nil for a body on disk
	onDisk   bodyPosition
}

// appendBody appends a stored body to dst.
func (b *bodies) appendBody(dst []byte, s storedBody) ([]byte, error) {
	if s.inMemory == nil {
		return s.onDisk.appendBody(dst)
	}
	return b.memory.appendBody(dst, s.inMemory, s.size)
}

// store makes a copy of a body.
func (b *bodies) store(body []byte) (s storedBody, err error) {
	s = storedBody{size: len(body), inMemory: b.memory.write(body)}
	if s.inMemory == nil {
		s.onDisk, err = b.disk.write(body)
	}
	return s, err
}

// free must be called once for each stored body.
func (b *bodies) free(s storedBody) {
	if s.inMemory == nil {
		b.disk.freeBody(s.onDisk)
		return
	}
	b.memory.freeBody(s.inMemory)
}
