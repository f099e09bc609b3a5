package gaps

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// freshWithin is how old a request's newest sample may be to count as taken just now, whichever series it is of. It is
// a little more than Prometheus' batch_send_deadline.
const freshWithin = 7 * time.Second

// scrapesMax bounds the samples that are read of one request, because their memory is not charged.
const scrapesMax = 4096

// scrape is a sample of a series whose interval can be learned.
type scrape struct {
	series uint64
	time   int64
	isEnd  bool // a stale marker
}

// readScrapes appends the samples that are written of the series `up`, or of all series. Those beyond scrapesMax
// are only counted in rest. A sample is left out if its series is not wanted, and its time is that of the one before.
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

func addsNoTime(scrapes []scrape, s *wire.Series) bool {
	if len(scrapes) == 0 {
		return false
	}
	last := &scrapes[len(scrapes)-1]
	return !last.isEnd && s.Counts.MinTime == last.time && s.Counts.MaxTime == last.time
}

// timesOf returns the times of some samples in ascending order. A stale marker is no scrape. The period of the rest
// counts as scraped throughout, as far as scrapesMax times reach back from its end.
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
