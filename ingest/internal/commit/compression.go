package commit

import (
	"runtime"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// A batch is stored as it came, which costs no CPU. While a backlog grows it is stored in columns or as zstd, which
// takes a fifth to a third of the disk for about 1 µs a sample.
const (
	backlogAgeMin        = 30 * time.Second // a younger backlog is a burst or a restart of the storage
	backlogCheckInterval = 10 * time.Second
	// zstdBytesPerCore is how many bytes of Snappy take half a second of CPU. Beyond that many a second, batches stay as
	// they came: sources must not wait for the compression.
	zstdBytesPerCore = 25 << 20
)

// backlogState is the part of the replicated state that says when batches are stored as zstd. *fsm.FSM implements it.
// With a State that does not, they never are.
type backlogState interface {
	FeatureLevel() uint64
	OldestBacklog() (entries uint64, age time.Duration)
}

var _ backlogState = (*fsm.FSM)(nil)

// compression decides how the bodies of batches are stored.
type compression struct {
	state backlogState // may be nil
	cpu   *rate.Limiter
	turns chan struct{} // bounds the bodies that are decoded at once

	mu        sync.Mutex
	checked   time.Time
	entries   uint64 // of the backlog, at that time
	isGrowing bool
}

func newCompression(state State) *compression {
	cores := runtime.GOMAXPROCS(0)
	bytes := cores * zstdBytesPerCore
	c := &compression{cpu: rate.NewLimiter(rate.Limit(bytes), bytes), turns: make(chan struct{}, cores)}
	c.state, _ = state.(backlogState)
	return c
}

// newEntry returns a batch as an entry of the log. Each entry has its own memory, because the log keeps entries in a
// cache.
func (c *compression) newEntry(b *fsm.Batch) []byte {
	if b.IsZstd() || !c.takeBudget(len(b.Body)) {
		return b.Append(nil)
	}
	return c.newPackedEntry(b)
}

// Pack compresses the only batch of a request ahead of ProposeRequest, which runs under the lock of the group's table.
// Several batches stay as they are, because their sizes are part of their id.
func (l *Log) Pack(protocol wire.Protocol, parts []wire.Part) {
	if len(parts) != 1 || !l.compression.takeBudget(len(parts[0].Body)) {
		return
	}
	plain := fsm.Batch{Protocol: protocol, Part: 1, Parts: 1, Counts: parts[0].Counts, Body: parts[0].Body}
	if packed, err := fsm.DecodeBatch(l.compression.newPackedEntry(&plain)); err == nil {
		parts[0].Body = packed.Body
	}
}

// takeBudget says whether a body is to be compressed, and if so charges the CPU for it.
func (c *compression) takeBudget(bytes int) bool {
	now := time.Now()
	return c.backlogGrows(now) && c.cpu.AllowN(now, bytes)
}

func (c *compression) newPackedEntry(b *fsm.Batch) []byte {
	c.turns <- struct{}{}
	defer func() { <-c.turns }()
	return b.AppendForBacklog(nil, c.state.FeatureLevel())
}

func (c *compression) backlogGrows(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state != nil && now.Sub(c.checked) >= backlogCheckInterval {
		entries, age := c.state.OldestBacklog()
		c.isGrowing = age >= backlogAgeMin && entries > c.entries && c.state.FeatureLevel() >= fsm.Level2
		c.checked, c.entries = now, entries
	}
	return c.isGrowing
}
