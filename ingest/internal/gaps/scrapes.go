package gaps

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm/wire"
)

// freshWithin is how old a request's newest sample may be to count as taken just now, whichever series it is of. It is
// a little more than Prometheus' batch_send_deadline.
const freshWithin = 7 * time.Second

// scrape is a sample of a series whose rhythm can be learned.
type scrape struct {
	series uint64
	time   int64
	isEnd  bool // a stale marker
}

// readScrapes appends the samples that are written of the series `up`, or of all series.
func readScrapes(scrapes []scrape, rq *wire.Request, labels wire.Labels, isOnlyUp bool) []scrape {
	var few [8]wire.Sample
	for i := range rq.Series {
		if s := &rq.Series[i]; isOnlyUp && !s.IsUp() || s.Reason != "" {
			continue
		}
		hash := rq.SeriesHash(i, labels)
		for _, sample := range rq.AppendSamples(few[:0], i) {
			scrapes = append(scrapes, scrape{hash, sample.Time, sample.Kind == wire.StaleMarker})
		}
	}
	return scrapes
}

// timesOf returns the times of some samples in ascending order. A stale marker is no scrape.
func timesOf(times []int64, scrapes []scrape) []int64 {
	for _, s := range scrapes {
		if !s.isEnd && (len(times) == 0 || times[len(times)-1] != s.time) {
			times = append(times, s.time)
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
