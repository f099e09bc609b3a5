package cutoff

import (
	"cmp"
	"math"
	"math/bits"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/offheap"
	"github.com/highlander-io/highlander/internal/wire"
)

// shardDelay is how far one shard of a healthy sender may be behind another: the default of batch_send_deadline.
const shardDelay = 5 * time.Second

// Switchover describes the switchover whose cutoffs are built.
type Switchover struct {
	fsm.OpenSwitchover
	Former  string        // the source that is replaced
	Source  string        // the new one
	Guard   time.Duration // how far the clocks of two sources may differ
	Present int64         // batches with later times come from a clock that has been set back since
	SendsUp bool          // the group is known to have the metric `up`
	// Reached is the new source's newest sample time at the switchover; 0: not known.
	Reached int64
	// IsLikelyReplica is set in a group that has had replicas, unless the new source has no name.
	IsLikelyReplica bool
	Path            *PathChange // nil unless both sources are paths of one server
}

// Builder builds the cutoffs of one switchover. Its methods Begin, Wants and Use are the callbacks of a logscan.Job.
type Builder struct {
	of      Switchover
	cutoffs *Cutoffs
	// A table has supplied all that the log has from this index on, and after this sample time.
	tableFrom  uint64
	tableAfter int64
	readings   []wire.Reading
}

// NewBuilder returns a Builder that knows no series yet. The default cutoff, and the time from which the new source's
// own rules count, start at of.Boundary, the group's newest sample time before the switchover.
func NewBuilder(of Switchover) *Builder {
	c := &Cutoffs{
		state: of.OpenSwitchover, series: newSeriesSet(), backfilled: newSeriesSet(), resumable: newSeriesSet(),
		others: of.Boundary, highest: none, guard: of.Guard.Milliseconds(), rulesFrom: of.Boundary,
		path: of.Path, scrapeTimes: map[int64]bool{},
	}
	if of.Path != nil {
		c.rulesFrom = of.Path.TookOverAt
	}
	c.progress = progress{reached: none, mayHaveBacklog: of.IsLikelyReplica}
	c.liveRulesFrom = min(c.rulesFrom, cmp.Or(of.Reached, c.rulesFrom))
	c.gaps.hasUp.Store(of.SendsUp)
	return &Builder{of: of, cutoffs: c, tableFrom: math.MaxUint64}
}

// latestTrustedTime returns the latest sample time that may set a cutoff. A cutoff far in the future would drop all
// samples of the new source.
func (b *Builder) latestTrustedTime(batchTime int64) int64 {
	return min(batchTime, b.of.Present) + fsm.FutureMax.Milliseconds()
}

// TakeTable copies the series from a table that has seen exactly the log from index from up to the switchover. It
// copies none if the table has samples from a clock that has since been set back. This saves reading that part of the
// log again; see Wants. Each series gets its newest time, and flags for whether that sample is a stale marker (isEnded)
// or is from an earlier current source than the former one (isOfOther). A series that may be pushed also gets a
// fingerprint. tableFrom and tableAfter record the index and the sample time from which the table was complete.
func (b *Builder) TakeTable(t *fill.Table, from uint64) {
	b.cutoffs.scraped = t.ScrapedWithColon()
	series, resumable, highest := newSeriesSet(), newSeriesSet(), int64(none)
	series.reserve(t.Series())
	for s := range t.Logged() {
		n := newestAt(s.Time)
		if s.IsEnded {
			n |= isEnded
		}
		if !s.IsFill && s.Source != fsm.ServerOf(b.of.Former) {
			n |= isOfOther
		}
		if !s.IsScraped && b.mayBeCopied(s.Source) {
			n |= fingerprintOf(s.Value)
		}
		if s.IsFill {
			s.UpInterval *= fillLag
		}
		b.cutoffs.targets.addInterval(s.Hash, s.UpInterval)
		series.raise(s.Hash, n)
		if s.ValueTime < s.Time && s.Time < b.of.Reached-shardDelay.Milliseconds() {
			resumable.raise(s.Hash, newestAt(s.ValueTime))
		}
		highest = max(highest, s.Time)
	}
	if highest <= b.latestTrustedTime(b.of.Present) {
		b.cutoffs.series, b.cutoffs.resumable, b.cutoffs.highest = series, resumable, highest
		b.tableFrom, b.tableAfter = from, t.UnknownUpTo()
		for address, at := range t.LoggedScrapes() {
			b.addScrape(address, at)
		}
	}
}

// addScrape records the time of a scrape in the log by its job and instance, if the new source may have the same scrape
// under other labels. That is possible for a likely replica, but not for another path of the same server.
func (b *Builder) addScrape(address uint64, at int64) {
	if b.of.IsLikelyReplica && b.of.Path == nil {
		b.cutoffs.targets.addScrape(address, at)
	}
}

// Begin is called with the first log entry that is read for the switchover, and lowers the default cutoff to that
// entry's time. If the former source had a series that is missing from the entries read, it must have ended before
// then.
func (b *Builder) Begin(e *logscan.Entry) { b.cutoffs.others = min(b.cutoffs.others, e.Time) }

// Wants reports whether an entry of the group may set a cutoff that is not known yet. Batches without a source and
// copies of postponed samples set none. Of the late batches, only the new server's imports count. Any other batch is
// needed unless TakeTable has supplied its samples.
func (b *Builder) Wants(e *logscan.Entry) bool {
	if e.Flags&(fsm.FlagWithoutSource|fsm.FlagPostponed) != 0 || e.Counts.Samples() == 0 {
		return false
	}
	if e.Late != nil { // an import; another path of the server has it in other requests
		return e.Late.Closes == nil && fsm.ServerOf(e.Source) == fsm.ServerOf(b.of.Source)
	}
	return e.Index < b.tableFrom || e.Counts.MinTime <= b.tableAfter
}

// Use notes the newest time of each series in a batch. A batch from after the switchover, or an import, is from the new
// source. It sets no cutoff, and is recorded in backfilled so that the buffered copies of its samples are not written
// again.
func (b *Builder) Use(d *logscan.Decoded) {
	c, trustedUpTo := b.cutoffs, b.latestTrustedTime(d.Time)
	isOfOtherSource := fsm.ServerOf(d.Source) != fsm.ServerOf(b.of.Former) && d.Flags&fsm.FlagFill == 0
	for i := range d.Scan.Series {
		s := &d.Scan.Series[i]
		at := newestTimeUpTo(d.Scan, i, trustedUpTo)
		if at == none || s.Reason != "" {
			continue
		}
		n := newestAt(at)
		if d.Index > b.of.Index || d.Late != nil {
			c.backfilled.raise(d.Hashes[i], n)
			continue
		}
		if s.HasStaleMarker() && s.Counts.Samples() == 1 {
			n |= isEnded
		}
		if isOfOtherSource {
			n |= isOfOther
		}
		if s.IsUp() && !s.HasStaleMarker() {
			b.addScrape(addressOf(d.Scan, i), at)
			if previous := c.series.get(d.Hashes[i]); previous.has(isLogged) {
				c.targets.addInterval(d.Hashes[i], at-previous.time())
			}
		}
		c.series.raise(d.Hashes[i], n|b.describeValue(d, i, at))
		c.highest = max(c.highest, at)
	}
}

// newestTimeUpTo returns the newest sample time of series i that is not after bound, or the constant none.
func newestTimeUpTo(scan *wire.Request, i int, bound int64) int64 {
	c := &scan.Series[i].Counts
	switch {
	case c.Samples() == 0:
		return none
	case c.MaxTime <= bound:
		return c.MaxTime
	}
	latest := int64(none)
	scan.Times(i, func(ms int64) {
		if ms <= bound {
			latest = max(latest, ms)
		}
	})
	return latest
}

// Cutoffs adds the clock skew guard to the default and the highest cutoff, and returns the result. The Builder must not
// be used afterwards.
func (b *Builder) Cutoffs() *Cutoffs {
	c := b.cutoffs
	c.highest = max(c.highest, c.others) + c.guard
	c.others += c.guard
	return c
}

// newest is the newest sample of a series in the log: its time in the upper bits, then a fingerprint of its value, and
// flags. It is zero for a series that the log lacks.
type newest int64

const (
	isLogged  newest = 1 << iota
	isEnded          // the sample is a stale marker
	isOfOther        // it is from a source that was current before the one that is replaced
	hasBegun         // the new source has sent a later sample
	isCopied         // the new source has sent the same sample; see pushed.go

	fingerprintMask newest = 0xffe0 // zero unless the series may be pushed

	flagBits = 16
	timeMin  = -1 << (63 - flagBits)
)

// newestAt returns the entry for a logged sample at a time. The time is clamped to the 48 bits that are available.
func newestAt(ms int64) newest { return newest(min(max(ms, timeMin), -timeMin-1)<<flagBits) | isLogged }

// time returns the time of the series' newest sample in the log, in Unix milliseconds. The lower bits hold the
// fingerprint and the flags.
func (n newest) time() int64 { return int64(n) >> flagBits }

func (n newest) has(flag newest) bool { return n&flag != 0 }

// seriesSet holds the newest sample of each series by hash, in 20 to 30 bytes per series. It is safe for concurrent use
// once no more series are added. Requests may use it for an unknown time, so it is freed when it is garbage collected.
type seriesSet struct {
	lists *offheap.Lists
	slots []slot // open addressing
	count int
}

type slot struct {
	hash   uint64
	newest int64
}

// newSeriesSet returns an empty hash table of series. As it grows, its slots may be allocated outside the Go heap, so a
// cleanup frees them when the set is garbage collected.
func newSeriesSet() *seriesSet {
	s := &seriesSet{lists: new(offheap.Lists), slots: make([]slot, 1)}
	runtime.AddCleanup(s, (*offheap.Lists).FreeAll, s.lists)
	return s
}

// find returns the slot of a series, or the empty one that it would get.
func (s *seriesSet) find(hash uint64) *slot {
	first, _ := bits.Mul64(hash, uint64(len(s.slots)))
	for at := int(first); ; at++ {
		if at == len(s.slots) {
			at = 0
		}
		if found := &s.slots[at]; found.hash == hash || atomic.LoadInt64(&found.newest) == 0 {
			return found
		}
	}
}

// get returns the entry of a series, or zero if it is unknown. KeepAlive prevents the off-heap slots from being freed
// during the read.
func (s *seriesSet) get(hash uint64) newest {
	n := atomic.LoadInt64(&s.find(hash).newest)
	runtime.KeepAlive(s)
	return newest(n)
}

// reserve makes room for the given total number of series.
func (s *seriesSet) reserve(series int) {
	size := series + series/4 + 1
	if size <= len(s.slots) {
		return
	}
	old := s.slots
	size = max(size, len(old)+len(old)/2)
	s.slots = offheap.Make[slot](s.lists, size, size)
	for _, moved := range old {
		if moved.newest != 0 {
			*s.find(moved.hash) = moved
		}
	}
	offheap.Free(s.lists, old)
	runtime.KeepAlive(s)
}

// raise records a sample of a series if it is newer than the known one.
func (s *seriesSet) raise(hash uint64, n newest) {
	found := s.find(hash)
	if found.newest == 0 {
		s.count++
		s.reserve(s.count)
		*s.find(hash) = slot{hash, int64(n)}
	} else if n.time() > newest(found.newest).time() {
		found.newest = int64(n)
	}
	runtime.KeepAlive(s)
}

// setFlag sets a flag of a known series, and returns the series as it was before.
func (s *seriesSet) setFlag(hash uint64, flag newest) (before newest) {
	found := s.find(hash)
	if before = newest(atomic.LoadInt64(&found.newest)); before.has(isLogged) && !before.has(flag) {
		before = newest(atomic.OrInt64(&found.newest, int64(flag)))
	}
	runtime.KeepAlive(s)
	return before
}
