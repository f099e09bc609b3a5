package gaps

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// freshWithin is the maximum age at which a sample of any series counts as just scraped. It is a little more than
// Prometheus' batch_send_deadline.
const freshWithin = 7 * time.Second

// scrapesMax limits the samples that are read from one request, because their memory is not charged to the budget.
const scrapesMax = 4096

// scrape is a sample of a series whose interval can be learned.
type scrape struct {
	series uint64
	time   int64
	isEnd  bool // a stale marker
}

// readScrapes appends the samples of the request's valid series to scrapes, or only those of `up` if isOnlyUp is set.
// Series that would exceed scrapesMax are only counted in rest. wanted matches the series from which the interval is
// learned. Other series matter only for their times, so they are skipped if they repeat the previous sample's time.
func readScrapes(scrapes []scrape, rq *wire.Request, labels wire.Labels, isOnlyUp bool, wanted *seriesFilter,
) (_ []scrape, rest wire.Counts) {
	var few [8]wire.Sample
	for i := range rq.Series {
		s := &rq.Series[i]
		if isOnlyUp && !s.IsUp() {
			continue
		}
		if s.Reason != "" { // the series is rejected
			continue
		}
		if uint64(len(scrapes))+s.Counts.Samples() > scrapesMax {
			rest.Add(&s.Counts)
			continue
		}
		hash := rq.SeriesHash(i, labels)
		if !wanted.mayHave(hash) && addsNoTime(scrapes, s) {
			continue
		}
		for _, sample := range rq.AppendSamples(few[:0], i) {
			scrapes = append(scrapes, scrape{hash, sample.Time, sample.Kind == wire.StaleMarker})
		}
	}
	return scrapes, rest
}

// addsNoTime reports whether all samples of s have the time of the last sample in scrapes, which s then only repeats. A
// stale marker does not count as that last sample, because its time is not used as a scrape.
func addsNoTime(scrapes []scrape, s *wire.Series) bool {
	if len(scrapes) == 0 {
		return false
	}
	last := &scrapes[len(scrapes)-1]
	return !last.isEnd && s.Counts.MinTime == last.time && s.Counts.MaxTime == last.time
}

// timesOf appends the times of scrapes to times, and sorts the result. Stale markers are skipped. The samples in rest
// were not read individually, so it adds up to scrapesMax artificial times, backwards from rest.MaxTime, that make
// their period look free of gaps.
func timesOf(times []int64, scrapes []scrape, rest wire.Counts) []int64 {
	for _, s := range scrapes {
		if !s.isEnd && (len(times) == 0 || times[len(times)-1] != s.time) {
			times = append(times, s.time)
		}
	}
	if rest.Samples() > 0 {
		times = append(times, rest.MinTime)
		for i, t := 0, rest.MaxTime; i < scrapesMax && t > max(rest.MinTime, 0); i++ {
			times = append(times, t)
			t -= fsm.GapThreshold(0)
		}
	}
	slices.Sort(times)
	return times
}

// scanPart decodes a batch that this node has just built. It returns nil if that fails.
func scanPart(body []byte, protocol wire.Protocol) *wire.Request {
	size, err := wire.DecodedLen(body)
	if err != nil {
		return nil
	}
	raw, err := wire.Decompress(nil, body, size)
	if err != nil {
		return nil
	}
	rq := new(wire.Request)
	if rq.Scan(raw, protocol, wire.Labels{}) != nil {
		return nil
	}
	return rq
}
