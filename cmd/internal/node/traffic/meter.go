// Package traffic measures what the log receives. Meter reads a bounded part of the recent log when it is asked, so the
// write path pays nothing. Rates turns replicated counters into rates.
package traffic

import (
	"iter"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// period is how far a Meter looks back: a multiple of the usual scrape intervals.
	period = time.Minute
	// One reading ends after entriesMax entries, or when it has decoded decodedMax bytes.
	entriesMax = 20_000
	decodedMax = 64 << 20
	// namesBytesMax bounds the memory for the lines of a reading. A line takes lineBytes besides its names.
	namesBytesMax = 16 << 20
	lineBytes     = 128
	// keepFor is how long a reading is used again, so that open pages and scripts cannot keep a core busy.
	keepFor = 10 * time.Second
	// compressedMax is how many bytes are read or compressed to learn the size of a sample in a backlog. Requests with
	// cAdvisor's series take several times the bytes of others, so it must cover about twenty.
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

	mu   sync.Mutex
	last *reading // nil after keepFor
}

// line names the series of one metric, job and group. Without a metric it stands for what belongs to no series, such as
// metadata.
type line struct {
	group       fsm.GroupID
	job, metric string
}

type amount struct {
	samples, bytes    float64
	series, newSeries int
}

func (a amount) plus(o amount) amount {
	return amount{a.samples + o.samples, a.bytes + o.bytes, a.series + o.series, a.newSeries + o.newSeries}
}

// reading has the amounts in the entries that were read.
type reading struct {
	lines       map[line]*amount
	namesBytes  int
	total       amount
	span        time.Duration
	perSecond   float64 // turns an amount into a rate
	isEstimated bool

	at          time.Time
	series      map[uint64]*amount // only while the log is read; see addSeries
	lacksSeries bool
	knowsNew    bool                     // the counts of new series are right
	labels      map[string]*api.TopLabel // by filter; Meter.mu guards it
}

// spread yields each number below n once, in an order of which every beginning covers the whole range about evenly.
func spread(n uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		step := uint64(float64(n)*0.6180339887) + 1 // the golden ratio follows no period of the traffic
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

// visitRecent calls visit for accepted batches of about the last period, until that has returned bytesMax in all. It
// returns which part of the period's entries it has looked at.
func (m *Meter) visitRecent(bytesMax int, visit func(b *fsm.Batch) (decoded int)) (part float64) {
	return m.visit(m.State.RecentStart(period), bytesMax, visit)
}

// visit is visitRecent for the batches from an index on.
func (m *Meter) visit(from uint64, bytesMax int, visit func(b *fsm.Batch) (decoded int)) (part float64) {
	first, err := m.Log.FirstIndex()
	from = max(first, from)
	last := m.State.Applied()
	if err != nil || from > last {
		return 1
	}
	seen, decoded := 0, 0
	for offset := range spread(last - from + 1) {
		if seen >= entriesMax || decoded >= bytesMax {
			break
		}
		seen++
		var entry raft.Log
		err := m.Log.GetLog(from+offset, &entry) // it may have been deleted meanwhile
		if err != nil || entry.Type != raft.LogCommand || m.State.NotAccepted(entry.Index) {
			continue
		}
		if b, err := fsm.DecodeBatch(entry.Data); err == nil {
			decoded += visit(&b)
		}
	}
	return float64(seen) / float64(last-from+1)
}

// read returns a reading that is at most keepFor old.
func (m *Meter) read() *reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.last != nil {
		return m.last
	}
	now := m.Now()
	r := &reading{at: now, lines: map[line]*amount{}, series: map[uint64]*amount{}, labels: map[string]*api.TopLabel{}}
	// The recent part of the log ends with its last batch, however long ago that came.
	if now.Sub(time.UnixMilli(m.State.LogClock())) >= period {
		return &reading{span: period}
	}
	var d decoder
	part := m.visitRecent(decodedMax, func(b *fsm.Batch) int {
		age := now.Sub(time.UnixMilli(b.Time))
		r.span = min(max(r.span, age, time.Second), period)
		if age >= period {
			return 0
		}
		return r.addBatch(b, &d)
	})
	if r.total.samples == 0 {
		return &reading{span: period}
	}
	r.perSecond, r.isEstimated = 1/part/r.span.Seconds(), r.isEstimated || part < 1
	if part*earlierFactor > 1 && m.State.Applied()-m.State.RecentStart(earlierSpan) < entriesMax {
		r.knowsNew = m.findOldSeries(r, &d)
	}
	r.series = nil
	for _, a := range r.lines {
		r.total = r.total.plus(amount{series: a.series, newSeries: a.newSeries})
	}
	m.last = r
	time.AfterFunc(keepFor, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.last = nil
	})
	return r
}

// decoder has the buffers with which batches are read.
type decoder struct {
	raw, asV1, series []byte
	request           wire.Request
	labels            []wire.Label
}

// scan reads a batch as remote write 1.0, in which each series has a size of its own. It returns the decoded size.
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
	return len(raw), d.request.Scan(raw, wire.V1, wire.Labels{})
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

// addBatch divides the stored bytes of a batch among its series, by their decoded sizes. It returns its decoded size.
func (r *reading) addBatch(b *fsm.Batch, d *decoder) int {
	rest := amount{samples: float64(b.Counts.Samples()), bytes: float64(len(b.Body))}
	r.total = r.total.plus(rest)
	size, err := d.scan(b)
	salt := groupSalt(b.Group)
	for i := 0; err == nil && i < len(d.request.Series); i++ {
		l := d.readLine(b, i)
		d.series = d.request.AppendSeries(d.series[:0], i)
		own := amount{samples: float64(d.request.Series[i].Counts.Samples()), bytes: float64(len(b.Body)*len(d.series)) / float64(size)}
		if isAdded := r.add(l, own); !isAdded {
			continue
		}
		rest = amount{samples: rest.samples - own.samples, bytes: max(0, rest.bytes-own.bytes)}
		if isActive(&d.request.Series[i]) {
			r.addSeries(d.request.SeriesHash(i, wire.Labels{})+salt, r.lines[l])
		}
	}
	r.add(line{group: b.Group}, rest)
	return size
}

// add counts an amount for a line. It returns false if there is no room for another name. A group always has room, as
// entriesMax bounds their number.
func (r *reading) add(l line, a amount) bool {
	known := r.lines[l]
	if known == nil {
		if r.namesBytes > namesBytesMax && l.metric != "" {
			r.isEstimated = true
			return false
		}
		l.job, l.metric, known = strings.Clone(l.job), strings.Clone(l.metric), new(amount)
		r.lines[l] = known
		r.namesBytes += lineBytes + len(l.job) + len(l.metric)
	}
	*known = known.plus(a)
	return true
}

// entryOverhead is about what the log stores with each batch besides its body and its names.
const entryOverhead = 100

// BacklogBytesPerSample returns how many bytes a recent sample would take in a growing backlog, which the leader
// compresses as the feature level allows. It returns 0 without recent samples.
func (m *Meter) BacklogBytesPerSample() float64 {
	var sum amount
	var entry []byte
	level := m.State.FeatureLevel()
	m.visitRecent(compressedMax, func(b *fsm.Batch) int {
		size, work := len(b.Body), len(b.Body)
		if !b.IsZstd() {
			work, _ = b.DecodedLen() // a damaged body costs nothing
			entry = b.AppendForBacklog(entry[:0], level)
			if stored, err := fsm.DecodeBatch(entry); err == nil {
				size = len(stored.Body)
			}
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
