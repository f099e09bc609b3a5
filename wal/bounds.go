package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

const (
	firstFile   = "first"
	firstTemp   = "first.tmp"
	boundsMagic = "HLNDRFST"
	endMagic    = "HLNDREND"
	slotEvery   = 4096
	boundsSlots = 2
	endSlot     = 2
)

// bounds say where the log begins. Entries and segments before that are deleted.
type bounds struct {
	sequence uint64
	first    uint64 // the log's lowest index; 0: the first index of the lowest segment
	lowest   uint64 // id of the lowest segment
}

func (b bounds) encodeSlot() []byte { return encodeHeader(boundsMagic, b.sequence, b.first, b.lowest) }

// endMark records how far the log reached when the mark was written. If the log ends earlier when it is opened, a part is lost.
type endMark struct {
	segment uint64 // id of the log's last segment
	size    int64  // size of the last segment's file
	last    uint64 // last index of the log
	end     int64  // offset behind the last entry in the segment's file; only people read it
	commits uint32 // number of complete group commits in the segment
}

func (m endMark) encodeSlot() []byte {
	return encodeHeader(endMagic, m.segment, uint64(m.size), m.last, uint64(m.end), uint64(m.commits))
}

// boundsFile is the open file "first". It has three slots, at offsets 0, 4096 and 8192; encodeHeader describes them.
//
//	0, 1  bounds: sequence, first, lowest. New bounds overwrite the older ones of the two, and are synced. Of the valid bounds, those
//	      with the greater sequence count.
//	2     end mark: segment, size, last, end, commits. It is written when a segment is begun and when the log is closed, and never
//	      synced. An invalid or missing mark proves nothing.
type boundsFile struct {
	file   File
	bounds bounds
	mark   endMark // the end mark that the file had when it was opened
}

// openBounds opens and reads the file "first". The error wraps fs.ErrNotExist if the file does not exist.
func openBounds(fsys FS, dir string, flag int) (*boundsFile, error) {
	f, err := fsys.Open(OpOpen, filepath.Join(dir, firstFile), flag)
	if err != nil {
		return nil, fmt.Errorf("wal: open %q: %w", firstFile, err)
	}
	b := &boundsFile{file: f}
	if err := b.readSlots(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return b, nil
}

func (b *boundsFile) readSlots() error {
	found := false
	for slot, magic := range []string{boundsMagic, boundsMagic, endMagic} {
		h := make([]byte, headerBytes)
		if _, err := b.file.ReadAt(OpRead, h, int64(slot)*slotEvery); err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("wal: read %q: %w", firstFile, err)
		}
		fields, err := decodeHeader(magic, h)
		if bad := (*frameError)(nil); errors.As(err, &bad) {
			continue // the slot was never written, or a crash interrupted the write
		}
		switch {
		case err != nil:
			return fmt.Errorf("wal: file %q has %w", firstFile, err)
		case slot == endSlot:
			b.mark = endMark{fields[0], int64(fields[1]), fields[2], int64(fields[3]), uint32(fields[4])}
		case !found || fields[0] > b.bounds.sequence:
			b.bounds, found = bounds{fields[0], fields[1], fields[2]}, true
		}
	}
	if !found {
		return &CorruptError{Field: fieldFirstIsValid, Want: 1, Got: 0}
	}
	return nil
}

// createBounds makes the file "first" of an empty log.
func createBounds(fsys FS, dir string) error {
	temp := filepath.Join(dir, firstTemp)
	f, err := fsys.Open(OpFirstCreate, temp, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
	if err == nil {
		image := make([]byte, (endSlot+1)*slotEvery)
		for slot := range uint64(boundsSlots) {
			copy(image[slot*slotEvery:], bounds{sequence: slot, lowest: 1}.encodeSlot())
		}
		err = f.WriteAt(OpFirstWrite, image, 0)
		if err == nil {
			err = f.Sync(OpFirstSync)
		}
		err = errors.Join(err, f.Close())
	}
	if err == nil {
		err = fsys.Rename(OpFirstRename, temp, filepath.Join(dir, firstFile))
	}
	if err == nil {
		err = fsys.SyncDir(OpFirstSyncDir, dir)
	}
	if err != nil {
		return fmt.Errorf("wal: create %q: %w", firstFile, err)
	}
	return nil
}

// changeBounds durably stores where the log begins now. The file "first" holds two such bounds, and the older one is overwritten.
func (b *boundsFile) changeBounds(first, lowest uint64) error {
	next := bounds{sequence: b.bounds.sequence + 1, first: first, lowest: lowest}
	if err := b.file.WriteAt(OpFirstWrite, next.encodeSlot(), int64(next.sequence%boundsSlots)*slotEvery); err != nil {
		return fmt.Errorf("wal: write %q: %w", firstFile, err)
	}
	if err := b.file.Sync(OpFirstSync); err != nil {
		return fmt.Errorf("wal: sync %q: %w", firstFile, err)
	}
	b.bounds = next
	return nil
}

// writeEndMark writes a new end mark; tail is the last segment. A full disk is no error: the mark only helps to find damage.
func (b *boundsFile) writeEndMark(tail extent) error {
	m := endMark{segment: tail.id, size: tail.size.Load(), last: tail.last, end: tail.end, commits: tail.commits}
	if err := b.file.WriteAt(OpEndWrite, m.encodeSlot(), endSlot*slotEvery); err != nil && !isNoSpace(err) {
		return fmt.Errorf("wal: write the end mark to %q: %w", firstFile, err)
	}
	return nil
}

func isMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) }
