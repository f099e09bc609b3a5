package payload

import (
	"cmp"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/internal/wire"
)

// These limits bound the memory of SharedScans. A request of Prometheus has 2,000 series, in about 1 MiB.
const (
	sharedBatches   = 16
	sharedBytesMax  = 2 << 20 // of one decoded batch
	sharedSeriesMax = 10_000  // of one batch
)

// SharedScans has the newest batches of one log, so that the destinations with relabelling rules decompress and scan
// each only once. A destination that is further behind decodes its batches itself, and takes nothing away from the
// others. The zero value shares nothing.
type SharedScans struct {
	mu    sync.Mutex
	scans []*sharedScan
}

// sharedScan is the memory for one scanned batch. A decoder locks it only to read the batch, never while it sends.
type sharedScan struct {
	assigned uint64 // the index of the batch for which it is meant; SharedScans.mu protects it

	mu      sync.Mutex
	index   uint64 // of the batch in body; zero: none
	raw     []byte
	body    wire.Request
	columns map[string][]string // the results of labelValues
}

// SetReaders says how many destinations have rules. With fewer than two, no batch is kept.
func (s *SharedScans) SetReaders(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n < 2 {
		s.scans = nil
		return
	}
	for len(s.scans) < sharedBatches {
		s.scans = append(s.scans, &sharedScan{columns: map[string][]string{}})
	}
}

// placeFor returns the place of a batch, or nil if the batch is not shared. A new batch takes the place of the oldest.
// s may be nil.
func (s *SharedScans) placeFor(b *backlog.Batch) *sharedScan {
	if size, err := b.DecodedLen(); s == nil || err != nil || size > sharedBytesMax || b.Counts.Series > sharedSeriesMax {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.scans) == 0 || b.Index == 0 {
		return nil
	}
	if at := slices.IndexFunc(s.scans, func(x *sharedScan) bool { return x.assigned == b.Index }); at >= 0 {
		return s.scans[at]
	}
	oldest := slices.MinFunc(s.scans, func(x, y *sharedScan) int { return cmp.Compare(x.assigned, y.assigned) })
	if oldest.assigned > b.Index {
		return nil
	}
	oldest.assigned = b.Index
	return oldest
}

// relabel applies rules to a batch, which it scans unless x already has it. The result is in dst's memory.
func (x *sharedScan) relabel(dst []byte, b *backlog.Batch, rules *relabeller) (raw []byte, dropped uint64, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.index != b.Index {
		x.index, x.body.MaxStored = 0, wire.Unbounded
		clear(x.columns)
		if x.raw, err = b.Decompress(x.raw); err != nil {
			return nil, 0, err
		}
		if err := x.body.Scan(x.raw, b.Protocol, wire.Labels{}); err != nil {
			return nil, 0, err
		}
		x.index = b.Index
	}
	return rules.relabel(dst, &x.body, x.labelValues)
}

// labelValues is wire.Request.LabelValues, which runs only once for each name.
func (x *sharedScan) labelValues(name string) []string {
	if x.columns[name] == nil {
		x.columns[name] = x.body.LabelValues(name)
	}
	return x.columns[name]
}
