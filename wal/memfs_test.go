package wal_test

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/highlander-io/highlander/wal"
)

var errCrashed = errors.New("memfs: power is off")

// memFS is a file system in memory that simulates power failures. Of the data written since the last Sync, any sectors may survive. Of the
// names changed since the last SyncDir, only the first ones may survive.
type memFS struct {
	mu      sync.Mutex
	names   map[string]*inode // files by name, as a process sees them
	durable map[string]*inode // files by name that certainly survive a crash
	pending []func(map[string]*inode)

	sector  int                   // size of the parts into which a crash can tear a write
	steps   int                   // number of operations so far that change the disk
	crashAt int                   // number of the operation at which the power fails; 0: never
	fail    func(op wal.Op) error // called before each operation; its error is the result of the operation
	trace   map[wal.Op]int        // by kind of operation, how often it was called
	space   int64                 // free bytes, if the space is limited
	limited bool

	reads, readBytes int
}

type inode struct {
	sector int
	data   []byte
	synced []byte
	dirty  map[int]struct{} // numbers of the sectors that are not synced
}

func newMemFS() *memFS {
	return &memFS{sector: 512, names: map[string]*inode{}, durable: map[string]*inode{}, trace: map[wal.Op]int{}}
}

// change runs an operation that changes the disk. If the power fails at this operation, it happens, but the caller gets an error.
func (m *memFS) change(op wal.Op, do func() error) error {
	if m.fail != nil {
		if err := m.fail(op); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.trace[op]++
	if m.off() {
		return errCrashed
	}
	m.steps++
	if err := do(); err != nil {
		return err
	}
	if m.off() {
		return errCrashed
	}
	return nil
}

// look runs an operation that only reads.
func (m *memFS) look(op wal.Op, do func()) error {
	if m.fail != nil {
		if err := m.fail(op); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.off() {
		return errCrashed
	}
	do()
	return nil
}

func (m *memFS) off() bool { return m.crashAt > 0 && m.steps >= m.crashAt }

func (m *memFS) Open(op wal.Op, path string, flag int) (wal.File, error) {
	var n *inode
	err := m.look(op, func() { n = m.names[path] })
	switch {
	case err != nil:
	case n != nil && flag&os.O_EXCL != 0:
		err = fs.ErrExist
	case n == nil && flag&os.O_CREATE == 0:
		err = fs.ErrNotExist
	case n == nil:
		n = &inode{sector: m.sector, dirty: map[int]struct{}{}}
		err = m.change(op, func() error { m.rename(func(names map[string]*inode) { names[path] = n }); return nil })
	case flag&os.O_TRUNC != 0:
		n.resize(0)
	}
	if err != nil {
		return nil, err
	}
	return &memFile{fs: m, inode: n}, nil
}

// rename changes file names at once. After a crash the change may be lost.
func (m *memFS) rename(change func(map[string]*inode)) {
	change(m.names)
	m.pending = append(m.pending, change)
}

func (m *memFS) List(op wal.Op, dir string) (names []string, err error) {
	err = m.look(op, func() {
		for path := range m.names {
			if filepath.Dir(path) == dir {
				names = append(names, filepath.Base(path))
			}
		}
	})
	slices.Sort(names)
	return names, err
}

func (m *memFS) MkdirAll(wal.Op, string) error { return nil }

func (m *memFS) Rename(op wal.Op, from, to string) error {
	return m.change(op, func() error {
		if m.names[from] == nil {
			return fs.ErrNotExist
		}
		m.rename(func(names map[string]*inode) {
			if n := names[from]; n != nil {
				names[to] = n
				delete(names, from)
			}
		})
		return nil
	})
}

func (m *memFS) Remove(op wal.Op, path string) error {
	return m.change(op, func() error {
		n := m.names[path]
		if n == nil {
			return fs.ErrNotExist
		}
		m.space += int64(len(n.data))
		m.rename(func(names map[string]*inode) { delete(names, path) })
		return nil
	})
}

func (m *memFS) SyncDir(op wal.Op, _ string) error {
	return m.change(op, func() error {
		if !m.off() { // else it is not durable
			m.durable, m.pending = maps.Clone(m.names), nil
		}
		return nil
	})
}

// reboot returns the file system after a power failure. The function keep decides for each unsynced change whether it survives.
func (m *memFS) reboot(keep func() bool) *memFS {
	m.mu.Lock()
	defer m.mu.Unlock()
	names := maps.Clone(m.durable)
	for _, change := range m.pending {
		if !keep() {
			break
		}
		change(names)
	}
	next := newMemFS()
	next.sector = m.sector
	for _, path := range slices.Sorted(maps.Keys(names)) {
		data := names[path].survive(keep)
		n := &inode{sector: m.sector, data: data, synced: slices.Clone(data), dirty: map[int]struct{}{}}
		next.names[path], next.durable[path] = n, n
	}
	return next
}

// image returns a copy of the file system with all changes, synced or not.
func (m *memFS) image() *memFS { return m.reboot(func() bool { return true }) }

func (n *inode) survive(keep func() bool) []byte {
	data := slices.Clone(n.synced)
	if len(n.data) != len(n.synced) && keep() {
		data = resized(data, len(n.data))
	}
	for _, sector := range slices.Sorted(maps.Keys(n.dirty)) {
		from := sector * n.sector
		if !keep() || from >= min(len(data), len(n.data)) {
			continue
		}
		copy(data[from:], n.data[from:min(from+n.sector, len(n.data))])
	}
	return data
}

func (n *inode) resize(size int) {
	n.touch(min(size, len(n.data)), max(size, len(n.data)))
	n.data = resized(n.data, size)
}

// touch marks a range of bytes as not synced.
func (n *inode) touch(from, to int) {
	for sector := from / n.sector; sector*n.sector < to; sector++ {
		n.dirty[sector] = struct{}{}
	}
}

func resized(b []byte, size int) []byte {
	if size <= len(b) {
		return slices.Clone(b[:size])
	}
	return append(slices.Clone(b), make([]byte, size-len(b))...)
}

type memFile struct {
	fs     *memFS
	inode  *inode
	closed bool
}

func (f *memFile) ReadAt(op wal.Op, p []byte, off int64) (n int, err error) {
	failure := f.fs.look(op, func() {
		if f.closed {
			err = fs.ErrClosed
			return
		}
		n = copy(p, f.inode.data[min(off, int64(len(f.inode.data))):])
		f.fs.readBytes += n
		f.fs.reads++
		if n < len(p) {
			err = io.EOF
		}
	})
	return n, errors.Join(failure, err)
}

func (f *memFile) WriteAt(op wal.Op, p []byte, off int64) error {
	return f.fs.change(op, func() error {
		if err := f.fs.grow(f.inode, int(off)+len(p)); err != nil {
			return err
		}
		copy(f.inode.data[off:], p)
		f.inode.touch(int(off), int(off)+len(p))
		return nil
	})
}

func (m *memFS) grow(n *inode, size int) error {
	more := int64(size - len(n.data))
	if more <= 0 {
		return nil
	}
	if m.limited && more > m.space {
		return syscall.ENOSPC
	}
	m.space -= more
	n.resize(size)
	return nil
}

func (f *memFile) Sync(op wal.Op) error {
	return f.fs.change(op, func() error {
		if f.fs.off() {
			return nil // the power is off, so the data does not survive
		}
		n := f.inode
		if len(n.synced) != len(n.data) {
			n.synced = resized(n.synced, len(n.data))
		}
		for sector := range n.dirty {
			if from := sector * n.sector; from < len(n.data) {
				copy(n.synced[from:min(from+n.sector, len(n.data))], n.data[from:])
			}
		}
		clear(n.dirty)
		return nil
	})
}

func (f *memFile) Truncate(op wal.Op, size int64) error {
	return f.fs.change(op, func() error {
		f.fs.space += int64(len(f.inode.data)) - size
		f.inode.resize(int(size))
		return nil
	})
}

func (f *memFile) Allocate(op wal.Op, size int64) error {
	return f.fs.change(op, func() error { return f.fs.grow(f.inode, int(size)) })
}

func (f *memFile) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return int64(len(f.inode.data)), nil
}

func (f *memFile) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.closed = true
	return nil
}

// coin returns a function for reboot that keeps half of the changes at random.
func coin(rng *rand.Rand) func() bool { return func() bool { return rng.IntN(2) == 0 } }

// failAt makes all operations of this kind fail with the error.
func (m *memFS) failAt(op wal.Op, cause error) {
	m.fail = func(at wal.Op) error {
		if at == op {
			return cause
		}
		return nil
	}
}
