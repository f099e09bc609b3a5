package wal_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

// FuzzInspect inspects directories with arbitrary content whose checksums are right. Inspect and Verify never panic, and they report
// damage. If Verify finds no problem, all entries can be read.
func FuzzInspect(f *testing.F) {
	s := newScript(1, 100)
	_, sealed := storedFrames(f, s, 1, 4)
	_, tail := storedFrames(f, s, 5, 7)
	f.Add(sealed, tail, uint64(0), uint64(7), uint32(3))
	f.Add(sealed, tail, uint64(3), uint64(7), uint32(9))
	f.Add(sealed, tail[:len(tail)-9], uint64(5), uint64(0), uint32(0))
	f.Fuzz(func(t *testing.T, sealed, tail []byte, first, last uint64, commits uint32) {
		dir := t.TempDir()
		write := func(name string, data []byte) {
			expect.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		}
		write(segmentFile{1, 1}.name(), segmentImage(1, 1, sealed))
		write(segmentFile{2, 5}.name(), append(segmentImage(2, 5, tail), make([]byte, 256)...))
		bounds := newHeader(wal.BoundsSlots*wal.SlotEvery, "HLNDRFST", 1, first, 1)       // sequence, first index, lowest segment
		endMark := newHeader(wal.HeaderBytes, "HLNDREND", 2, 0, last, 0, uint64(commits)) // segment, size, last index, end, group commits
		write(wal.FirstFile, append(bounds, endMark...))
		checkInspect(t, dir)
	})
}

func checkInspect(t *testing.T, dir string) {
	t.Helper()
	damaged := func(err error) bool {
		bad := (*wal.CorruptError)(nil)
		if err != nil && !errors.As(err, &bad) {
			t.Fatal(err)
		}
		return err != nil
	}
	report, err := wal.Verify(dir)
	expect.NoError(t, err)
	for _, p := range report.Problems {
		damaged(p.Err)
	}
	layout, refusal := wal.Inspect(dir)
	broken := damaged(refusal)
	next, entries := layout.FirstIndex, uint64(0)
	broken = damaged(wal.Dump(dir, 0, 0, func(e wal.Entry) error {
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
	for off := 0; off+wal.FrameHeaderBytes <= len(frames); {
		b := frames[off:]
		length, padded := frameLength(b)
		if padded > len(b) {
			break
		}
		binary.LittleEndian.PutUint32(b, checksum(binary.LittleEndian.AppendUint64(nil, id), b[4:length]))
		off += padded
	}
	return append(newHeader(wal.FrameStart, "HLNDRWAL", id, base), frames...)
}
