package client

import (
	"net/http"
	"sync"
	"time"

	"github.com/highlander-io/highlander/internal/wire"
)

// How long Snappy is used after a destination has not accepted zstd.
const (
	zstdPauseInDoubt = time.Minute // it has not accepted Snappy either, so the fault may lie elsewhere
	zstdPauseUnread  = time.Hour   // it has accepted Snappy; it may be upgraded one day
)

// zstdSupport remembers whether a destination reads zstd, so that few requests need a second attempt.
type zstdSupport struct {
	mu          sync.Mutex
	wasAccepted bool // the latest request with zstd was accepted, so one failure proves nothing
	pausedUntil time.Time
}

func (z *zstdSupport) isPaused() bool {
	z.mu.Lock()
	defer z.mu.Unlock()
	return time.Now().Before(z.pausedUntil)
}

func (z *zstdSupport) noteAccepted() {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.wasAccepted, z.pausedUntil = true, time.Time{}
}

func (z *zstdSupport) noteRefused(isSnappyAccepted bool) {
	z.mu.Lock()
	defer z.mu.Unlock()
	switch {
	case z.wasAccepted:
		z.wasAccepted = false
	case isSnappyAccepted:
		z.pausedUntil = time.Now().Add(zstdPauseUnread)
	default:
		z.pausedUntil = time.Now().Add(zstdPauseInDoubt)
	}
}

// mayBeAboutZstd says whether a destination that cannot read zstd could give this answer.
func mayBeAboutZstd(a Answer) bool {
	switch a.Status {
	case http.StatusBadRequest, http.StatusUnsupportedMediaType, http.StatusInternalServerError:
		return a.Outcome != Delivered
	}
	return a.Outcome == Refused && !a.Partial
}

// decodedBytesMax bounds the memory that a damaged length can allocate. Every real request is far smaller.
const decodedBytesMax = 1 << 30

// recompress decodes a Snappy block and compresses its content with zstd.
func recompress(block []byte) ([]byte, error) {
	raw, err := wire.Decompress(nil, block, decodedBytesMax)
	if err != nil {
		return nil, err
	}
	return wire.CompressZstd(nil, raw)
}
