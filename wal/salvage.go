package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
)

// Salvage calls fn for each intact entry of a damaged log, in index order, and skips all other entries. It needs
// neither the file "first" nor the segment headers. An entry's data is valid until fn returns. Salvage changes nothing,
// and no node may be using the directory.
//
// first and last are the lowest and highest index that the log is known to have had, or 0. found.live lists the
// segments that were not deleted, each with its first index (base). found.mark has the last index as recorded when the
// log was last closed or began a segment, and counts only if no later segment exists. So entries that are lost after
// the last intact one are detected only if they were written before that record.
func Salvage(dir string, fn func(Entry) error) (first, last uint64, err error) {
	found, err := surveyLeniently(dir)
	if err != nil {
		return 0, 0, err
	}
	first = found.bounds.first
	if first == 0 && len(found.live) > 0 {
		first = found.live[0].base
	}
	if found.mark.segment >= found.bounds.lowest && (len(found.live) == 0 || found.mark.segment >= found.live[len(found.live)-1].id) {
		last = found.mark.last
	}
	for i, name := range found.live {
		end := cmp.Or(found.lastIndexOf(i), math.MaxUint64)
		last = max(last, name.base-1)
		err := salvageSegment(dir, name, end, func(f frame) error {
			if f.index < first {
				return nil
			}
			last = max(last, f.index)
			return fn(Entry{f.index, f.term, f.kind, f.data})
		})
		if err != nil {
			return 0, 0, err
		}
	}
	return first, last, nil
}

// surveyLeniently lists the segments of a log directory in which any file may be damaged or missing, and reads the
// log's bounds. If the file "first", which says where the log begins, is unusable, it assumes that nothing was deleted.
// An unknown format or missing permissions are still errors, because they are not damage.
func surveyLeniently(dir string) (survey, error) {
	first, err := openBounds(osFS{}, dir, os.O_RDONLY)
	switch {
	case errors.Is(err, ErrVersion), errors.Is(err, os.ErrPermission):
		return survey{}, err
	case err != nil:
		first = &boundsFile{}
	default:
		defer first.file.Close()
	}
	found, err := surveyDir(osFS{}, dir, first)
	if _, isCorrupt := errors.AsType[*CorruptError](err); isCorrupt || isMissing(err) {
		err = nil
	}
	return found, err
}

// salvageSegment calls fn for the intact frames (stored entries) of a segment, from its first index, name.base, up to
// end. After a damaged frame, or one whose index is out of sequence, it continues at the next valid frame. The file's
// size bounds end too, because each frame takes at least a header.
func salvageSegment(dir string, name segmentName, end uint64, fn func(frame) error) error {
	file, err := osFS{}.Open(OpOpen, filepath.Join(dir, name.String()), os.O_RDONLY)
	if err != nil {
		return fmt.Errorf("wal: open segment: %w", err)
	}
	defer file.Close()
	size, err := file.Size()
	if err != nil {
		return fmt.Errorf("wal: size of segment %d: %w", name.id, err)
	}
	end = min(end, name.base+uint64(size)/frameHeaderBytes)
	var buffer readBuffer
	buffer.reset(lenientFile{file}, size)
	seed, off := frameSeed(name.id), int64(frameStart)
	for next := name.base; next <= end; {
		f, n, err := buffer.readFrame(seed, off)
		if err != nil || f.index < next || f.index > end {
			if f, off = buffer.findFrame(seed, off, next-1, end); f.index == 0 {
				return nil
			}
			continue
		}
		if err := fn(f); err != nil {
			return err
		}
		next, off = f.index+1, off+int64(n)
	}
	return nil
}

// lenientFile reads zeros where the disk reports an error, so that a bad sector costs only the entries in it.
type lenientFile struct{ File }

// ReadAt reads p in one call if it can. After an I/O error, it reads each sector separately, and fills the unreadable
// ones with zeros, which later fail their frames' checksums.
func (f lenientFile) ReadAt(op Op, p []byte, off int64) (int, error) {
	const blockBytes = 512
	if n, err := f.File.ReadAt(op, p, off); err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	for block := range slices.Chunk(p, blockBytes) {
		if _, err := f.File.ReadAt(op, block, off); err != nil {
			clear(block)
		}
		off += int64(len(block))
	}
	return len(p), nil
}
