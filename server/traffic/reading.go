package traffic

import (
	"cmp"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// earlierSpan is how far back series are collected to decide which are new. A series is new if it does not occur in
	// the previous period. That period is extended a little, because senders wait to fill their requests, and a target
	// scraped once per minute would otherwise sometimes look new.
	earlierSpan = 2*period + 10*time.Second
	// At most minuteEntriesMax entries, or minuteDecodedMax decoded bytes, are read per period. Two million series with
	// Kubernetes labels, scraped every 15 s, need half of those bytes.
	minuteEntriesMax       = 200_000
	minuteDecodedMax int64 = 6 << 30
	// exactSeriesMax series take 32 MiB.
	exactSeriesMax = 3 << 20
	// namesBytesMax bounds the memory for the lines of a reading. A line takes lineBytes besides its names.
	namesBytesMax = 48 << 20
	lineBytes     = 128
)

// line identifies the series of one metric name, job and group. A line without a metric name collects what belongs to
// no series, such as metadata, and the series whose names did not fit into namesBytesMax.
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

// reading has the amounts in the entries of one period.
type reading struct {
	at         time.Time    // the end of the period
	lines      map[line]int // positions in amounts, from 1
	amounts    []amount
	namesBytes int
	total      amount
	span       time.Duration
	perSecond  float64 // turns an amount into a rate

	// isEstimated says that entries or names are missing. Unlike a rate, a count of series is then a lower bound.
	isEstimated bool
	isSampled   bool // the counts of series come from a sample
	knowsNew    bool // the counts of new series are right

	mu     sync.Mutex
	labels map[string]*api.TopLabel // by filter
}

// counter fills a reading.
type counter struct {
	*reading
	decoder
	series seriesSet
}

// read measures the period that ends now. It also reads the previous period, to find which series are new. It calls
// progress with values from 0 to 1. If only a part of the entries could be read, the result is marked as estimated, and
// perSecond, the factor that turns an amount into a rate, makes up for the rest.
func (m *Meter) read(now time.Time, progress func(float64)) *reading {
	r := &reading{at: now, lines: map[line]int{}, amounts: make([]amount, 1), labels: map[string]*api.TopLabel{}}
	c := &counter{reading: r, series: seriesSet{limit: cmp.Or(m.ExactSeriesMax, exactSeriesMax)}}
	recent := m.newPass(period, cmp.Or(m.EntriesMax, minuteEntriesMax), minuteDecodedMax)
	earlier := m.newPass(earlierSpan, 2*recent.entriesMax, minuteDecodedMax)
	earlier.progress = func(part float64) { progress(part / 2) }
	recent.progress = func(part float64) { progress((1 + part) / 2) }
	r.knowsNew = c.addEarlierSeries(earlier)
	part := recent.visit(func(b *fsm.Batch) int {
		age := now.Sub(time.UnixMilli(b.Time))
		r.span = min(max(r.span, age, time.Second), period)
		if age >= period {
			return 0
		}
		return c.addBatch(b)
	})
	for _, a := range r.amounts {
		r.total = r.total.plus(a)
	}
	if r.total.samples == 0 {
		return &reading{at: now, span: period}
	}
	r.perSecond = 1 / part / r.span.Seconds()
	r.isEstimated = r.isEstimated || part < 1
	r.isSampled = c.series.weight() > 1
	return r
}

// addEarlierSeries adds the series of the previous period to the series set, and reports whether it found all of them.
// It has not if the pass could read only a part of its entries, or if the log does not reach back two periods. The
// counts of new series are then unusable, because a series that it missed would count as new.
func (c *counter) addEarlierSeries(p *pass) (isWhole bool) {
	if p.entries > uint64(p.entriesMax) {
		return false
	}
	reachesBack := false
	part := p.visit(func(b *fsm.Batch) int {
		age := c.at.Sub(time.UnixMilli(b.Time))
		reachesBack = reachesBack || age >= 2*period
		if age < period || age >= earlierSpan {
			return 0
		}
		size, err := c.scan(b)
		salt := groupSalt(b.Group)
		for i := 0; err == nil && i < len(c.request.Series); i++ {
			if c.request.Series[i].Counts.Samples() > 0 {
				c.series.add(c.request.WrittenHash(i) + salt)
			}
		}
		return size
	})
	return part == 1 && reachesBack
}

// addBatch adds the samples, bytes and series of a batch to their lines. The batch is stored compressed, so its bytes
// are divided among its series in proportion to their decoded sizes. What belongs to no series goes to the group's line
// without a metric. It returns the decoded size.
func (c *counter) addBatch(b *fsm.Batch) int {
	rest := amount{samples: float64(b.Counts.Samples()), bytes: float64(len(b.Body))}
	size, err := c.scan(b)
	salt, storedShare := groupSalt(b.Group), float64(len(b.Body))/float64(size)
	for i := 0; err == nil && i < len(c.request.Series); i++ {
		n := c.countSeries(b, i, salt)
		own := amount{samples: float64(c.request.Series[i].Counts.Samples()), bytes: storedShare * float64(c.request.Size(i))}
		c.amounts[n] = c.amounts[n].plus(own)
		rest = amount{samples: rest.samples - own.samples, bytes: max(0, rest.bytes-own.bytes)}
	}
	n := c.numberOf(line{group: b.Group})
	c.amounts[n] = c.amounts[n].plus(rest)
	return size
}

// countSeries counts series i of the scanned batch unless it is counted already, and returns the number of its line. A
// series that has only a stale marker is not counted. In a sampled set, a series in the sample stands for weight()
// series, and one outside it (entry is nil) for none.
func (c *counter) countSeries(b *fsm.Batch, i int, salt uint64) int {
	if !isActive(&c.request.Series[i]) {
		return c.numberOf(c.readLine(b, i))
	}
	entry, isNew := c.series.add(c.request.WrittenHash(i) + salt)
	if entry != nil && entry.line() != noLine {
		return entry.line()
	}
	n := c.numberOf(c.readLine(b, i))
	if entry != nil {
		entry.setLine(n)
		c.amounts[n].series += c.series.weight()
	}
	if isNew {
		c.amounts[n].newSeries += c.series.weight()
	}
	return n
}

// numberOf returns the index of a line in r.amounts, and adds the line if it is new. If there is no room for another
// name, it returns the index of the group's line without a metric. That line is always added, because minuteEntriesMax
// limits the number of groups.
func (r *reading) numberOf(l line) int {
	if n, isKnown := r.lines[l]; isKnown {
		return n
	}
	if r.namesBytes > namesBytesMax && l != (line{group: l.group}) {
		r.isEstimated = true
		return r.numberOf(line{group: l.group})
	}
	r.lines[line{l.group, strings.Clone(l.job), strings.Clone(l.metric)}] = len(r.amounts)
	r.amounts = append(r.amounts, amount{})
	r.namesBytes += lineBytes + len(l.job) + len(l.metric)
	return len(r.amounts) - 1
}

// isActive reports whether a series of a batch has more than a stale marker.
func isActive(s *wire.Series) bool {
	return s.Counts.Samples() > 1 || s.Counts.Samples() == 1 && !s.HasStaleMarker()
}

// groupSalt returns a number to add to the hashes of a group's series, so that the same series counts once in each
// group. Two tenants with the same series both pay for it.
func groupSalt(id fsm.GroupID) uint64 {
	return xxh3.HashStringSeed(id.Name, xxh3.HashString(id.Tenant))
}

// seriesSet holds the series of two minutes, each with its line, in eight bytes per series. Above its limit, it keeps a
// uniform sample selected by hash. A series is in the sample in both minutes or in neither, so new series can still be
// recognized.
type seriesSet struct {
	limit   int
	entries []seriesEntry // by linear probing; the length is a power of two
	len     int
	halved  int // how often the sample was halved; it has the hashes that start with that many one bits
}

// seriesEntry holds the upper bits of a hash, and a line number in the lower lineBits. Zero marks a free slot.
type seriesEntry uint64

const (
	lineBits = 20
	lineMask = 1<<lineBits - 1
	// noLine is the line number of a series that has not been seen in the last minute yet.
	noLine = lineMask
)

// line returns the number of the line for which this series was counted, or noLine if it was not counted yet.
func (e *seriesEntry) line() int { return int(*e & lineMask) }

// setLine records the number of the line for which this series is counted, from 1 to noLine.
func (e *seriesEntry) setLine(n int) { *e = *e&^lineMask | seriesEntry(n) }

// weight returns how many series each series in the sample represents.
func (s *seriesSet) weight() int { return 1 << s.halved }

// isInSample reports whether the set keeps the series with this hash. Each time the set reaches its limit, it halves
// its sample by requiring one more leading one bit; s.halved counts these. Before that, it keeps every series.
func (s *seriesSet) isInSample(hash uint64) bool { return ^hash>>(64-s.halved) == 0 }

// add returns the entry of a series, which is valid until the next call, or nil if the series is not in the sample. At
// its limit, the set first halves its sample. A new entry has noLine as its line.
func (s *seriesSet) add(hash uint64) (e *seriesEntry, isNew bool) {
	switch {
	case s.len >= s.limit:
		s.halved++
		s.rebuild(len(s.entries))
	case 4*s.len >= 3*len(s.entries):
		s.rebuild(max(2*len(s.entries), 1<<10))
	}
	if !s.isInSample(hash) {
		return nil, false
	}
	e = s.placeOf(hash)
	if *e != 0 {
		return e, false
	}
	*e = seriesEntry(hash | noLine)
	s.len++
	return e, true
}

// placeOf returns the slot that holds a hash, or else the free slot in which it belongs. It compares only the bits
// above the line number.
func (s *seriesSet) placeOf(hash uint64) *seriesEntry {
	key, mask := hash>>lineBits, uint64(len(s.entries)-1)
	i := key & mask
	for s.entries[i] != 0 && uint64(s.entries[i])>>lineBits != key {
		i = (i + 1) & mask
	}
	return &s.entries[i]
}

// rebuild moves the entries into a new table with size slots, and drops those that are no longer in the sample.
func (s *seriesSet) rebuild(size int) {
	old := s.entries
	s.entries = make([]seriesEntry, size)
	s.len = 0
	for _, e := range old {
		if e != 0 && s.isInSample(uint64(e)) {
			*s.placeOf(uint64(e)) = e
			s.len++
		}
	}
}
