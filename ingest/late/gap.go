package late

import (
	"cmp"
	"errors"
	"iter"
	"slices"
	"unsafe"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// stepMax is the longest supported interval of a series, in milliseconds.
const stepMax = 5 * 60_000

// Closer chooses the samples of one standby that close a gap. Its caller goes through these steps:
//
//  1. AddLogged, for the log's batches around the gap;
//  2. Survey, for the standby's requests around the gap, and then EndSurvey;
//  3. Judge, for the same requests, Keep for those that are written, and then EndJudging;
//  4. Take, for those that reach the gap;
//  5. Closed, once all that was taken is in the log;
//  6. Release, also after an error.
//
// Requests come in the order of their arrival each time.
type Closer struct {
	gap     *fsm.GapRecord
	resumed int64 // the first time after the gap that the log still has
	memory  reservation

	index  map[uint64]int32 // by hash, positions in series
	series []series
	targets
	histograms map[uint64]histogram

	hasUp        bool // the log has the metric `up`
	hasAddresses bool // it has series with a job and an instance
	hasFirstEdge bool // it still has the whole last round before the gap

	scraped, lacking periodSet // see Closed

	// Buffers that are reused between calls.
	readings []wire.Reading
	labels   []wire.Label
	times    []int64
}

// NewCloser returns a Closer for gap that reserves its memory from budget.
func NewCloser(gap *fsm.GapRecord, budget Budget) *Closer {
	return &Closer{
		gap:        gap,
		resumed:    never,
		memory:     reservation{budget: budget},
		index:      map[uint64]int32{},
		targets:    newTargets(),
		histograms: map[uint64]histogram{},
	}
}

// wantsLogged reports whether a batch with these counts must be passed to AddLogged. It must be called in log order.
// The batches within stepMax of either edge of the gap are needed, to find the nearest samples of every series. The
// first batch that reaches the end of the gap sets c.resumed.
func (c *Closer) wantsLogged(counts wire.Counts) bool {
	if counts.Samples() == 0 || counts.MaxTime < c.gap.From-stepMax {
		return false
	}
	if c.resumed == never && counts.MaxTime >= c.gap.To {
		c.resumed = counts.MaxTime
	}
	return c.resumed == never || counts.MinTime <= c.resumed+stepMax
}

// AddLogged learns from a batch of the group where each series stopped and resumed. The times of `up` are recorded too,
// because series are matched to targets by their timestamps.
func (c *Closer) AddLogged(b Body) {
	middle := c.gap.From + (c.gap.To-c.gap.From)/2
	for i, s := range c.seriesOf(b) {
		for _, r := range c.read(b, i) {
			s.addLogged(r, middle)
			if s.is(holes.Up) {
				c.addScrapeTime(c.loggedAt, r.Time, s.target)
				c.hasFirstEdge = c.hasFirstEdge || r.Time <= c.gap.From-c.gap.Interval
			}
		}
		c.hasUp = c.hasUp || s.is(holes.Up)
		c.hasAddresses = c.hasAddresses || s.hasAddress
	}
}

// wantsSurveyed reports whether a request whose samples span this period must be passed to Survey. Requests just
// outside the gap are needed too: they reveal resets, and whether both servers read the same counters.
func (c *Closer) wantsSurveyed(samples fsm.Period) bool {
	around := 2 * c.gap.Interval
	return samples.To >= c.gap.From-around && samples.From <= max(c.gap.Reach().To+c.gap.Interval, c.resumed+around)
}

// Survey records the standby's scrape times, and the intervals and counter values of its series.
func (c *Closer) Survey(b Body) {
	for i, s := range c.seriesOf(b) {
		for r := range s.newSamples(c.read(b, i)) {
			s.survey(r, c.gap.Interval)
			if s.is(holes.Up) {
				c.addUp(s, r)
			}
		}
	}
}

// EndSurvey finds the target of each series. It also compares the buckets of each histogram between the log and the
// standby, and prepares the series for the next pass.
func (c *Closer) EndSurvey() {
	c.findSlowTargets()
	for i := range c.series {
		s := &c.series[i]
		if !s.is(holes.Up) {
			s.target = c.findTarget(s)
		}
		if s.target != nil && s.wasLive {
			s.target.lastLogged = max(s.target.lastLogged, s.before.time)
		}
		if s.is(holes.Bucket) {
			c.addBucket(s)
		}
		s.rewind(c.expectedFrom(s))
	}
}

// findSlowTargets sets the interval of each target that the standby has scraped only once, while it has scraped another
// one for several of the group's intervals. With the group's interval, the usual pause of a five-minute job would look
// like a hole.
func (c *Closer) findSlowTargets() {
	spansRounds := func(s series) bool { return s.is(holes.Up) && s.last-s.first > 2*c.gap.Interval }
	if !slices.ContainsFunc(c.series, spansRounds) {
		return
	}
	for i := range c.series {
		if s := &c.series[i]; s.is(holes.Up) && s.isOfStandby() && s.step == 0 {
			s.step = cmp.Or(s.loggedStep, stepMax)
		}
	}
}

// Judge finds the scrapes that must not be stored, and the scrapes that are incomplete. It counts each sample for its
// scrape, and the scrape keeps the strongest objection to any of its samples. Series without a target, such as the
// results of rules, are judged later, in Take.
func (c *Closer) Judge(b Body) {
	for i, s := range c.seriesOf(b) {
		if s.target == nil {
			continue
		}
		for r := range s.newSamples(c.read(b, i)) {
			c.markScrapesWithout(s, r.Time)
			s.expectAfter(r)
			sc := c.scrapeAt(s.target, r.Time)
			sc.count(s, r)
			if s.after.exists() {
				sc.objection = max(sc.objection, s.objectionTo(r, c.gap))
			}
		}
	}
}

// EndJudging completes the verdicts. It returns ErrNoMemory if the Closer ran out of memory and missed some data; the
// caller must then stop. A series that has stopped without a stale marker makes all later scrapes of its target lack a
// series.
func (c *Closer) EndJudging() error {
	for i := range c.series {
		s := &c.series[i]
		c.markScrapesWithout(s, forever)
		s.rewind(c.expectedFrom(s))
	}
	return c.memory.err
}

// Take returns the indexes of the request's series that have samples to store, and removes the other samples of these
// series with wire.Request.KeepOnly. It skips samples that an earlier request also had.
//
// lacksShard reports whether it skipped samples only because their scrape is still incomplete. The caller must then
// keep verdicts for the request's next attempt.
func (c *Closer) Take(b Body, verdicts Verdicts) (pick []int32, lacksShard bool) {
	for i, s := range c.seriesOf(b) {
		c.times = c.times[:0]
		for r := range s.newSamples(c.read(b, i)) {
			why := c.judgeSample(s, r, verdicts)
			c.recordOutcome(s, r, why)
			switch why {
			case noObjection:
				if b.IsStored == nil || !b.IsStored(b.Hashes[i], r.Time) {
					c.times = append(c.times, r.Time)
				}
			case shardIsMissing:
				lacksShard = true
			}
		}
		if len(c.times) > 0 {
			b.KeepOnly(i, c.times)
			pick = append(pick, int32(i))
		}
	}
	return pick, lacksShard
}

// seriesOf yields the index and the state of each series in b that has samples. It creates the state of new series.
func (c *Closer) seriesOf(b Body) iter.Seq2[int, *series] {
	return func(yield func(int, *series) bool) {
		for i := range b.Series {
			if !b.hasSamples(i) {
				continue
			}
			s := c.findOrAddSeries(b, i)
			if s != nil && !yield(i, s) {
				return
			}
		}
	}
}

// findOrAddSeries returns the state of series i of b, and creates it if the series is new. A new `up` also creates its
// target. It returns nil if there is no memory. The pointer is valid until the next call.
func (c *Closer) findOrAddSeries(b Body, i int) *series {
	if at, isKnown := c.index[b.Hashes[i]]; isKnown {
		return &c.series[at]
	}
	hasRoom := c.memory.take(seriesBytes)
	if !hasRoom {
		return nil
	}
	c.labels = b.Labels(i, c.labels[:0])
	metric, address := holes.Describe(&b.Series[i], c.labels)
	s := newSeries(metric.Traits()|metric.TraitsIfScraped(), address) // only a series with a target is judged as a counter
	switch {
	case s.is(holes.Up):
		s.target = c.newTarget(b.Hashes[i], address)
	case s.is(holes.Bucket):
		s.histogram = hashHistogram(c.labels)
	}
	c.index[b.Hashes[i]] = int32(len(c.series))
	c.series = append(c.series, s)
	return &c.series[len(c.series)-1]
}

// read returns the samples of series i. The list is valid until the next call.
func (c *Closer) read(b Body, i int) []wire.Reading {
	c.readings = b.AppendReadings(c.readings[:0], i)
	return c.readings
}

// Budget is the memory that a Closer shares with the tables of fills.
type Budget interface {
	Reserve(bytes int64) (hasRoom bool)
	Release(bytes int64)
}

// ErrNoMemory means that the series around a gap do not fit into the budget.
var ErrNoMemory = errors.New("the series around the gap do not fit into sources.fill_max_bytes")

// Each size includes the entry in a map, and the unused part of a list that has grown.
const (
	seriesBytes     = int64(unsafe.Sizeof(series{}))*5/4 + 36
	targetBytes     = int64(unsafe.Sizeof(target{})) + 48
	scrapeBytes     = int64(unsafe.Sizeof(scrape{})) * 3 / 2
	histogramBytes  = 48
	scrapeTimeBytes = 72
)

// reservation tracks the memory that one Closer has reserved.
type reservation struct {
	budget Budget
	bytes  int64
	err    error // once set, it stays
}

// take reserves bytes from the budget. After the first failure it always fails, and EndJudging reports the error, so a
// caller may ignore the result.
func (r *reservation) take(bytes int64) (hasRoom bool) {
	if r.err != nil {
		return false
	}
	hasRoom = r.budget.Reserve(bytes)
	if hasRoom {
		r.bytes += bytes
	} else {
		r.err = ErrNoMemory
	}
	return hasRoom
}

// Release gives the Closer's memory back to the budget.
func (c *Closer) Release() {
	c.memory.budget.Release(c.memory.bytes)
	c.memory.bytes = 0
}
