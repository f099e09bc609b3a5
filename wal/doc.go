// Package wal is the node's write-ahead log: the Raft log, and with it the buffer of every accepted batch. It implements [raft.LogStore]
// over segment files. A [Reader] reads it in sequence for delivery. [Inspect], [Verify] and [Dump] are for people, and [Salvage] reads
// what is left of a damaged log.
//
//	StoreLogs ─▶ encode one group commit ─▶ one write ─▶ one fdatasync ─▶ publish view and cache      append.go
//	             (segment full: begin the next one in a spare file)                                  files.go, spare.go
//	GetLog, Reader ─▶ load the view ─▶ cache, else segment file; the checksum is verified            reader.go, cache.go, frame_reader.go
//	DeleteRange ─▶ make the new bounds durable ─▶ publish ─▶ reuse or remove the deleted files       truncate.go
//	Open ─▶ find the segments by names and bounds ─▶ read the last segment ─▶ repair, sync           survey.go, scan.go
//
// A group commit is the entries of one call of StoreLogs. A view is the state of the log at one moment. A spare file has its disk space
// already, and becomes the next segment.
//
// One writer at a time holds the mutex. Readers never take it: they load the view, which never changes, and look into the cache. Spare
// files and the files of deleted segments are handled in the background.
//
// Files of the directory; all integers are little endian, and the formats are described where they are written:
//
//	first              which entries and segments count, and how far the log once got     bounds.go, header.go
//	<id>-<base>.wal    a segment: header and frames                                       segment.go, frame.go
//	<number>.spare     a spare file                                                       spare.go
//
// # Invariants
//
//	WAL-1   An entry whose StoreLogs returned nil is read back, byte for byte, until DeleteRange covers it.
//	WAL-2   The entries are contiguous, from FirstIndex to LastIndex.
//	WAL-3   A torn group commit, which is one that a crash has interrupted, disappears whole.
//	WAL-4   Entries that DeleteRange has removed never come back after it has returned.
//	WAL-5   An entry that is read from disk is returned only after its checksum, index and segment were verified.
//	WAL-6   Old entries in a reused file never pass for entries of the new segment.
//	WAL-7   After the first write or sync that fails or hangs, or the first damaged entry, nothing is stored any more. Fatal was
//	        called once. A full disk is no such failure while the log only makes room, nor is a hang while MayWaitForDisk holds.
//	WAL-8   Readers see only durable entries, and never wait for the writer.
//	WAL-9   Memory does not grow with the backlog, but for 8 bytes per 64 KiB of it.
//	WAL-10  While there is a spare file, an append of up to a segment needs no free disk space. After Room has returned true, the
//	        next append needs none, and leaves the space that Room was told to leave. While SaveSpace is on, there is at most one
//	        spare file.
//	WAL-11  To open a log again, to cut its end and to delete its beginning needs no space but the space that Room has allocated.
//
// The reasons are in DECISIONS.md.
package wal
