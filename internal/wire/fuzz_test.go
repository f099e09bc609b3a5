package wire_test

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/s2"
	"pgregory.net/rapid"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func FuzzV1(f *testing.F) { fuzzBody(f, wire.V1) }
func FuzzV2(f *testing.F) { fuzzBody(f, wire.V2) }

func fuzzBody(f *testing.F, p wire.Protocol) {
	for _, raw := range seeds(p) {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		// WIRE-7: the buffers grow with the size of the body, not with lengths that it declares.
		var r wire.Request
		if got := expect.Allocated(func() { _ = r.Scan(raw, p, pairs) }); got > 64<<10+512*len(raw) {
			t.Fatalf("WIRE-7: %d bytes were allocated for a body of %d", got, len(raw))
		}
		checkBody(t, raw, p)
	})
}

// seeds are bodies that reach most of the code; testdata holds what fuzzing has found on top.
func seeds(p wire.Protocol) [][]byte {
	all := [][]byte{nil, typical(p, 2), longLabels(p)}
	for i := range 30 {
		all = append(all, rapid.Custom(func(t *rapid.T) []byte { return drawBody(t, p) }).Example(i))
		all = append(all, rapid.Custom(func(t *rapid.T) []byte { return drawOddEncoding(t, p) }).Example(i))
	}
	return all
}

// TestEachChangedByteAgreesWithReference changes each byte of a body that takes the fast paths to values that mean something else there.
func TestEachChangedByteAgreesWithReference(t *testing.T) {
	expect.Slow(t)
	for _, p := range []wire.Protocol{wire.V1, wire.V2} {
		raw := request(p, []string{"__name__", "up", "__replica__", "a"}, []string{"__name__", "up"})
		for at, b := range raw {
			for _, other := range []byte{0, 1, 2, 8, 9, 10, 11, 12, 16, 18, 24, 34, 42, b - 1, b + 1, b ^ 0x80, 0x80, 0xff} {
				changed := bytes.Clone(raw)
				changed[at] = other
				checkBody(t, changed, p)
			}
		}
	}
}

// FuzzBlocks decodes and joins snappy blocks that may declare a false length. The result must equal that of the reference decoder. At most
// the limit is allocated. Blocks can be joined exactly if each of them is valid.
func FuzzBlocks(f *testing.F) {
	long := bytes.Repeat([]byte("hello "), 100)
	for _, raw := range [][]byte{nil, []byte("x"), long, typical(wire.V1, 3), typical(wire.V2, 3)} {
		f.Add(snappy.Encode(nil, raw), s2.EncodeSnappyBetter(nil, raw))
	}
	f.Add(s2.Encode(nil, long), append(binary.AppendUvarint(nil, 1<<30), 0, 'x'))
	f.Add(streamStart, []byte{0x80, 0x80, 0x80, 0x80, 0x10})
	f.Fuzz(func(t *testing.T, one, two []byte) {
		const limit = 1 << 20
		var parts [][]byte
		for _, body := range [][]byte{one, two} {
			var raw []byte
			var err error
			if got := expect.Allocated(func() { raw, err = wire.Decompress(nil, body, limit) }); got > 64<<10+2*wire.PerByteMax*len(body) {
				t.Fatalf("WIRE-7: %d bytes were allocated for a block of %d", got, len(body))
			}
			if n, err := snappy.DecodedLen(body); err == nil && n > 64*limit {
				return // the reference would allocate what is claimed
			}
			want, wantErr := snappy.Decode(nil, body)
			if err == nil && (wantErr != nil || !bytes.Equal(raw, want)) {
				t.Fatalf("decoded to %d bytes, the reference to %d, %v", len(raw), len(want), wantErr)
			}
			if err != nil && wantErr == nil && len(want) <= limit && !bytes.HasPrefix(body, streamStart) {
				t.Fatalf("refused with %v, the reference decodes it to %d bytes", err, len(want))
			}
			if err != nil {
				return
			}
			if n := len(wire.Compress(nil, raw)); n > len(raw)+wire.SnappyOverhead {
				t.Fatalf("%d bytes take %d", len(raw), n)
			}
			parts = append(parts, raw)
		}
		joined, err := wire.MergeV1(nil, one, two)
		expect.NoError(t, err)
		if raw, err := wire.Decompress(nil, joined, 2*limit); err != nil || !bytes.Equal(raw, slices.Concat(parts...)) {
			t.Fatalf("joined to %d bytes, %v", len(raw), err)
		}
	})
}

// FuzzMerge joins two bodies of the same protocol.
func FuzzMerge(f *testing.F) {
	for i, p := range []wire.Protocol{wire.V1, wire.V2} {
		all := seeds(p)
		for j := 1; j < len(all); j += 3 {
			f.Add(all[j-1], all[j], byte(i))
		}
	}
	f.Fuzz(func(t *testing.T, one, two []byte, second byte) {
		checkMerge(t, wire.V1+wire.Protocol(second&1), one, two)
	})
}
