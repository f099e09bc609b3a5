package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// sparesMax is how many spare files are kept. Compaction frees two or three segments at once, and a new segment is cheaper if it overwrites
// an old file. While the disk is short of space, sparesShort is the limit.
const (
	sparesMax   = 3
	sparesShort = 1
)

// spare is a spare file: it has all its disk space, and can become a segment.
type spare struct {
	file File
	path string
	size int64
}

// sparePool makes spare files, and keeps some until they are needed.
type sparePool struct {
	fs   FS
	dir  string
	size int64 // size of an ordinary segment

	mu     sync.Mutex
	spares []spare
	most   int    // how many spare files are kept: sparesMax or sparesShort
	short  bool   // the disk had no space for the last spare file, and none was added since
	number uint64 // number in the name of the newest spare file
}

// takeSpare takes the newest spare file of at least size bytes out of the pool. If there is none, it makes one.
func (p *sparePool) takeSpare(size int64) (spare, error) {
	p.mu.Lock()
	for i, s := range slices.Backward(p.spares) {
		if s.size >= size {
			p.spares = slices.Delete(p.spares, i, i+1)
			p.mu.Unlock()
			return s, nil
		}
	}
	p.mu.Unlock()
	return p.createSpare(size)
}

// createSpare makes a file of at least size bytes, with all its disk space.
func (p *sparePool) createSpare(size int64) (spare, error) {
	s := spare{path: p.nextPath(), size: max(size, p.size)}
	var err error
	if s.file, err = p.fs.Open(OpSpareCreate, s.path, os.O_RDWR|os.O_CREATE|os.O_EXCL); err == nil {
		err = s.file.Allocate(OpSpareAllocate, s.size)
		if err == nil {
			err = s.file.Sync(OpSpareSync)
		}
		if err == nil {
			err = p.fs.SyncDir(OpSpareSyncDir, p.dir)
		}
		if err != nil {
			err = errors.Join(err, p.fs.Remove(OpSpareRemove, s.path), s.file.Close())
		}
	}
	if err == nil {
		return s, nil
	}
	if isNoSpace(err) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.short = true
	}
	return spare{}, fmt.Errorf("wal: create spare: %w", err)
}

func (p *sparePool) nextPath() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.number++
	return spareFilePath(p.dir, p.number)
}

func (p *sparePool) addSpare(s spare) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.spares = append(p.spares, s)
	p.short = false
}

// growPool adds a new spare file of at least size bytes.
func (p *sparePool) growPool(size int64) error {
	made, err := p.createSpare(size)
	if err == nil {
		p.addSpare(made)
	}
	return err
}

// refillPool adds a new spare file if the pool is empty.
func (p *sparePool) refillPool() error {
	p.mu.Lock()
	there := len(p.spares) > 0
	p.short = p.short && !there
	p.mu.Unlock()
	if there {
		return nil
	}
	return p.growPool(p.size)
}

// recycleFile makes a spare file of a file that the log no longer needs. It removes the file if there are enough spare ones, or if the disk
// has no space for its new name or size. Readers may still have the file open: they notice overwritten entries by their checksums.
func (p *sparePool) recycleFile(f File, path string) (recycled bool, err error) {
	if p.isFull() {
		return false, p.removeFile(f, path)
	}
	if !isNameOfSpareSegment(filepath.Base(path)) {
		to := p.nextPath()
		if err = p.fs.Rename(OpRecycleRename, path, to); err == nil {
			path = to
			err = p.fs.SyncDir(OpRecycleSyncDir, p.dir) // else the file could have its old name and new contents after a crash
		}
	}
	if err == nil {
		err = p.resizeFile(f)
	}
	if isNoSpace(err) {
		return false, p.removeFile(f, path)
	}
	if err != nil {
		return false, fmt.Errorf("wal: recycle %s: %w", filepath.Base(path), errors.Join(err, f.Close()))
	}
	p.addSpare(spare{f, path, p.size})
	return true, nil
}

// resizeFile gives a file the size of an ordinary segment, with all its disk space.
func (p *sparePool) resizeFile(f File) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	if size > p.size {
		return f.Truncate(OpRecycleResize, p.size)
	}
	return f.Allocate(OpRecycleResize, p.size)
}

func (p *sparePool) removeFile(f File, path string) error {
	if err := errors.Join(p.fs.Remove(OpRecycleRemove, path), f.Close()); err != nil {
		return fmt.Errorf("wal: remove %s: %w", filepath.Base(path), err)
	}
	return nil
}

// setSparesMax changes how many spare files are kept, and removes the surplus.
func (p *sparePool) setSparesMax(most int) error {
	p.mu.Lock()
	p.most = most
	surplus := p.spares[:max(0, len(p.spares)-most)]
	p.spares = slices.Clone(p.spares[len(surplus):])
	p.mu.Unlock()
	var errs []error
	for _, old := range surplus {
		errs = append(errs, p.removeFile(old.file, old.path))
	}
	return errors.Join(errs...)
}

func (p *sparePool) isFull() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.spares) >= p.most
}

// stock is a summary of the spare files in a pool.
type stock struct {
	files     int
	diskBytes int64
	room      int64 // bytes of entries that fit into all spare files together
	largest   int64 // size of the largest spare file
	short     bool  // the same as sparePool.short
}

func (p *sparePool) countSpares() (s stock) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.short = p.short
	for _, spare := range p.spares {
		s.files++
		s.diskBytes += spare.size
		s.room += spare.size - frameStart
		s.largest = max(s.largest, spare.size)
	}
	return s
}

func (p *sparePool) closeFiles() error {
	var errs []error
	for _, spare := range p.spares {
		errs = append(errs, spare.file.Close())
	}
	p.spares = nil
	return errors.Join(errs...)
}
