package main

import (
	"fmt"
	"math"
	"sync"

	"github.com/highlander-io/highlander/internal/wire"
)

// failingSink compares each sample of a failingSite with what the servers have scraped. `up` and stale markers are only counted.
type failingSink struct {
	site failingSite

	mu        sync.Mutex
	newest    []int64 // by series
	mayRepeat bool    // of the present request
	failingCounts
}

type failingCounts struct {
	delivered, fills int
	unscraped        int // no server has scraped them
	disordered       int // not newer than the sample before
	doubled          int // too close to the sample before, as the first scrape after a switchover can be
	holes            int // a server has a scrape that fits between the sample and the one before
}

func (c failingCounts) String() string {
	return fmt.Sprintf("%d samples, %d of them from the second server; %d holes, %d doubled, %d out of order, %d false",
		c.delivered, c.fills, c.holes, c.doubled, c.disordered, c.unscraped)
}

func (k *failingSink) store(scan *wire.Request) {
	// To learn what a storage does with a repeated sample, highlander sends one again in a request of its own.
	k.mayRepeat = len(scan.Series) == 1
	var readings []wire.Reading
	for i := range scan.Series {
		readings = scan.AppendReadings(readings[:0], i)
		for _, s := range readings {
			k.delivered++
			if s.Value > 1 {
				k.check(int(s.Value/valueStep), s)
			}
		}
	}
}

func (k *failingSink) check(series int, s wire.Reading) {
	site := k.site
	target := series / seriesOfTarget
	interval := site.interval.Milliseconds()
	roundOf := func(at int64) int { return int((at - site.start.UnixMilli()) / interval) }
	isOf := func(server int) bool {
		return site.timeOf(server, target, roundOf(s.Time)) == s.Time && site.isGood(server, target, roundOf(s.Time))
	}
	before := k.newest[series]
	switch {
	case !isOf(0) && !isOf(1), math.Abs(s.Value-site.valueOf(series, s.Time)) > 0.01:
		k.unscraped++
	case s.Time <= before && k.mayRepeat:
		return
	case s.Time <= before:
		k.disordered++
		return
	case s.Time-before < interval*4/10:
		k.doubled++
	case !isOf(0):
		k.fills++
	}
	k.newest[series] = s.Time
	if before != 0 && s.Time-before > interval*3/2 && k.hasScrapeBetween(target, before, s.Time, roundOf(before)) {
		k.holes++
	}
}

func (k *failingSink) hasScrapeBetween(target int, from, to int64, firstRound int) bool {
	room := k.site.interval.Milliseconds()/2 + 500
	for round := firstRound; round < k.site.rounds; round++ {
		for server := range 2 {
			if at := k.site.timeOf(server, target, round); from+room < at && at < to-room && k.site.isGood(server, target, round) {
				return true
			}
		}
	}
	return false
}

// counted also returns how many series have a sample of the last round.
func (k *failingSink) counted() (c failingCounts, complete int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	lastRound := k.site.start.UnixMilli() + int64(k.site.rounds-1)*k.site.interval.Milliseconds()
	for _, at := range k.newest {
		if at >= lastRound {
			complete++
		}
	}
	return k.failingCounts, complete
}
