package main

import (
	"sync"
	"time"

	"github.com/highlander-io/highlander/internal/wire"
)

// largeSink is a storage that checks each series of a largeSite for holes. Like a storage without an out-of-order window,
// it keeps no sample that is older than the newest one of its series.
type largeSink struct {
	site largeSite

	mu      sync.Mutex
	newest  []int64 // by series
	holes   int
	heardAt time.Time
	silence time.Duration
}

func (k *largeSink) store(scan *wire.Request) {
	var readings []wire.Reading
	now := time.Now()
	for i := range scan.Series {
		readings = scan.AppendReadings(readings[:0], i)
		for _, s := range readings {
			if s.Value > 1 { // otherwise it is of the small pair
				k.storeSample(int(s.Value/valueStep), s.Time, now)
			}
		}
	}
}

func (k *largeSink) storeSample(series int, at int64, now time.Time) {
	newest := k.newest[series]
	if at <= newest {
		return
	}
	if newest != 0 && at-newest > k.holeMin().Milliseconds() {
		k.holes++
	}
	k.newest[series] = at
	if !k.heardAt.IsZero() {
		k.silence = max(k.silence, now.Sub(k.heardAt))
	}
	k.heardAt = now
}

// holeMin is the largest distance between two samples that the manual allows at a failover, with some slack.
func (k *largeSink) holeMin() time.Duration { return k.site.interval + time.Second }

// takeLongestSilence returns the longest time without a new sample, since the last call.
func (k *largeSink) takeLongestSilence() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	silence := max(k.silence, time.Since(k.heardAt))
	k.silence = 0
	return silence
}

// count returns the holes, and the number of series that lack their last scrape before a time.
func (k *largeSink) count(upTo time.Time) (holes, behind int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, newest := range k.newest {
		if newest < upTo.Add(-k.holeMin()).UnixMilli() {
			behind++
		}
	}
	return k.holes, behind
}
