package wal

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// Op names one kind of disk operation of the log, so that a test can make exactly that operation fail.
type Op string

// The log's disk operations, about in the order in which a log needs them.
const (
	OpOpen           Op = "open"
	OpOpenSync       Op = "open.sync"
	OpRead           Op = "read"
	OpFirstCreate    Op = "first.create"
	OpFirstWrite     Op = "first.write"
	OpFirstSync      Op = "first.sync"
	OpFirstRename    Op = "first.rename"
	OpFirstSyncDir   Op = "first.syncdir"
	OpSpareCreate    Op = "spare.create"
	OpSpareAllocate  Op = "spare.allocate"
	OpSpareSync      Op = "spare.sync"
	OpSpareSyncDir   Op = "spare.syncdir"
	OpSpareRemove    Op = "spare.remove"
	OpRollHeader     Op = "roll.header"
	OpRollSync       Op = "roll.sync"
	OpRollRename     Op = "roll.rename"
	OpRollSyncDir    Op = "roll.syncdir"
	OpAppendWrite    Op = "append.write"
	OpAppendSync     Op = "append.sync"
	OpEndWrite       Op = "end.write"
	OpTrim           Op = "trim"
	OpEraseWrite     Op = "erase.write"
	OpEraseSync      Op = "erase.sync"
	OpRecycleRename  Op = "recycle.rename"
	OpRecycleSyncDir Op = "recycle.syncdir"
	OpRecycleResize  Op = "recycle.resize"
	OpRecycleRemove  Op = "recycle.remove"
)

// FS has the file system calls that the log needs. All paths are full paths.
type FS interface {
	// Open opens a file with os.O_* flags.
	Open(op Op, path string, flag int) (File, error)
	// List returns the names in dir, in any order.
	List(op Op, dir string) ([]string, error)
	MkdirAll(op Op, dir string) error
	// Rename atomically gives a file a new name, and replaces a file that has that name. The new name is durable after SyncDir.
	Rename(op Op, oldPath, newPath string) error
	Remove(op Op, path string) error
	// SyncDir makes durable which names the directory has.
	SyncDir(op Op, dir string) error
}

// File is an open file. ReadAt may be called while any other method runs, also Close.
type File interface {
	ReadAt(op Op, p []byte, off int64) (int, error)
	WriteAt(op Op, p []byte, off int64) error
	// Sync makes the file's data and its size durable.
	Sync(op Op) error
	Truncate(op Op, size int64) error
	// Allocate makes the file at least size bytes long, and allocates disk space for all of them. So writing below size cannot fail for
	// lack of space.
	Allocate(op Op, size int64) error
	Size() (int64, error)
	Close() error
}

// osFS is the real file system.
type osFS struct{}

func (osFS) Open(_ Op, path string, flag int) (File, error) {
	f, err := os.OpenFile(path, flag, 0o640)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) List(_ Op, dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	names := make([]string, 0, len(entries))
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, err
}

func (osFS) MkdirAll(_ Op, dir string) error    { return os.MkdirAll(filepath.Clean(dir), 0o750) }
func (osFS) Rename(_ Op, from, to string) error { return os.Rename(from, to) }
func (osFS) Remove(_ Op, path string) error     { return os.Remove(path) }
func (osFS) SyncDir(_ Op, dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

type osFile struct{ f *os.File }

func (o osFile) ReadAt(_ Op, p []byte, off int64) (int, error) { return o.f.ReadAt(p, off) }

func (o osFile) WriteAt(_ Op, p []byte, off int64) error {
	_, err := o.f.WriteAt(p, off)
	return err
}

func (o osFile) Sync(Op) error                   { return syncData(o.f) }
func (o osFile) Truncate(_ Op, size int64) error { return o.f.Truncate(size) }
func (o osFile) Allocate(_ Op, size int64) error { return allocateSpace(o.f, size) }
func (o osFile) Close() error                    { return o.f.Close() }
func (o osFile) Size() (int64, error) {
	info, err := o.f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// fillWithZeros writes zeros behind a file's end until it has the given size. It is for file systems that cannot allocate space in advance.
func fillWithZeros(f *os.File, size int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	zeros := make([]byte, 1<<20)
	for off := info.Size(); off < size; off += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), size-off)], off); err != nil {
			return err
		}
	}
	return nil
}

// isNoSpace reports whether an error means that the disk or a quota is full.
func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
