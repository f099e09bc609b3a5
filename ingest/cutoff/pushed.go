package cutoff

import (
	"math"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/internal/wire"
)

// An application pushes to both servers, and retries an export that has failed. The retry is older than samples that
// the former source has delivered, yet only the new source has it.
//
// A series counts as pushed once the new source has sent the log's newest sample of it, with the same time and value.
// Samples that it sends before that one are cut off as usual, so an ordinary switchover creates no duplicates. An older
// sample that it sends afterwards is delivered: if the storage has it already, it is an exact copy.

// fingerprintOf returns a short hash of a value, within fingerprintMask. It is never zero.
func fingerprintOf(value float64) newest {
	const lowestBit = fingerprintMask & -fingerprintMask
	return max(newest(math.Float64bits(value)*0x9e3779b97f4a7c15>>48)&fingerprintMask, lowestBit)
}

// mayBeCopied reports whether a logged sample from source should get a fingerprint. If the new source later sends the
// same sample, the series must have been pushed to both. That conclusion is wrong if the logged sample is one of the
// new server's own fills, so that server's samples get none, except after a change of path.
func (b *Builder) mayBeCopied(source string) bool {
	return b.of.Path != nil || fsm.ServerOf(source) != fsm.ServerOf(b.of.Source)
}

// describeValue returns the fingerprint of a logged sample, or 0. FindPushed uses it to recognize the same sample from
// the new source. For `up`, it records the sample time instead: without a table, only these times show which series are
// scraped.
func (b *Builder) describeValue(d *logscan.Decoded, series int, at int64) newest {
	if d.Scan.Series[series].IsUp() {
		b.cutoffs.scrapeTimes[at] = true
		return 0
	}
	if !b.mayBeCopied(d.Source) {
		return 0
	}
	b.readings = d.Scan.AppendReadings(b.readings[:0], series)
	for _, s := range b.readings {
		if s.Time == at {
			return fingerprintOf(s.Value)
		}
	}
	return 0
}

// Pushed describes the pushed series of a request, by their hashes.
type Pushed struct {
	GoesBack map[uint64]bool // the request has a sample that is older than one that the source has sent before
	copied   map[uint64]bool // the request has the log's newest sample
}

// FindPushed finds the pushed series in a request. The requests of a series must be passed in order, each after Confirm
// was called for the previous one. A series is pushed if the new source sends the log's newest sample of it, with the
// same time and value, and it is not scraped, a rule or an alert. Older samples after that one put the series into
// GoesBack, and are not cut off as usual.
func (c *Cutoffs) FindPushed(r Request) (p Pushed) {
	var readings []wire.Reading
	for i, hash := range r.Hashes {
		n := c.series.get(hash)
		mayBePushed := n&fingerprintMask != 0 && r.Series[i].Reason == "" && r.Series[i].Counts.MinTime <= n.time()
		if !mayBePushed || c.scrapeTimes[n.time()] {
			continue
		}
		if metric := r.MetricName(i); wire.IsAlert(metric) || wire.IsRule(metric) {
			continue
		}
		readings = r.AppendReadings(readings[:0], i)
		for _, s := range readings {
			switch {
			case s.Time == n.time() && fingerprintOf(s.Value) == n&fingerprintMask:
				p.copied = with(p.copied, hash)
			case s.Time < n.time() && (n.has(isCopied) || p.copied[hash]):
				p.GoesBack = with(p.GoesBack, hash)
			}
		}
	}
	return p
}

// with adds hash to a set that may be nil, and returns the set.
func with(set map[uint64]bool, hash uint64) map[uint64]bool {
	if set == nil {
		set = map[uint64]bool{}
	}
	set[hash] = true
	return set
}

// Confirm records that the request for which FindPushed returned p will not be sent again. The series in which it
// repeated the log's newest sample count as pushed from now on. If FindPushed recorded that right away, the request's
// own earlier samples would seem to go back in time on a retry.
func (c *Cutoffs) Confirm(p Pushed) {
	for hash := range p.copied {
		c.series.setFlag(hash, isCopied)
	}
}
