package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// variedEntry returns an entry whose type, time and lengths depend on n.
func variedEntry(n uint64) *raft.Log {
	text := bytes.Repeat([]byte{byte(n), byte(n >> 8), 0xa5}, 100)
	l := &raft.Log{Index: n + 1, Term: 1, Type: raft.LogType(n % 6), Data: text[:n*37%301], Extensions: text[:n%3*19]}
	if n%2 == 1 {
		l.AppendedAt = time.Unix(int64(n)<<22, int64(n)).UTC()
	}
	return l
}

// WAL-6: a frame that was written for one segment is not valid in another one.
func TestFrameBelongsToItsSegment(t *testing.T) {
	for id := range uint64(2000) {
		b := appendFrame(nil, frameSeed(id), 1, true, variedEntry(id))
		for _, other := range []uint64{id + 1, id + 7, id + 1<<20, id ^ 1<<31} {
			if _, _, err := decodeFrame(frameSeed(other), b); err == nil {
				t.Fatalf("a frame of segment %d validates in segment %d", id, other)
			}
		}
	}
}

func FuzzDecodeFrame(f *testing.F) {
	for index := range uint64(4) {
		b := appendFrame(nil, frameSeed(1), 1, true, variedEntry(index))
		f.Add(b)
		f.Add(b[:len(b)/2])
		f.Add(append(b, b...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		checkDecode(t, b)
		checkDecode(t, resummed(b)) // otherwise the checksum stops nearly all of them
	})
}

// resummed returns a frame with the right checksum, if the frame is whole.
func resummed(b []byte) []byte {
	b = bytes.Clone(b)
	if len(b) < frameHeaderBytes {
		return b
	}
	end := frameHeaderBytes + int64(binary.LittleEndian.Uint32(b[4:])) + int64(binary.LittleEndian.Uint32(b[32:]))
	if end <= int64(len(b)) {
		binary.LittleEndian.PutUint32(b, crc32.Update(frameSeed(1), castagnoli, b[4:end]))
	}
	return b
}

func checkDecode(t *testing.T, b []byte) {
	t.Helper()
	got, n, err := decodeFrame(frameSeed(1), b)
	var bad *frameError
	switch {
	case errors.Is(err, errShort):
		if n <= len(b) && len(b) >= frameHeaderBytes {
			t.Fatalf("%d bytes are there, %d needed, but it is said to be short", len(b), n)
		}
	case errors.As(err, &bad):
		if bad.want == bad.got {
			t.Fatalf("%v names no difference", bad)
		}
	case err != nil:
		t.Fatal(err)
	default:
		if n > len(b) || got.index == 0 {
			t.Fatalf("%d of %d bytes, index %d", n, len(b), got.index)
		}
		var l raft.Log
		got.copyTo(&l)
		// What is valid says all there is to say: it encodes to the same bytes, padding aside.
		again := appendFrame(nil, frameSeed(1), got.commit, got.last, &l)
		end := frameHeaderBytes + len(l.Data) + len(l.Extensions)
		if !bytes.Equal(again[:end], b[:end]) {
			t.Fatalf("encodes differently:\n%x\n%x", again[:end], b[:end])
		}
	}
}
