package wal

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Room reports whether entries fit into the log as the next group commit, and leave more bytes after them. It allocates missing disk space
// at once, so that the entries still fit if the disk fills up before StoreLogs. Some of them may replace stored entries. Only the one
// goroutine that stores entries may call Room.
func (w *WAL) Room(logs []*raft.Log, leave int64) bool {
	if w.beginWrite() != nil {
		return true // StoreLogs will return this error
	}
	defer w.endWrite()
	fresh, replaces := w.selectNewEntries(logs)
	if len(fresh) == 0 {
		return true
	}
	var bytes int64
	for _, l := range fresh {
		bytes += frameBytes(l)
	}
	v := w.view.Load()
	left := v.tail.roomLeft()
	inTail := !replaces && bytes <= left
	if !inTail {
		left = 0
	}
	enough, err := w.files.allocateRoom(bytes, leave, left)
	if enough && !inTail && !replaces && v.last > 0 { // replaced entries must be deleted first; an empty log may go on at any index
		err = w.beginSegment(v.last+1, bytes)
	}
	if err != nil && (!isNoSpace(err) || errors.Is(err, errUnsyncedName)) {
		_ = w.failure.recordError(err)
		return true // StoreLogs will return this error
	}
	return enough && err == nil
}

// selectNewEntries returns the entries that the log does not have yet. If a stored entry has the same index and term as a given one, they
// are the same, and so are all entries before them. replaces says whether the returned entries replace stored ones.
func (w *WAL) selectNewEntries(logs []*raft.Log) (fresh []*raft.Log, replaces bool) {
	last := w.view.Load().last
	for i := len(logs) - 1; i >= 0; i-- {
		if logs[i].Index > last {
			continue
		}
		var stored raft.Log
		if w.GetLog(logs[i].Index, &stored) == nil && stored.Term == logs[i].Term {
			return logs[i+1:], false
		}
		return logs, true
	}
	return logs, false
}

// Scarce reports whether the disk had no space for another spare file, and less than the given size is left in the log's files. It does not
// wait for a writer.
func (w *WAL) Scarce(bytes int64) bool {
	return w.files.spares.countSpares().short && w.roomLeft() < bytes
}

// roomLeft returns how many bytes of entries still fit into the last segment and the spare files.
func (w *WAL) roomLeft() int64 {
	return w.files.spares.countSpares().room + w.view.Load().tail.roomLeft()
}

// SaveSpace switches the saving of disk space on or off. While it is on, the log keeps one spare file, and frees all other space that it
// does not need.
func (w *WAL) SaveSpace(short bool) {
	most := sparesMax
	if short {
		most = sparesShort
	}
	w.files.background.enqueue(func() error { return w.files.spares.setSparesMax(most) })
	w.RefillSpares()
}

// RefillSpares makes a spare file in the background, if there is none. If the disk is full, the caller can try again later.
func (w *WAL) RefillSpares() { w.files.refillSpares() }
