package wire

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/s2"
)

// ErrTooLarge is returned, wrapped, for a body whose decoded size exceeds a limit.
var ErrTooLarge = errors.New("wire: decoded body too large")

// framed is the beginning of every stream in snappy's framing format. Remote write uses snappy's block format. No block with a protobuf
// message begins like this.
var framed = []byte{0xff, 0x06, 0x00, 0x00}

// perByteMax is more than the number of bytes to which one byte of a snappy block can expand. The longest copy makes 64 bytes out of 3.
const perByteMax = 22

// DecodedLen returns the decoded length that a snappy block declares. It returns an error if a block of this size cannot expand to that
// length.
func DecodedLen(body []byte) (int, error) {
	if bytes.HasPrefix(body, framed) {
		return 0, errors.New("body is in snappy's framing format; remote write needs the block format, without stream identifier and chunks")
	}
	n, next := varint(body, 0)
	switch {
	case next < 0:
		return 0, errors.New("body is not a snappy block: no decoded length in front" + guessFormat(body))
	case n > 1<<32-1:
		return 0, errors.New("body is not a snappy block: its declared length exceeds 32 bits" + guessFormat(body))
	case n > uint64(len(body)-next)*perByteMax:
		return 0, fmt.Errorf("body is not a snappy block, or cut off: it declares %d bytes, but %d bytes cannot expand to that%s", n, len(body)-next, guessFormat(body))
	}
	return int(n), nil
}

// Decompress decodes a snappy block into dst's memory if that is large enough. For a block that declares more than limit bytes it returns
// ErrTooLarge, and allocates nothing.
func Decompress(dst, body []byte, limit int) ([]byte, error) {
	n, err := DecodedLen(body)
	if err != nil {
		return nil, err
	}
	if n > limit {
		return nil, fmt.Errorf("%w: it declares %d bytes, the limit is %d", ErrTooLarge, n, limit)
	}
	raw, err := snappy.Decode(dst[:cap(dst)], body)
	if err != nil {
		return nil, fmt.Errorf("body is not a valid snappy block%s: %w", guessFormat(body), err)
	}
	return raw, nil
}

// checkBlockSize returns an error if a body of n bytes is too long for a snappy block, whose length has 32 bits.
func checkBlockSize(n int) error {
	if n > math.MaxUint32-snappyOverhead {
		return fmt.Errorf("%w: %d bytes do not fit a snappy block", ErrTooLarge, n)
	}
	return nil
}

// Compress encodes raw, of at most 4 GiB, as a snappy block into dst's memory if that is large enough.
func Compress(dst, raw []byte) []byte { return s2.EncodeSnappy(dst[:cap(dst)], raw) }

func guessFormat(body []byte) string {
	switch {
	case bytes.HasPrefix(body, []byte{0x1f, 0x8b}):
		return " (it looks like gzip)"
	case bytes.HasPrefix(body, []byte{0x28, 0xb5, 0x2f, 0xfd}):
		return " (it looks like zstd)"
	}
	return ""
}
