// This part of merge writes the fills that package fill has chosen to the log.
//
//	write.go   Write: commits fills in order, and reads the requests that contain them
//	cache.go   keeps those requests in small compressed slices
//	batch.go   joins fills from many requests into one log entry
//	ends.go    encodes the stale markers that end filled series
//	budget.go  suspends fills that cannot keep up

package merge

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

// fillDeps is what the Writers of all groups share.
type fillDeps struct {
	Log       *commit.Log
	Standbys  *standby.Buffer
	Options   func() *decode.Options
	FillBytes func() int64       // the memory limit of the tables, which determines the size of the caches
	Decodes   prometheus.Counter // whole requests that were decoded to take fills out of them

	cacheBytes atomic.Int64
}

// Epoch is the epoch of a group in which fills are written.
type Epoch struct {
	Number  uint64
	Current string // the current source, with its path
}

// fillWriter writes the fills of one group. It is not safe for concurrent use.
type fillWriter struct {
	deps      *fillDeps
	group     fsm.GroupID
	cache     fillCache
	budget    fillBudget
	hasFilled bool
}

// newFillWriter returns the Writer of a group.
func newFillWriter(d *fillDeps, group fsm.GroupID) *fillWriter {
	return &fillWriter{deps: d, group: group, cache: fillCache{used: &d.cacheBytes}}
}

// HasFilled reports whether the Writer has ever proposed a standby's sample.
func (w *fillWriter) HasFilled() bool { return w.hasFilled }

// IsSuspended reports whether fills have taken so long that the caller should choose no further ones for now.
func (w *fillWriter) IsSuspended() bool { return w.budget.isSuspended }

// Advance must be called for each request of the current source. clock is that source's newest sample time.
func (w *fillWriter) Advance(clock int64, now time.Time) { w.budget.advance(clock, now) }

// Tidy must be called periodically. It frees the cached requests of which t holds no sample, and lets suspended fills
// resume while the current source is silent.
func (w *fillWriter) Tidy(t *fill.Table, now time.Time) {
	w.cache.keepOnlyHeld(t)
	w.budget.creditIfIdle(now)
}

// ClearCache frees all cached requests.
func (w *fillWriter) ClearCache() { w.cache.keepOnlyHeld(nil) }
