package wal

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	cachedEntryOverhead = 128     // bytes that a cached entry takes beside its data
	cacheSlotsMax       = 1 << 16 // largest number of cached entries
	cacheSlotsMin       = 1 << 6
	// Replication and delivery normally read an entry within cacheAgeMax. Older entries stay only while the cache has
	// at most cacheBytesMin, so that only a high rate of writes takes all of its memory.
	cacheAgeMax   = time.Second
	cacheBytesMin = 1 << 20
)

// entryCache holds the newest entries in memory, up to a number of bytes. Only the writer adds and drops entries. Readers look them up
// without a lock. Entries that were read from disk are never added: they would replace the newest ones, which replication and delivery read
// next.
type entryCache struct {
	slots    []atomic.Pointer[raft.Log] // an entry's place is its index modulo the length, which is a power of two
	bytesMax int64

	// Only the writer uses these fields. The cache holds the entries from the index low to next−1.
	low, next uint64
	bytes     int64
}

func newEntryCache(bytesMax int64) *entryCache {
	n := cacheSlotsMin
	for n < cacheSlotsMax && int64(n)*1024 < bytesMax {
		n *= 2
	}
	return &entryCache{slots: make([]atomic.Pointer[raft.Log], n), bytesMax: bytesMax}
}

func (t *entryCache) slot(index uint64) *atomic.Pointer[raft.Log] {
	return &t.slots[index&uint64(len(t.slots)-1)]
}

// get returns the entry at an index, or nil if the cache does not hold it.
func (t *entryCache) get(index uint64) *raft.Log {
	if l := t.slot(index).Load(); l != nil && l.Index == index {
		return l
	}
	return nil
}

// put adds the log's newest entry, and drops the oldest cached ones if there is no room. It keeps the pointer: Raft never changes a stored
// entry.
func (t *entryCache) put(l *raft.Log) {
	if l.Index != t.next {
		t.clear()
		t.low, t.next = l.Index, l.Index
	}
	for t.low < t.next && t.mustDropOldestFor(l) {
		t.dropEntry(t.low)
		t.low++
	}
	t.next++
	if entryBytes(l) > t.bytesMax {
		t.low = t.next
		return
	}
	t.slot(l.Index).Store(l)
	t.bytes += entryBytes(l)
}

// mustDropOldestFor reports whether the oldest entry must go before l is added. The cache must not be empty.
func (t *entryCache) mustDropOldestFor(l *raft.Log) bool {
	if t.bytes+entryBytes(l) > t.bytesMax || t.next-t.low == uint64(len(t.slots)) {
		return true
	}
	return t.bytes > cacheBytesMin && l.AppendedAt.Sub(t.get(t.low).AppendedAt) > cacheAgeMax
}

// truncate drops the entries at index and above it.
func (t *entryCache) truncate(index uint64) {
	for t.next > max(index, t.low) {
		t.next--
		t.dropEntry(t.next)
	}
	t.low, t.next = min(t.low, index), min(t.next, index)
}

func (t *entryCache) clear() { t.truncate(t.low) }

func (t *entryCache) dropEntry(index uint64) {
	s := t.slot(index)
	if l := s.Load(); l != nil && l.Index == index {
		t.bytes -= entryBytes(l)
		s.Store(nil)
	}
}

func entryBytes(l *raft.Log) int64 {
	return int64(len(l.Data)) + int64(len(l.Extensions)) + cachedEntryOverhead
}
