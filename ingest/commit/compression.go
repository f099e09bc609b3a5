package commit

import (
	"log/slog"
	"runtime"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// A batch is normally stored as Snappy, which costs little CPU. While a backlog grows, batches are recompressed into
// columns or zstd. They then need a fifth to a third of the disk space, at about 1 µs per sample. A cluster with a
// witness also does that without a backlog, because a witness may have a thin link and a small disk.
const (
	backlogAgeMin        = 30 * time.Second // a younger backlog is a burst or a restart of the storage
	backlogCheckInterval = 10 * time.Second
	// zstdBytesPerCore is how many bytes of Snappy take half a second of CPU to recompress. Above this rate per second
	// and core, batches are stored as received, because sources must not wait for the compression.
	zstdBytesPerCore = 25 << 20
)

// compression decides how the bodies of batches are stored.
type compression struct {
	state State
	cpu   *rate.Limiter
	turns chan struct{} // bounds the bodies that are decoded at once

	hasWitness func() bool
	forWitness *rate.Limiter

	logger   *slog.Logger
	warnings rate.Sometimes

	mu           sync.Mutex
	checked      time.Time
	entries      uint64 // of the backlog, at that time
	isGrowing    bool
	isForWitness bool
}

// newCompression returns the compression for one leadership, with a CPU budget in proportion to the number of cores.
func newCompression(state State, logger *slog.Logger) *compression {
	cores := runtime.GOMAXPROCS(0)
	bytes := cores * zstdBytesPerCore
	c := &compression{cpu: rate.NewLimiter(rate.Limit(bytes), bytes), turns: make(chan struct{}, cores), state: state}
	c.hasWitness = func() bool { return false }
	c.forWitness = standby.NewWitnessBudget()
	c.logger = logger
	c.warnings.Interval = time.Minute
	return c
}

// PackForWitness makes the Log recompress batches also while hasWitness reports true. Call it before the first batch.
func (l *Log) PackForWitness(hasWitness func() bool) { l.compression.hasWitness = hasWitness }

// newEntry encodes a batch as a log entry, recompressing it if takeBudget allows that. Each entry is newly allocated,
// because the log keeps entries in a cache.
func (c *compression) newEntry(b *fsm.Batch) []byte {
	if b.IsZstd() || !c.takeBudget(len(b.Body)) {
		return b.Append(nil)
	}
	return c.newPackedEntry(b)
}

// Pack recompresses a request's only batch in place: in the most compact format if takeBudget allows that, and otherwise
// with our Snappy encoder if the batch still has the sender's. Calling it early spares ProposeRequest that work under the
// lock of the group's table. A request with several batches is left unchanged, because their sizes are part of their id.
func (l *Log) Pack(rq *decode.Request, parts []wire.Part) {
	if len(parts) != 1 {
		return
	}
	if !l.compression.takeBudget(len(parts[0].Body)) {
		if isAsReceived := &parts[0].Body[0] == &rq.Body[0]; isAsReceived {
			parts[0].Body = rq.Scan.Smallest(rq.Body)
		}
		return
	}
	plain := fsm.Batch{Protocol: rq.Protocol, Part: 1, Parts: 1, Counts: parts[0].Counts, Body: parts[0].Body}
	if packed, err := fsm.DecodeBatch(l.compression.newPackedEntry(&plain)); err == nil {
		parts[0].Body = packed.Body
	}
}

// takeBudget reports whether a body of this size should be recompressed: a backlog is growing or the cluster has a
// witness, and the limit on bytes per second for that case has room. If so, the bytes count against that limit.
func (c *compression) takeBudget(bytes int) bool {
	now := time.Now()
	isGrowing, isForWitness := c.reasons(now)
	if isGrowing {
		return c.cpu.AllowN(now, bytes)
	}
	return isForWitness && c.forWitness.AllowN(now, bytes)
}

// newPackedEntry encodes a batch in the most compact format. At most one call
// per core runs at a time, because each decodes a body.
func (c *compression) newPackedEntry(b *fsm.Batch) []byte {
	c.turns <- struct{}{}
	defer func() { <-c.turns }()
	entry, err := b.AppendRecompressed(nil)
	if err != nil {
		c.warnings.Do(func() {
			c.logger.Warn("recompressing a request failed; it is stored as received, and no samples are lost", "err", err)
		})
	}
	return entry
}

// reasons reports whether the oldest backlog is at least backlogAgeMin old and has grown since the previous check.
// A storage is then down or too slow, and disk space is worth more than CPU. It also reports whether the cluster has a
// witness. The answers are cached for backlogCheckInterval.
func (c *compression) reasons(now time.Time) (isGrowing, isForWitness bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.checked) >= backlogCheckInterval {
		entries, age := c.state.OldestBacklog()
		c.isGrowing = age >= backlogAgeMin && entries > c.entries
		c.checked, c.entries, c.isForWitness = now, entries, c.hasWitness()
	}
	return c.isGrowing, c.isForWitness
}
