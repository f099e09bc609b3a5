package late

import (
	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm/wire"
)

// stepMax is the longest interval of a series, in milliseconds.
const stepMax = 5 * 60_000

// Gap is the time between the last scrape of any target that a group has in the log, and the next one. All its numbers
// are milliseconds.
type Gap struct{ From, To, Interval int64 }

// Reach returns the times between which samples may be missing. Each target has edges of its own, up to an interval
// outside those of the group.
func (g Gap) Reach() (from, to int64) { return g.From - g.Interval/2, g.To + g.Interval/2 }

func (g Gap) middle() int64 { return g.From + (g.To-g.From)/2 }

// Closer chooses the samples of one standby that close a gap. It must see the log's batches with NoteLogged, and then the
// standby's requests three times in their order: with Survey, Judge and Take.
type Closer struct {
	gap     Gap
	resumed int64 // the first time after the gap that the log still has
	index   map[uint64]int32
	series  []series

	forbidden map[int64]bool  // times of scrapes
	partial   map[uint64]bool // histograms of which the standby has a bucket that the log lacks

	readings []wire.Reading
	labels   []wire.Label
	times    []int64
}

// NewCloser returns a Closer that has seen nothing.
func NewCloser(gap Gap) *Closer {
	return &Closer{
		gap: gap, resumed: never, index: map[uint64]int32{}, forbidden: map[int64]bool{}, partial: map[uint64]bool{},
	}
}

// WantsLogged says whether NoteLogged needs a batch. It must be asked in the order of the log.
func (c *Closer) WantsLogged(counts wire.Counts) bool {
	if counts.Samples() == 0 || counts.MaxTime < c.gap.From-stepMax {
		return false
	}
	if c.resumed == never && counts.MaxTime >= c.gap.To {
		c.resumed = counts.MaxTime
	}
	return c.resumed == never || counts.MinTime <= c.resumed+stepMax
}

// NoteLogged notes a batch of the group.
func (c *Closer) NoteLogged(b Body) {
	for i := range b.Series {
		if !b.hasSamples(i) {
			continue
		}
		at, isKnown := c.index[b.Hashes[i]]
		if !isKnown {
			at = int32(len(c.series))
			c.index[b.Hashes[i]] = at
			c.series = append(c.series, newSeries())
		}
		for _, r := range c.read(b, i) {
			c.series[at].noteLogged(point{r.Time, r.Value}, c.gap.middle())
		}
	}
}

// read returns the samples of series i. The list is valid until the next call.
func (c *Closer) read(b Body, i int) []wire.Reading {
	c.readings = b.AppendReadings(c.readings[:0], i)
	return c.readings
}

// find returns nil unless the log has series i after the gap. The current source decides what exists.
func (c *Closer) find(b Body, i int) *series {
	at, isKnown := c.index[b.Hashes[i]]
	if !isKnown || !b.hasSamples(i) || !c.series[at].after.exists() {
		return nil
	}
	return &c.series[at]
}

// WantsSurveyed says whether Survey needs a request with samples between two times. Those around the gap show resets, and
// whether both servers read the same counters.
func (c *Closer) WantsSurveyed(oldest, newest int64) bool {
	around := 2 * c.gap.Interval
	return newest >= c.gap.From-around && oldest <= max(c.gap.To, c.resumed)+around
}

// Survey learns how the standby's series run.
func (c *Closer) Survey(b Body) {
	for i := range b.Series {
		s := c.find(b, i)
		if s == nil {
			if b.hasSamples(i) && isBucket(b.MetricName(i)) {
				c.partial[c.histogramOf(b, i)] = true
			}
			continue
		}
		if !s.isSurveyed {
			s.isSurveyed = true
			s.kind = kindOf(b.MetricName(i), b.Series[i].Counts.Histograms > 0)
		}
		for _, r := range c.read(b, i) {
			s.survey(r, c.gap.Interval)
		}
	}
}

// histogramOf returns a hash that all buckets of a histogram share.
func (c *Closer) histogramOf(b Body, i int) (hash uint64) {
	c.labels = b.Labels(i, c.labels[:0])
	for _, l := range c.labels {
		if l.Name != "le" {
			hash += xxh3.HashStringSeed(l.Value, xxh3.HashString(l.Name))
		}
	}
	return hash
}

func (c *Closer) reaches(at int64) bool {
	from, to := c.gap.Reach()
	return from <= at && at <= to
}

// Judge finds the scrapes of a request that must not be stored.
func (c *Closer) Judge(b Body) {
	for i := range b.Series {
		s := c.find(b, i)
		if s == nil {
			continue
		}
		for _, r := range c.read(b, i) {
			if c.reaches(r.Time) && s.forbids(r, c.gap) {
				c.forbidden[r.Time] = true
			}
		}
	}
}

// Take returns the series of a request that have samples to store, and leaves them only those, by wire.Request.KeepOnly.
// It takes no sample that an earlier request had too.
func (c *Closer) Take(b Body) (pick []int32) {
	for i := range b.Series {
		s := c.find(b, i)
		if s == nil || c.isOfPartialHistogram(b, i) {
			continue
		}
		c.times = c.times[:0]
		for _, r := range c.read(b, i) {
			isFree := c.reaches(r.Time) && !c.forbidden[r.Time] && r.Time > s.taken
			if isFree && s.allows(r, c.gap) {
				s.taken = r.Time
				c.times = append(c.times, r.Time)
			}
		}
		if len(c.times) > 0 {
			b.KeepOnly(i, c.times)
			pick = append(pick, int32(i))
		}
	}
	return pick
}

// isOfPartialHistogram is true for the buckets that two servers name alike, if they name others differently.
func (c *Closer) isOfPartialHistogram(b Body, i int) bool {
	return len(c.partial) > 0 && isBucket(b.MetricName(i)) && c.partial[c.histogramOf(b, i)]
}
