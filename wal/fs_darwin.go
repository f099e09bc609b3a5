package wal

import "os"

// syncData makes the data of a file durable. On macOS, fsync(2) leaves it in the cache of the drive. File.Sync uses
// F_FULLFSYNC, which empties that cache.
func syncData(f *os.File) error { return f.Sync() }

// allocateSpace writes zeros, because macOS has no fallocate(2).
func allocateSpace(f *os.File, size int64) error { return fillWithZeros(f, size) }
