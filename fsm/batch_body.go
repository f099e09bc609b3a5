package fsm

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/highlander-io/highlander/fsm/internal/columns"
	"github.com/highlander-io/highlander/fsm/wire"
)

// From Level2 on, the body of a batch is a Snappy block or one zstd frame that states its decoded size. The first bytes
// tell which: a Snappy block that began with zstdMagic would copy bytes before it has any, so ingest never accepts one.
// From Level6 on it may also be in columns, whose first bytes are no Snappy either.
var zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}

// batchDecodedMax bounds the memory that a damaged length can allocate. MaxBodyBytes of Snappy expand to far less.
const batchDecodedMax = 64 << 20

// zstdDecoder is shared by all readers. It takes hardly any memory before its first use.
var zstdDecoder = func() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(batchDecodedMax), zstd.WithDecoderMaxWindow(batchDecodedMax))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return d
}()

// IsZstd says whether Body is compressed with zstd, as a whole or in columns. Otherwise it is a Snappy block.
func (b *Batch) IsZstd() bool { return bytes.HasPrefix(b.Body, zstdMagic) || b.IsColumns() }

// IsColumns says whether Body is stored in columns, which only Decompress and Snappy can read.
func (b *Batch) IsColumns() bool { return columns.HasMagic(b.Body) }

// DecodedLen returns the size that Body declares for its protobuf message, without decoding it.
func (b *Batch) DecodedLen() (int, error) {
	if !b.IsZstd() {
		return wire.DecodedLen(b.Body)
	}
	if b.IsColumns() {
		return columns.DecodedLen(b.Body)
	}
	var header zstd.Header
	if err := header.Decode(b.Body); err != nil {
		return 0, fmt.Errorf("body is not a zstd frame: %w", err)
	}
	if !header.HasFCS || header.FrameContentSize > batchDecodedMax {
		return 0, fmt.Errorf("body is a zstd frame that declares %d bytes, want 1 to %d",
			header.FrameContentSize, batchDecodedMax)
	}
	return int(header.FrameContentSize), nil
}

// Decompress returns the protobuf message of the batch, in dst's memory if that is large enough.
func (b *Batch) Decompress(dst []byte) ([]byte, error) {
	if !b.IsZstd() {
		return wire.Decompress(dst, b.Body, batchDecodedMax)
	}
	if b.IsColumns() {
		return columns.Decode(dst, b.Body)
	}
	if _, err := b.DecodedLen(); err != nil {
		return nil, err
	}
	raw, err := zstdDecoder.DecodeAll(b.Body, dst[:0])
	if err != nil {
		return nil, fmt.Errorf("body is not a valid zstd frame: %w", err)
	}
	return raw, nil
}

// Snappy returns the body as a Snappy block. That is Body itself, not a copy, unless the batch is stored as zstd. Then
// the block is made anew, and may be larger than MaxBodyBytes.
func (b *Batch) Snappy() ([]byte, error) {
	if !b.IsZstd() {
		return b.Body, nil
	}
	scratch := scratches.Get().(*scratch)
	defer scratch.release()
	raw, err := b.Decompress(scratch.raw)
	if err != nil {
		return nil, err
	}
	scratch.raw, scratch.packed = raw, wire.Compress(scratch.packed, raw)
	return bytes.Clone(scratch.packed), nil
}

// AppendAsZstd is Append with the body as zstd. The body stays as it is if zstd would not make it smaller, or if it
// cannot be decoded. Such an entry may be proposed only from Level2 on.
func (b *Batch) AppendAsZstd(dst []byte) []byte { return b.appendPacked(dst, wire.CompressZstd) }

// AppendForBacklog is Append with the body in the most compact form that a feature level allows. The body stays as it
// is if that would not make it smaller, or if it cannot be decoded.
func (b *Batch) AppendForBacklog(dst []byte, featureLevel uint64) []byte {
	switch {
	case featureLevel >= Level6 && b.suitsColumns():
		return b.appendPacked(dst, columns.Encode)
	case featureLevel >= Level2:
		return b.AppendAsZstd(dst)
	}
	return b.Append(dst)
}

// suitsColumns says whether columns save more than plain zstd. Remote write 2.0 has each text once already, and a few
// series do not pay for the headers of the columns.
func (b *Batch) suitsColumns() bool {
	const seriesMin = 16
	return b.Protocol == wire.V1 && b.Counts.Series >= seriesMin
}

func (b *Batch) appendPacked(dst []byte, pack func(dst, raw []byte) ([]byte, error)) []byte {
	scratch := scratches.Get().(*scratch)
	defer scratch.release()
	raw, err := b.Decompress(scratch.raw)
	if err != nil || len(raw) == 0 {
		return b.Append(dst)
	}
	scratch.raw = raw
	scratch.packed, err = pack(scratch.packed, raw)
	stored := *b
	if err == nil && len(scratch.packed) < len(b.Body) {
		stored.Body = scratch.packed
	}
	return stored.Append(dst)
}

// scratch is the memory for changing the compression of one body.
type scratch struct{ raw, packed []byte }

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// release puts the memory back into the pool, unless an unusual body has made it large.
func (s *scratch) release() {
	const keptMax = 8 << 20
	if cap(s.raw) <= keptMax {
		scratches.Put(s)
	}
}
