package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// segmentFiles makes the files of new segments. In the background it frees unused space of full segments, and reuses or removes the files
// of deleted ones.
type segmentFiles struct {
	fs         FS
	dir        string
	logger     *slog.Logger
	recycled   prometheus.Counter
	first      *boundsFile
	spares     *sparePool
	background *background
	nextID     uint64 // id of the next segment
}

// errUnsyncedName means that a new segment may be a part of the log at the next start, or not. So the log cannot go on, even if the disk was
// only full.
var errUnsyncedName = errors.New("the file's name is not synced")

// createSegment turns a spare file into the next segment. previous is the id of the segment before it. The header is synced first. Then the
// rename makes the segment a part of the log.
func (s *segmentFiles) createSegment(previous, base uint64, size int64) (*segment, error) {
	spare, err := s.spares.takeSpare(size)
	if err != nil {
		return nil, err
	}
	made := newSegment(s.dir, segmentName{id: s.nextID, base: base}, spare.file)
	made.size.Store(spare.size)
	if err := made.file.WriteAt(OpRollHeader, encodeHeader(segmentMagic, made.id, base, previous), 0); err != nil {
		return nil, fmt.Errorf("wal: write header of segment %d: %w", made.id, err)
	}
	if err := made.file.Sync(OpRollSync); err != nil {
		return nil, fmt.Errorf("wal: sync header of segment %d: %w", made.id, err)
	}
	err = s.fs.Rename(OpRollRename, spare.path, made.path)
	if isNoSpace(err) {
		s.spares.addSpare(spare) // the disk has no space for the file's new name, so the file stays a spare one
	}
	if err != nil {
		return nil, fmt.Errorf("wal: name segment %d: %w", made.id, err)
	}
	if err := s.fs.SyncDir(OpRollSyncDir, s.dir); err != nil {
		return nil, fmt.Errorf("wal: segment %d: %w: %w", made.id, errUnsyncedName, err)
	}
	s.nextID++
	s.background.enqueue(func() error { return s.first.writeEndMark(emptyExtent(made)) })
	return made, nil
}

// trimSegment frees the space behind the last entry of a segment that gets no more entries.
func (s *segmentFiles) trimSegment(e extent) {
	s.background.enqueue(func() error {
		err := e.file.Truncate(OpTrim, e.end)
		if isNoSpace(err) {
			return nil // not an error: the segment only takes more disk space than it needs
		}
		if err != nil {
			return fmt.Errorf("wal: trim segment %d: %w", e.id, err)
		}
		e.size.Store(e.end)
		return nil
	})
}

// recycleSegment makes a spare file of a segment that was deleted from the log, or removes the segment's file.
func (s *segmentFiles) recycleSegment(old *segment) {
	s.background.enqueue(func() error {
		recycled, err := s.spares.recycleFile(old.file, old.path)
		if recycled {
			s.recycled.Inc()
		}
		return err
	})
}

// recycleUnusedFile handles a file that the log did not need when it was opened. The file becomes a spare one or is removed.
func (s *segmentFiles) recycleUnusedFile(name string) error {
	path := filepath.Join(s.dir, name)
	f, err := s.fs.Open(OpOpen, path, os.O_RDWR)
	if err != nil {
		return fmt.Errorf("wal: open unused file: %w", err)
	}
	_, err = s.spares.recycleFile(f, path)
	return err
}

// refillSpares makes a spare file in the background if there is none. A full disk is no error: later the file of a deleted segment becomes
// a spare one.
func (s *segmentFiles) refillSpares() {
	s.background.enqueue(func() error {
		known := s.spares.countSpares().short
		err := s.spares.refillPool()
		if !isNoSpace(err) {
			return err
		}
		if !known {
			s.logger.Warn("the disk has no space for the next segment of the log; free some space", "err", err)
		}
		return nil
	})
}

// allocateAttempts is how often allocateRoom looks for room. After the first time it waits for spare files that are being made. After each
// later time it makes a spare file: first for the entries, then for the bytes after them.
const allocateAttempts = 4

// spareWaitMax is how long allocateRoom waits for the background jobs. They may remove hundreds of segments. If an append waited for
// that, the watchdog would report a hanging disk.
const spareWaitMax = 500 * time.Millisecond

// allocateRoom makes spare files until a group commit has room, and leave more bytes after it. tail is the room in the last segment, 0 if
// the group commit does not fit there. enough is false if the disk has no space for the spare files.
func (s *segmentFiles) allocateRoom(bytes, leave, tail int64) (enough bool, err error) {
	for look := range allocateAttempts {
		stock := s.spares.countSpares()
		fits := tail > 0 || stock.largest >= frameStart+bytes
		if fits && stock.room+tail-bytes >= leave {
			return true, nil
		}
		if look == 0 {
			select {
			case <-s.background.idle():
			case <-time.After(spareWaitMax):
			}
			continue
		}
		size := int64(0)
		if !fits {
			size = frameStart + bytes
		}
		if err := s.spares.growPool(size); err != nil {
			return false, err
		}
	}
	return false, nil
}
