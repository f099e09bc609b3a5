package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// FuzzInspect inspects directories with arbitrary content whose checksums are right. Inspect and Verify never panic, and they report
// damage. If Verify finds no problem, all entries can be read.
func FuzzInspect(f *testing.F) {
	s := newScript(1, 100)
	var sealed, tail []byte
	for index := uint64(1); index <= 4; index++ {
		sealed = appendFrame(sealed, frameSeed(1), uint32(index), true, s.entry(index))
	}
	for index := uint64(5); index <= 7; index++ {
		tail = appendFrame(tail, frameSeed(2), uint32(index-4), true, s.entry(index))
	}
	f.Add(sealed, tail, uint64(0), uint64(7), uint32(3))
	f.Add(sealed, tail, uint64(3), uint64(7), uint32(9))
	f.Add(sealed, tail[:len(tail)-9], uint64(5), uint64(0), uint32(0))
	f.Fuzz(func(t *testing.T, sealed, tail []byte, first, last uint64, commits uint32) {
		dir := t.TempDir()
		write := func(name string, data []byte) {
			expect.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		}
		write(segmentName{1, 1}.String(), segmentImage(1, 1, sealed))
		write(segmentName{2, 5}.String(), append(segmentImage(2, 5, tail), make([]byte, 256)...))
		slots := make([]byte, endSlot*slotEvery)
		copy(slots, bounds{sequence: 1, first: first, lowest: 1}.encodeSlot())
		write(firstFile, append(slots, endMark{segment: 2, commits: commits, last: last}.encodeSlot()...))
		checkInspect(t, dir)
	})
}

func checkInspect(t *testing.T, dir string) {
	t.Helper()
	damaged := func(err error) bool {
		bad := (*CorruptError)(nil)
		if err != nil && !errors.As(err, &bad) {
			t.Fatal(err)
		}
		return err != nil
	}
	report, err := Verify(dir)
	expect.NoError(t, err)
	for _, p := range report.Problems {
		damaged(p.Err)
	}
	layout, refusal := Inspect(dir)
	broken := damaged(refusal)
	next, entries := layout.FirstIndex, uint64(0)
	broken = damaged(Dump(dir, 0, 0, func(e Entry) error {
		if !broken && e.Index != next {
			t.Fatalf("entry %d, want %d", e.Index, next)
		}
		next++
		entries++
		return nil
	})) || broken
	if len(report.Problems) > 0 {
		return
	}
	if broken || layout.LastIndex != report.LastIndex || layout.LastIndex > 0 && (layout.FirstIndex != report.FirstIndex || entries != layout.LastIndex-layout.FirstIndex+1) {
		t.Fatalf("verified %+v, but broken %v (%v), %d entries of %+v", report, broken, refusal, entries, layout.Info)
	}
}

// segmentImage returns the bytes of a segment with these frames, and makes the checksum of each whole frame right.
func segmentImage(id, base uint64, frames []byte) []byte {
	frames = bytes.Clone(frames[:len(frames)&^7])
	for off := 0; off+frameHeaderBytes <= len(frames); {
		b := frames[off:]
		end := frameHeaderBytes + int64(binary.LittleEndian.Uint32(b[4:])) + int64(binary.LittleEndian.Uint32(b[32:]))
		if alignFrame(end) > int64(len(b)) {
			break
		}
		binary.LittleEndian.PutUint32(b, crc32.Update(frameSeed(id), castagnoli, b[4:end]))
		off += int(alignFrame(end))
	}
	image := make([]byte, frameStart, frameStart+len(frames))
	copy(image, encodeHeader(segmentMagic, id, base))
	return append(image, frames...)
}
