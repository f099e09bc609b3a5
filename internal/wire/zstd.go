package wire

import (
	"bytes"
	"errors"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// zstdEncoders holds encoders of a few megabytes each, which the garbage collector frees when zstd is no longer used.
var zstdEncoders sync.Pool

// CompressZstd encodes raw, which must not be empty, as one zstd frame that states its decoded size. It uses dst's
// memory if that is large enough.
//
// The default level takes 14 % fewer bytes for regrouped samples than the fastest, for a quarter more CPU. The higher
// levels gain nothing there.
func CompressZstd(dst, raw []byte) (packed []byte, err error) {
	encoder, ok := zstdEncoders.Get().(*zstd.Encoder)
	if !ok {
		encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedDefault), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(1<<20), zstd.WithSingleSegment(true), zstd.WithLowerEncoderMem(true))
		if err != nil {
			return nil, err
		}
	}
	defer zstdEncoders.Put(encoder)
	// EncodeAll would make a channel, which tests on the clock of synctest cannot share.
	out := bytes.NewBuffer(dst[:0])
	encoder.ResetContentSize(out, int64(len(raw)))
	_, err = encoder.Write(raw)
	err = errors.Join(err, encoder.Close())
	return out.Bytes(), err
}
