package fsm_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func batchWithMessage(raw []byte) fsm.Batch {
	return fsm.Batch{Source: "a", Part: 1, Parts: 1, Protocol: wire.V1, Body: wire.Compress(nil, raw)}
}

func numberedLines(n int) (raw []byte) {
	for i := range n {
		raw = fmt.Appendf(raw, "series{pod=\"pod-%d\"} %d\n", i*7919%1000, i*i)
	}
	return raw
}

func TestBodyReadsTheSameInEitherCompression(t *testing.T) {
	for lines, wantsZstd := range map[int]bool{0: false, 1: false, 50: true, 6000: true, 100_000: true} {
		raw := numberedLines(lines)
		written := batchWithMessage(raw)
		plain := expect.Value(fsm.DecodeBatch(written.Append(nil)))
		packed := expect.Value(fsm.DecodeBatch(written.AppendAsZstd(nil)))
		expect.Equal(t, "Append stores zstd", plain.IsZstd(), false)
		expect.Equal(t, fmt.Sprint(lines, " lines are stored as zstd"), packed.IsZstd(), wantsZstd)
		expect.Equal(t, "is smaller", len(packed.Body) < len(plain.Body), wantsZstd)
		for _, b := range []fsm.Batch{plain, packed} {
			expect.Equal(t, "decoded length", expect.Value(b.DecodedLen()), len(raw))
			fromSnappy := expect.Value(wire.Decompress(nil, expect.Value(b.Snappy()), len(raw)))
			if !bytes.Equal(expect.Value(b.Decompress([]byte("old"))), raw) || !bytes.Equal(fromSnappy, raw) {
				t.Errorf("%d lines, zstd %v: another message comes back", lines, b.IsZstd())
			}
		}
	}
}

func TestDamagedZstdBodyIsAnError(t *testing.T) {
	written := batchWithMessage(numberedLines(50))
	whole := expect.Value(fsm.DecodeBatch(written.AppendAsZstd(nil))).Body
	bodies := [][]byte{append(whole[:4:4], 0xe0, 0, 0, 0, 0, 1, 0, 0, 0)} // declares 4 GiB
	for end := 4; end < len(whole); end++ {
		bodies = append(bodies, whole[:end])
	}
	for _, body := range bodies {
		b := fsm.Batch{Body: body}
		if _, err := b.Snappy(); err == nil {
			t.Fatalf("%x is read", body)
		}
	}
}

// The first bytes of a body tell its compression, so no Snappy block may begin like a zstd frame.
func TestNoSnappyBlockLooksLikeZstd(t *testing.T) {
	for size := range 100 {
		body := append([]byte{0x28, 0xb5, 0x2f, 0xfd}, make([]byte, size)...)
		if _, err := wire.Decompress(nil, body, 1<<20); err == nil {
			t.Fatalf("%x is valid", body)
		}
	}
}
