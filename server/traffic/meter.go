// Package traffic measures what the log receives. Meter reads a bounded part of the recent log on demand, so it adds no
// cost to the write path. The result is a reading, which has the samples, bytes and series for each line: a combination
// of group, job and metric name. Rates turns replicated counters into rates.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	period         the last minute, which a reading describes
//	amount         the samples, bytes, series and new series of a line, or of several
//	new series     a series that occurs in the period, but not in the period before it
//	pass           one walk over the end of the log, which may read only a sample of its entries
//	reading        the result of one measurement of the period: an amount for each line
//	line           a combination of group, job and metric name, or its number within a reading
//	filter         the tenant, group, job and metric name to which a query is restricted; each is optional
//	scanned batch  the batch that a decoder has decoded last
//	series set     the hashes of the series seen so far. If there are too many, it keeps only a sample of them
//	weight         how many series each series in that sample stands for
//	rest           how long a reading is reused, which grows with the time that it took to make
package traffic

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// period is how far a Meter looks back: a multiple of the usual scrape intervals.
	period = time.Minute
	// sampledEntriesMax limits the entries read for estimates that need only a sample of the period.
	sampledEntriesMax = 20_000
	// compressedMax is how many bytes are read or compressed to estimate the size of a sample in a backlog. Requests
	// with cAdvisor's series are several times larger than others, so it must cover about twenty requests.
	compressedMax = 16 << 20
)

// Log is the part of a node's log that a Meter reads.
type Log interface {
	FirstIndex() (uint64, error)
	GetLog(index uint64, entry *raft.Log) error
}

// Meter reads the recent log. Its methods may be called by several goroutines.
type Meter struct {
	State *fsm.FSM
	Log   Log
	Now   func() time.Time
	// These replace minuteEntriesMax and exactSeriesMax, unless they are zero.
	EntriesMax, ExactSeriesMax int

	readings readings
}

// spread yields each number below n once, in an order in which every prefix covers the whole range about evenly.
func spread(n uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		step := uint64(float64(n)*0.6180339887) + 1 // the golden ratio avoids aliasing with periodic traffic
		for greatestDivisor(step, n) > 1 {
			step++
		}
		for i, at := uint64(0), uint64(0); i < n && yield(at); i++ {
			at = (at + step) % n
		}
	}
}

func greatestDivisor(a, b uint64) uint64 {
	for b > 0 {
		a, b = b, a%b
	}
	return a
}

// pass is a walk over the end of the log as it was at one moment.
type pass struct {
	meter         *Meter
	from, entries uint64
	entriesMax    int
	bytesMax      int64
	progress      func(part float64)
}

// newPass returns a pass over at least the last span of time, as far as the log has it. The pass reads at most
// entriesMax entries, and stops once it has decoded bytesMax.
func (m *Meter) newPass(span time.Duration, entriesMax int, bytesMax int64) *pass {
	p := &pass{meter: m, entriesMax: entriesMax, bytesMax: bytesMax, progress: func(float64) {}}
	first, err := m.Log.FirstIndex()
	p.from = max(first, m.State.RecentStart(span))
	if last := m.State.Applied(); err == nil && p.from <= last {
		p.entries = last - p.from + 1
	}
	return p
}

// visit calls visit for the accepted batches of the pass. Their order is spread evenly over the range, so a pass that
// stops early has read a fair sample. It stops after entriesMax entries, or once the returned sizes add up to bytesMax.
// It returns the fraction of the entries that it has read.
func (p *pass) visit(visit func(b *fsm.Batch) (decoded int)) (part float64) {
	if p.entries == 0 {
		return 1
	}
	seen, decoded := 0, int64(0)
	for offset := range spread(p.entries) {
		if seen >= p.entriesMax || decoded >= p.bytesMax {
			break
		}
		var entry raft.Log
		if p.meter.Log.GetLog(p.from+offset, &entry) != nil { // it may have been deleted meanwhile
			continue
		}
		seen++
		part = float64(seen) / float64(p.entries)
		p.progress(part)
		if entry.Type != raft.LogCommand || p.meter.State.NotAccepted(entry.Index) {
			continue
		}
		if b, err := fsm.DecodeBatch(entry.Data); err == nil {
			decoded += int64(visit(&b))
		}
	}
	return part
}

// decoder has the buffers with which batches are read.
type decoder struct {
	raw, asV1 []byte
	request   wire.Request
	labels    []wire.Label
}

// scan decodes a batch as remote write 1.0, in which a size can be attributed to each series. It returns the decoded
// size.
func (d *decoder) scan(b *fsm.Batch) (size int, err error) {
	if d.raw, err = b.Decompress(d.raw); err != nil {
		return 0, err
	}
	raw := d.raw
	if b.Protocol == wire.V2 {
		if d.asV1, err = wire.ToV1(d.asV1, raw); err != nil {
			return len(raw), err
		}
		raw = d.asV1
	}
	d.request.MaxStored = wire.Unbounded
	return len(raw), d.request.Index(raw)
}

// readLine returns the line of series i of the scanned batch, and leaves its labels in d.labels.
func (d *decoder) readLine(b *fsm.Batch, i int) line {
	l := line{group: b.Group, metric: d.request.MetricName(i)}
	d.labels = d.request.Labels(i, d.labels[:0])
	for _, label := range d.labels {
		if label.Name == "job" {
			l.job = label.Value
		}
	}
	return l
}

// entryOverhead is about what the log stores with each batch besides its body and its names.
const entryOverhead = 100

// BacklogBytesPerSample returns how many bytes a recent sample would take in a growing backlog, which the leader
// compresses. It returns 0 without recent samples.
func (m *Meter) BacklogBytesPerSample() float64 {
	var sum amount
	m.newPass(period, sampledEntriesMax, compressedMax).visit(func(b *fsm.Batch) int {
		size, work := len(b.Body), len(b.Body)
		if !b.IsZstd() {
			work, _ = b.DecodedLen() // a damaged body costs nothing
			size = b.RecompressedSize()
		}
		size += entryOverhead + len(b.Group.Tenant) + len(b.Group.Name) + len(b.Source)
		sum = sum.plus(amount{samples: float64(b.Counts.Samples()), bytes: float64(size)})
		return work
	})
	if sum.samples == 0 {
		return 0
	}
	return sum.bytes / sum.samples
}

const (
	// keepFor is the minimum time for which a reading is reused.
	keepFor = 10 * time.Second
	// For open pages and scripts, a reading is reused for restFactor times as long as it took to make, so that they use
	// at most 4% of a core.
	restFactor = 24
	// showFor is how much longer it is kept, for a page to show while the next one is made.
	showFor = time.Minute
)

// readings has the last reading of a Meter, and the one that is being made.
type readings struct {
	mu       sync.Mutex
	last     *reading
	ended    time.Time
	rest     time.Duration
	running  chan struct{} // closed when the next reading is there; nil if none is being made
	progress float64
}

// await returns a sufficiently recent reading and a progress of 1, and starts a new reading if necessary. If ctx is
// done first, it returns the previous reading or nil, with a progress below 1, and the reading continues in the
// background. wantsFresh limits the age to keepFor; it is for interactive commands, which run rarely.
func (m *Meter) await(ctx context.Context, wantsFresh bool) (r *reading, progress float64) {
	now := m.Now()
	// The log has had no batch within the period. Its recent part would still end with the last batch, however old that
	// is.
	if now.Sub(time.UnixMilli(m.State.LogClock())) >= period {
		return &reading{at: now, span: period}, 1
	}
	s := &m.readings
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isRecent(wantsFresh) {
		return s.last, 1
	}
	if s.running == nil {
		s.running = make(chan struct{})
		s.progress = 0
		go m.refresh(now)
	}
	running := s.running
	s.mu.Unlock()
	select {
	case <-running:
	case <-ctx.Done():
	}
	s.mu.Lock()
	if s.running == running {
		return s.last, min(s.progress, 0.99)
	}
	return s.last, 1
}

// isRecent reports whether the last reading can be reused. Any reading can be reused for keepFor. Unless wantsFresh is
// set, it can also be reused for s.rest, which is longer if the reading took long to make. An empty reading is never
// reused. s.mu must be held.
func (s *readings) isRecent(wantsFresh bool) bool {
	if s.last == nil || s.last.total.samples == 0 {
		return false
	}
	age := time.Since(s.ended)
	return age < keepFor || age < s.rest && !wantsFresh
}

// refresh makes a new reading, publishes it, and wakes the callers of await. The longer that took, the longer the
// reading is reused.
func (m *Meter) refresh(now time.Time) {
	s, began := &m.readings, time.Now()
	r := m.read(now, func(progress float64) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.progress = progress
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = r
	s.ended = time.Now()
	s.rest = restFactor * s.ended.Sub(began)
	close(s.running)
	s.running = nil
	time.AfterFunc(s.rest+showFor, s.forgetIfOld)
}

// forgetIfOld frees the memory of the last reading, unless a newer one has replaced it since the timer was set.
func (s *readings) forgetIfOld() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.ended) >= s.rest+showFor {
		s.last = nil
	}
}
